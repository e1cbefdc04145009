import type { ReadableNameTable } from "../../../src/global/context.ts";
import type { Pid } from "../../../src/kernel/ids.ts";
import type { Operation } from "../../../src/machine/operations.ts";
import type { ClusterMessage } from "../../../src/machine/protocol.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { ResolverCall, World } from "../machine/world.ts";

/** Until all who have met have read of a clash, a lost message included. Some resolvers take longer. */
const LOOK_MS = 1_500;

const ALIKE = "while a clash is open all show the same holder";

/** While a clash is open, those who have read the same show the same holder: the oldest, and one of two that are equally old. */
export class OpenClashesShowSameHolder implements Invariant {
  readonly #world: World;
  /** Who was shown first, by the contenders. */
  readonly #shown = new Map<string, Pid | undefined>();
  #looked = 0;
  #decidedAtMs = Number.NEGATIVE_INFINITY;
  #metAtMs = Number.NEGATIVE_INFINITY;

  constructor(world: World) {
    this.#world = world;
  }

  stepped(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (input.kind === "resolved") this.#decidedAtMs = this.#world.nowMs;
    if (effects.some(({ kind }) => kind === "nodeEvent")) this.#metAtMs = this.#world.nowMs;
    if (input.kind !== "frame") return;
    for (const message of input.messages)
      for (const operation of operationsIn(message))
        if (operation.kind === "namePut") this.#compare(node, operation.name);
  }

  /** Whatever else goes on: who knows the same contenders shows the same one. */
  #compare(node: SimNode, name: string): void {
    const table = node.machine.names(DEFAULT_SCOPE) as ReadableNameTable | undefined;
    // Also where it is the only one: what a node has looked up before must not stay in the way.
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
      this.#world.fail(ALIKE, `${name}: ${pid} on ${node.id}, and ${first} before, of ${known}`);
  }

  settled(): void {
    const { clock, resolverCalls } = this.#world;
    for (; this.#looked < resolverCalls.length; this.#looked += 1) {
      const judgement = resolverCalls[this.#looked] as ResolverCall;
      clock.after(LOOK_MS, () => this.#look(judgement));
    }
  }

  #look({ clash, atMs }: ResolverCall): void {
    const world: World = this.#world;
    const { nowMs, plan } = world;
    const isTouched = plan.operations.some(
      (each) =>
        "name" in each && each.name === clash.name && each.atMs > atMs - LOOK_MS && each.atMs <= nowMs,
    );
    const areThere = clash.contenders.every(({ pid }) => world.allNodes.some((node) => node.isRunning(pid)));
    if (isTouched || !areThere || this.#decidedAtMs >= atMs || world.wasDisturbed(atMs - LOOK_MS, nowMs))
      return;
    // Who has not met a node again, or only just, has not read of what it holds.
    const { length } = world.present;
    if (
      this.#metAtMs > nowMs - LOOK_MS / 2 ||
      world.present.some(({ machine }) => machine.nodes().length !== length)
    )
      return;
    const shown = world.present
      .filter(({ isReady }) => isReady)
      .map((node) => ({ node, pid: node.machine.names(DEFAULT_SCOPE)?.whereis(clash.name)?.pid }));
    world.mark("an open clash is looked at");
    const other = shown.find(({ pid }) => pid !== shown[0]?.pid);
    if (other !== undefined)
      world.fail(
        ALIKE,
        `${clash.name}: ${shown[0]?.pid} on ${shown[0]?.node.id}, ${other.pid} on ${other.node.id}`,
      );
  }
}

function operationsIn(message: ClusterMessage): readonly Operation[] {
  if (message.kind === "operations") return message.operations;
  return message.kind === "snapshot" ? message.entries.map(({ operation }) => operation) : [];
}
