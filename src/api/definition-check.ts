import { quote } from "../kernel/errors/quote.ts";
import { WRAPPED } from "../kernel/validation/checked.ts";
import type { NodeParts } from "../node/assemble-node.ts";

type Kind = "object" | "service" | "singleton";

/** The code that one node runs. Other copies and versions of this package read it, so its shape must stay. */
export interface NodeCode extends Record<Kind, { definitionsOf(name: string): readonly object[] }> {
  readonly cluster: string;
}

const NODES = Symbol.for("rollcall.nodeCode");

/** Returns the running nodes of this OS process. They are global, because hot reload may load this package again. */
export function codeInProcess(): Set<NodeCode> {
  const nodes: Set<NodeCode> = Reflect.get(globalThis, NODES) ?? new Set();
  // Unlike an assignment, this does not throw if `globalThis` is frozen.
  Reflect.defineProperty(globalThis, NODES, { value: nodes });
  return nodes;
}

/**
 * Warns if a node in `nodes` runs other code under this name, as when a module is reloaded and its old node lives on. It compares only
 * the definitions themselves, so an outdated helper function causes no warning.
 */
export function checkDefinition(
  nodes: Iterable<NodeCode>,
  { core, log }: NodeParts,
  kind: Kind,
  name: string,
  definition: object,
): void {
  const running = [...nodes].flatMap((node) =>
    node.cluster === core.cluster ? node[kind].definitionsOf(name) : [],
  );
  if (running.every((other) => isSameCode(other, definition))) return;
  log.warn(
    { [kind]: name },
    `This OS process runs two different definitions of the ${kind} ${quote(name)}, so old code may still run. For hot reload, keep one node and pass \`replace: true\`: see docs/guides/frameworks.md#hot-reload.`,
  );
}

/** Compares settings and the text of functions. It cannot see into schemas, or what a function refers to. */
function isSameCode(one: unknown, other: unknown, depth = 0): boolean {
  if (one === other) return true;
  if (typeof one === "function" && typeof other === "function") return textOf(one) === textOf(other);
  if (typeof one !== "object" || typeof other !== "object" || one === null || other === null) return false;
  // A host derives its definition from the one that it got with `replace`.
  if (depth > 1 || "~standard" in one || Object.getPrototypeOf(one) === other) return true;
  for (const part of [one, other])
    for (const key in part)
      if (!isSameCode(Reflect.get(one, key), Reflect.get(other, key), depth + 1)) return false;
  return true;
}

function textOf(method: object): string {
  return String(Reflect.get(method, WRAPPED) ?? method);
}
