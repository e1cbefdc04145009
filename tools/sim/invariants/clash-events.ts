import type { NameEvent } from "../../../src/global/types.ts";
import { nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { World } from "../machine/world.ts";

type ClashEvent = Extract<NameEvent, { kind: "clash" }>;

interface Told {
  readonly key: string;
  readonly winner: Pid;
  readonly atMs: number;
}

/** Whoever watches is told of a clash once, though it was out of reach while that was decided: if the winner still has the name. */
export class WatchersSeeEachClashOnce implements Invariant {
  readonly #world: World;
  readonly #watchingSinceMs = new Map<SimNode, number>();
  readonly #heard = new Map<SimNode, Set<string>>();
  /** By name, the latest whose winner has held it since, as its own node says. */
  readonly #standing = new Map<string, Told>();

  constructor(world: World) {
    this.#world = world;
  }

  steppedVisibly(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (input.kind === "watching") this.#watchingSinceMs.set(node, this.#world.nowMs);
    for (const effect of effects) {
      if (effect.kind !== "nameEvent") continue;
      const { event } = effect;
      if (event.kind === "clash") this.#clash(node, event);
      else if (event.kind === "unregistered" && event.registration.node === node.id)
        this.#standing.delete(event.registration.name);
    }
  }

  atQuiescence(): void {
    const world: World = this.#world;
    for (const [name, { key, winner, atMs }] of this.#standing) {
      if (!world.present.some((node) => node.isRunning(winner))) continue;
      for (const node of world.present) {
        if ((this.#watchingSinceMs.get(node) ?? Number.POSITIVE_INFINITY) > atMs) continue;
        if (this.#heard.get(node)?.has(key) !== true)
          world.fail("whoever watches is told of a clash", `${name}, which ${winner} won, on ${node.id}`);
      }
    }
  }

  #clash(node: SimNode, { name, contenders, verdict }: ClashEvent): void {
    const key = `${name}: ${contenders.map(({ revision }) => revision).join()}`;
    const heard = this.#heard.get(node) ?? new Set();
    if (heard.has(key)) this.#world.fail("a clash is told once", `${key}, on ${node.id}`);
    this.#heard.set(node, heard.add(key));
    if (verdict.keep === "none") this.#standing.delete(name);
    else if (nodeOfPid(verdict.keep) === node.id)
      this.#standing.set(name, { key, winner: verdict.keep, atMs: this.#world.nowMs });
    else this.#world.mark("a clash is told to others than its winner's node");
  }
}
