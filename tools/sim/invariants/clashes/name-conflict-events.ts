import type { NameEvent } from "../../../../src/global/types.ts";
import { nodeOfPid, type Pid } from "../../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

type NameConflictEvent = Extract<NameEvent, { kind: "clash" }>;

interface ReportedNameConflict {
  readonly nameAndRevisionsKey: string;
  readonly winnerPid: Pid;
  readonly atMs: number;
}

/**
 * Each watcher gets one event per clash. A watcher that was unreachable during the clash gets it too, if the winner
 * still holds the name.
 */
export class NameConflictEventChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #watchingSinceMs = new Map<SimulatedNode, number>();
  readonly #reportedConflicts = new Map<SimulatedNode, Set<string>>();
  /** The latest clash for each name whose winner still holds it, according to the winner's node. */
  readonly #latestConflictByName = new Map<string, ReportedNameConflict>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  checkAfterRequestOrEvent(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (input.kind === "watching") this.#watchingSinceMs.set(node, this.#cluster.nowMs);
    for (const effect of effects) {
      if (effect.kind !== "nameEvent") continue;
      const { event } = effect;
      if (event.kind === "clash") this.#onNameConflict(node, event);
      else if (event.kind === "unregistered" && event.registration.node === node.id)
        this.#latestConflictByName.delete(event.registration.name);
    }
  }

  checkAtEndOfRun(): void {
    const world: SimulatedCluster = this.#cluster;
    for (const [name, { nameAndRevisionsKey, winnerPid, atMs }] of this.#latestConflictByName) {
      if (!world.runningNodes.some((node) => node.isProcessRunning(winnerPid))) continue;
      for (const node of world.runningNodes) {
        if ((this.#watchingSinceMs.get(node) ?? Number.POSITIVE_INFINITY) > atMs) continue;
        if (this.#reportedConflicts.get(node)?.has(nameAndRevisionsKey) !== true)
          world.throwInvariantViolation(
            "every watcher is notified of a clash",
            `${name}, which ${winnerPid} won, on ${node.id}`,
          );
      }
    }
  }

  #onNameConflict(node: SimulatedNode, { name, contenders, verdict }: NameConflictEvent): void {
    const nameAndRevisionsKey = `${name}: ${contenders.map(({ revision }) => revision).join()}`;
    const reported = this.#reportedConflicts.get(node) ?? new Set();
    if (reported.has(nameAndRevisionsKey))
      this.#cluster.throwInvariantViolation(
        "a clash is reported once",
        `${nameAndRevisionsKey}, on ${node.id}`,
      );
    this.#reportedConflicts.set(node, reported.add(nameAndRevisionsKey));
    if (verdict.keep === "none") this.#latestConflictByName.delete(name);
    else if (nodeOfPid(verdict.keep) === node.id)
      this.#latestConflictByName.set(name, {
        nameAndRevisionsKey,
        winnerPid: verdict.keep,
        atMs: this.#cluster.nowMs,
      });
    else this.#cluster.recordCoverage("a clash is reported on a node other than the winner's");
  }
}
