import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { World } from "../machine/world.ts";

/** What a name was registered with, to decide about its clashes, is forgotten when the registration is over. */
export class ResolversDoNotLeak implements Invariant {
  readonly #world: World;
  readonly #forgotten = new Map<SimNode, Set<number>>();

  constructor(world: World) {
    this.#world = world;
  }

  stepped(node: SimNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind !== "forgetResolver") continue;
      const forgotten = this.#forgotten.get(node) ?? new Set();
      this.#forgotten.set(node, forgotten.add(effect.resolver));
    }
  }

  atQuiescence(): void {
    const kept = new Set<string>();
    for (const { node, what } of this.#world.asked) {
      if (what.kind !== "register" || what.resolver === 0 || !node.isAlive) continue;
      if (this.#forgotten.get(node)?.has(what.resolver) === true) continue;
      const key = `${what.name} on ${node.id}`;
      const isHeld = node.machine.names(DEFAULT_SCOPE)?.whereis(what.name)?.node === node.id;
      if (!isHeld || kept.has(key)) this.#world.fail("a resolver is forgotten with its registration", key);
      kept.add(key);
    }
  }
}
