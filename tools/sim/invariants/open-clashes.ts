import type { ReadableNameTable } from "../../../src/global/context.ts";
import type { Pid } from "../../../src/kernel/ids.ts";
import type { Operation } from "../../../src/machine/operations.ts";
import type { ClusterMessage } from "../../../src/machine/protocol.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { ResolverCall, World } from "../machine/world.ts";

/** Enough time for a clash to replicate to all connected nodes, even if one message is lost. Some resolvers take longer. */
const REPLICATION_MS = 1_500;

const RULE = "while a clash is open all show the same holder";

/**
 * While a clash is unresolved, nodes that know the same contenders show the same holder: the oldest, with ties broken
 * the same way.
 */
export class OpenClashesShowSameHolder implements Invariant {
  readonly #world: World;
  /** The first holder that any node showed, keyed by the set of contenders. */
  readonly #shown = new Map<string, Pid | undefined>();
  #checkedCalls = 0;
  #decidedAtMs = Number.NEGATIVE_INFINITY;
  #lastNodeEventMs = Number.NEGATIVE_INFINITY;

  constructor(world: World) {
    this.#world = world;
  }

  afterStep(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (input.kind === "resolved") this.#decidedAtMs = this.#world.nowMs;
    if (effects.some(({ kind }) => kind === "nodeEvent")) this.#lastNodeEventMs = this.#world.nowMs;
    if (input.kind !== "frame") return;
    for (const message of input.messages)
      for (const operation of operationsIn(message))
        if (operation.kind === "namePut") this.#compare(node, operation.name);
  }

  /** Checks that nodes with the same contenders show the same holder. This must hold under any fault. */
  #compare(node: SimNode, name: string): void {
    const table = node.machine.names(DEFAULT_SCOPE) as ReadableNameTable | undefined;
    // Look the name up even if it has one contender. That fills the lookup cache, so a stale entry would be noticed
    // later.
    const pid = table?.whereis(name)?.pid;
    const contenders = table?.visible(name) ?? [];
    if (contenders.length < 2) return;
    const known = contenders
      .map(({ owner, id }) => `${owner}:${id}`)
      .sort()
      .join();
    const first = this.#shown.get(known) ?? pid;
    this.#shown.set(known, first);
    if (pid !== first)
      this.#world.fail(RULE, `${name}: ${pid} on ${node.id}, and ${first} before, of ${known}`);
  }

  afterEffects(): void {
    const { clock, resolverCalls } = this.#world;
    for (; this.#checkedCalls < resolverCalls.length; this.#checkedCalls += 1) {
      const resolverCall = resolverCalls[this.#checkedCalls] as ResolverCall;
      clock.after(REPLICATION_MS, () => this.#checkAllNodes(resolverCall));
    }
  }

  #checkAllNodes({ clash, atMs }: ResolverCall): void {
    const world: World = this.#world;
    const { nowMs, plan } = world;
    const isTouched = plan.operations.some(
      (each) =>
        "name" in each && each.name === clash.name && each.atMs > atMs - REPLICATION_MS && each.atMs <= nowMs,
    );
    const areAllRunning = clash.contenders.every(({ pid }) =>
      world.allNodes.some((node) => node.isRunning(pid)),
    );
    if (
      isTouched ||
      !areAllRunning ||
      this.#decidedAtMs >= atMs ||
      world.wasDisturbed(atMs - REPLICATION_MS, nowMs)
    )
      return;
    // A node that has not reconnected to a peer, or has only just, does not know the peer's names yet.
    const { length } = world.present;
    if (
      this.#lastNodeEventMs > nowMs - REPLICATION_MS / 2 ||
      world.present.some(({ machine }) => machine.nodes().length !== length)
    )
      return;
    const shown = world.present
      .filter(({ isReady }) => isReady)
      .map((node) => ({ node, pid: node.machine.names(DEFAULT_SCOPE)?.whereis(clash.name)?.pid }));
    world.cover("an unresolved clash is checked");
    const other = shown.find(({ pid }) => pid !== shown[0]?.pid);
    if (other !== undefined)
      world.fail(
        RULE,
        `${clash.name}: ${shown[0]?.pid} on ${shown[0]?.node.id}, ${other.pid} on ${other.node.id}`,
      );
  }
}

function operationsIn(message: ClusterMessage): readonly Operation[] {
  if (message.kind === "operations") return message.operations;
  return message.kind === "snapshot" ? message.entries.map(({ operation }) => operation) : [];
}
