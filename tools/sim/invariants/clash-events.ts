import type { NameEvent } from "../../../src/global/types.ts";
import { nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { SimulatedCluster } from "../machine/world.ts";

type NameConflictEvent = Extract<NameEvent, { kind: "clash" }>;

interface ReportedNameConflict {
  readonly key: string;
  readonly winner: Pid;
  readonly atMs: number;
}

/**
 * Each watcher gets one event per clash. A watcher that was unreachable during the clash gets it too, if the winner
 * still holds the name.
 */
export class NameConflictEventChecker implements Invariant {
  readonly #cluster: SimulatedCluster;
  readonly #watchingSinceMs = new Map<SimNode, number>();
  readonly #reportedConflicts = new Map<SimNode, Set<string>>();
  /** The latest clash for each name whose winner still holds it, according to the winner's node. */
  readonly #currentWinners = new Map<string, ReportedNameConflict>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterUserVisibleEvent(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (input.kind === "watching") this.#watchingSinceMs.set(node, this.#cluster.nowMs);
    for (const effect of effects) {
      if (effect.kind !== "nameEvent") continue;
      const { event } = effect;
      if (event.kind === "clash") this.#onNameConflict(node, event);
      else if (event.kind === "unregistered" && event.registration.node === node.id)
        this.#currentWinners.delete(event.registration.name);
    }
  }

  checkAtEndOfRun(): void {
    const world: SimulatedCluster = this.#cluster;
    for (const [name, { key, winner, atMs }] of this.#currentWinners) {
      if (!world.runningNodes.some((node) => node.isRunning(winner))) continue;
      for (const node of world.runningNodes) {
        if ((this.#watchingSinceMs.get(node) ?? Number.POSITIVE_INFINITY) > atMs) continue;
        if (this.#reportedConflicts.get(node)?.has(key) !== true)
          world.failInvariant(
            "every watcher is notified of a clash",
            `${name}, which ${winner} won, on ${node.id}`,
          );
      }
    }
  }

  #onNameConflict(node: SimNode, { name, contenders, verdict }: NameConflictEvent): void {
    const key = `${name}: ${contenders.map(({ revision }) => revision).join()}`;
    const reported = this.#reportedConflicts.get(node) ?? new Set();
    if (reported.has(key)) this.#cluster.failInvariant("a clash is reported once", `${key}, on ${node.id}`);
    this.#reportedConflicts.set(node, reported.add(key));
    if (verdict.keep === "none") this.#currentWinners.delete(name);
    else if (nodeOfPid(verdict.keep) === node.id)
      this.#currentWinners.set(name, { key, winner: verdict.keep, atMs: this.#cluster.nowMs });
    else this.#cluster.recordCoverage("a clash is reported on a node other than the winner's");
  }
}
