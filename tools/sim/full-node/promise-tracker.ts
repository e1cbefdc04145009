import { RollcallError } from "../../../src/kernel/errors/errors.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { SimulationRecorder } from "./simulation-recorder.ts";

interface TrackedPromise {
  readonly description: string;
  readonly simulatedNode: NodeInstance;
  isSettled: boolean;
  settledAtMs?: number;
}

/**
 * Tracks the promises that the public API returns. Each must eventually settle, and may reject only with a
 * `RollcallError`.
 */
export class PromiseTracker {
  readonly #runRecorder: SimulationRecorder;
  readonly #trackedPromises: TrackedPromise[] = [];
  /** The nodes that stopped gracefully. */
  readonly #stoppedNodes = new Set<NodeInstance>();

  constructor(record: SimulationRecorder) {
    this.#runRecorder = record;
  }

  /** @param check callbacks that run as soon as the promise settles */
  trackPromise<T>(
    simulatedNode: NodeInstance,
    what: string,
    promise: Promise<T>,
    check: { readonly result?: (value: T) => void; readonly error?: (error: RollcallError) => void } = {},
  ): void {
    const tracked: TrackedPromise = { description: what, simulatedNode, isSettled: false };
    this.#trackedPromises.push(tracked);
    const record = this.#runRecorder;
    record.recordTraceEvent(simulatedNode.name, what, "input");
    promise.then(
      (value) => {
        tracked.isSettled = true;
        tracked.settledAtMs = record.cluster.nowMs;
        record.recordTraceEvent(simulatedNode.name, `${what}: done`);
        check.result?.(value);
      },
      (error: unknown) => {
        tracked.isSettled = true;
        tracked.settledAtMs = record.cluster.nowMs;
        if (!(error instanceof RollcallError)) {
          record.reportViolation(
            "every error is a RollcallError",
            `${what} on ${simulatedNode.name}: ${String(error)}`,
          );
          return;
        }
        record.recordTraceEvent(simulatedNode.name, `${what}: ${error.code}`);
        record.recordCoverage(`${what.split(" ")[0]} fails: ${error.code}`);
        if (error.code === "INVARIANT")
          record.reportViolation(
            "no internal invariant is violated",
            `${what} on ${simulatedNode.name}: ${error.message}`,
          );
        if (error.code === "TIMEOUT" && record.isNetworkLossless)
          record.reportViolation(
            "no request times out without faults",
            `${what} on ${simulatedNode.name}: ${error.message}`,
          );
        check.error?.(error);
      },
    );
  }

  /** True if a request is pending on the given node, or on any node. Plain calls do not count. */
  hasPendingRegistryRequest(on?: NodeInstance): boolean {
    return this.#trackedPromises.some(
      ({ description: what, simulatedNode, isSettled }) =>
        !isSettled &&
        !what.startsWith("call ") &&
        (simulatedNode.state === "running" || simulatedNode.state === "leaving") &&
        (on === undefined || simulatedNode === on),
    );
  }

  /** The pending name requests of a node. Excludes updates, because they may be retried. */
  pendingNameRegistryRequests(
    on: NodeInstance,
  ): readonly Pick<TrackedPromise, "description" | "isSettled">[] {
    return this.#trackedPromises.filter(
      ({ description: what, simulatedNode, isSettled }) =>
        !isSettled &&
        simulatedNode === on &&
        /^(register|takeover|transfer|unregister|bulk|aside) /.test(what),
    );
  }

  /** True if a request to move this name has been pending since then, on a node that lived to see it. */
  wasMovingSince(name: string, sinceMs: number): boolean {
    return this.#trackedPromises.some(
      ({ description, settledAtMs, simulatedNode }) =>
        (settledAtMs === undefined ? simulatedNode.state !== "gone" : settledAtMs >= sinceMs) &&
        ["takeover", "transfer"].some((kind) => description.startsWith(`${kind} ${name} `)),
    );
  }

  recordNodeStopped(member: NodeInstance): void {
    this.#stoppedNodes.add(member);
  }

  checkAtEndOfRun(): void {
    for (const { description: what, simulatedNode, isSettled } of this.#trackedPromises) {
      // Promises of a crashed node never settle.
      const isKilled =
        simulatedNode.state === "gone" &&
        simulatedNode.node !== undefined &&
        !this.#stoppedNodes.has(simulatedNode);
      if (!isSettled && !isKilled)
        this.#runRecorder.reportViolation("every promise is settled", `${what} on ${simulatedNode.name}`);
    }
  }
}
