import type { Invariant } from "../invariant.ts";
import type { World } from "../machine/world.ts";

/** Two probes of the slowest, the grace of a lost connection, and what is said about it. */
const FOUND_MS = 3_000;

/** For so long before it everybody has been well. */
const QUIET_MS = 3_000;

/** Where one node crashes and all else is well, the others soon know: however many have crashed long before. */
export class CrashesAreDetected implements Invariant {
  readonly #world: World;
  #missed: string | undefined;

  constructor(world: World) {
    this.#world = world;
    for (const { atMs, kind, ...fault } of world.plan.faults)
      if (kind === "crash" && "node" in fault)
        world.clock.after(atMs + FOUND_MS, () => this.#look(fault.node, atMs));
  }

  atQuiescence(): void {
    if (this.#missed !== undefined) this.#world.fail("who crashes alone is soon given up", this.#missed);
  }

  #look(place: number, atMs: number): void {
    const world: World = this.#world;
    const crashed = world.allNodes.find((node) => node.place === place && node.endedAtMs === atMs);
    if (crashed === undefined || crashed.startedAtMs > atMs - QUIET_MS) return;
    const troubles = world.disturbances.filter(({ untilMs }) => untilMs >= atMs - QUIET_MS);
    if (troubles.length > 1) return;
    world.mark("a node crashes while all else is well");
    for (const node of world.present) {
      if (node.startedAtMs > atMs - QUIET_MS || !node.machine.isUp(crashed.id)) continue;
      // Without a witness on its server, a crash cannot be told from a broken link between servers.
      const hasWitness = [...world.present].some(
        (other) => other.serverId === crashed.serverId && other.startedAtMs <= atMs - QUIET_MS,
      );
      if (!hasWitness) continue;
      this.#missed ??= `${crashed.id} is up on ${node.id}`;
    }
  }
}
