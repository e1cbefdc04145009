import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { World } from "../machine/world.ts";

/** A resolver that says nothing for so long is not waited for. */
const RESOLVER_MS = 4_000;

/** And what it says from then on counts for nothing, however slow the clock of its node is. */
const VOID_MS = 5_800;

interface Hearing {
  readonly node: SimNode;
  readonly contenders: readonly string[];
  readonly sinceMs: number;
}

/** While a resolver makes up its mind, nobody else decides about those that it was shown; and it has a limited time for that. */
export class OneResolverPerClash implements Invariant {
  readonly #world: World;
  readonly #open = new Map<string, Hearing>();

  constructor(world: World) {
    this.#world = world;
  }

  steppedVisibly(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (input.kind === "resolved") {
      this.#resolved(node, this.#open.get(input.clash), effects);
      this.#open.delete(input.clash);
    }
    for (const effect of effects) {
      if (effect.kind !== "resolve") continue;
      const contenders = effect.details.contenders.map(({ pid, registeredAt }) => `${pid} ${registeredAt}`);
      for (const other of this.#open.values()) this.#compare(effect.details.name, node, contenders, other);
      this.#open.set(effect.clash, { node, contenders, sinceMs: this.#world.nowMs });
    }
  }

  /** The clash has long been decided without it. */
  #resolved(node: SimNode, hearing: Hearing | undefined, effects: readonly NodeEffect[]): void {
    const { disturbances, nowMs } = this.#world;
    if (hearing === undefined || nowMs - hearing.sinceMs < VOID_MS) return;
    // Who stood still hears it before it finds that the time is over.
    if (disturbances.some(({ kind, untilMs }) => kind === "pause" && untilMs >= hearing.sinceMs)) return;
    this.#world.mark("a resolver answers too late");
    const told = effects.find(({ kind }) => kind === "nameEvent" || kind === "exit" || kind === "notify");
    if (told !== undefined)
      this.#world.fail("a verdict that comes too late is void", `${told.kind} on ${node.id}`);
  }

  #compare(name: string, node: SimNode, contenders: readonly string[], other: Hearing): void {
    const { nowMs } = this.#world;
    if (other.node === node || !other.node.isAlive || nowMs - other.sinceMs > RESOLVER_MS) return;
    if (!contenders.some((one) => other.contenders.includes(one))) return;
    if (!this.#world.wasDisturbed(other.sinceMs, nowMs))
      this.#world.fail("a contender stands before one judge", `${name}: ${other.node.id} and ${node.id}`);
  }
}
