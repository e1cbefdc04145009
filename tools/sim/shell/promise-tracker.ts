import { RollcallError } from "../../../src/kernel/errors.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { SimulationRecord } from "./simulation-record.ts";

interface TrackedPromise {
  readonly description: string;
  readonly member: NodeInstance;
  isSettled: boolean;
}

/**
 * Tracks the promises that the public API returns. Each must eventually settle, and may reject only with a
 * `RollcallError`.
 */
export class PromiseTracker {
  readonly #simulationRecord: SimulationRecord;
  readonly #trackedPromises: TrackedPromise[] = [];
  /** The nodes that stopped gracefully. */
  readonly #stoppedNodes = new Set<NodeInstance>();

  constructor(record: SimulationRecord) {
    this.#simulationRecord = record;
  }

  /** @param check callbacks that run as soon as the promise settles */
  trackPromise<T>(
    member: NodeInstance,
    what: string,
    promise: Promise<T>,
    check: { readonly result?: (value: T) => void; readonly error?: (error: RollcallError) => void } = {},
  ): void {
    const tracked: TrackedPromise = { description: what, member, isSettled: false };
    this.#trackedPromises.push(tracked);
    const record = this.#simulationRecord;
    record.recordObservation(member.name, what, "input");
    promise.then(
      (value) => {
        tracked.isSettled = true;
        record.recordObservation(member.name, `${what}: done`);
        check.result?.(value);
      },
      (error: unknown) => {
        tracked.isSettled = true;
        if (!(error instanceof RollcallError)) {
          record.fail("every error is a RollcallError", `${what} on ${member.name}: ${String(error)}`);
          return;
        }
        record.recordObservation(member.name, `${what}: ${error.code}`);
        record.recordCoverage(`${what.split(" ")[0]} fails: ${error.code}`);
        if (error.code === "INVARIANT")
          record.fail("no internal invariant is violated", `${what} on ${member.name}: ${error.message}`);
        if (error.code === "TIMEOUT" && record.isLossless)
          record.fail("no request times out without faults", `${what} on ${member.name}: ${error.message}`);
        check.error?.(error);
      },
    );
  }

  /** True if a request is pending on the given node, or on any node. Plain calls do not count. */
  hasUnsettledRegistryRequest(on?: NodeInstance): boolean {
    return this.#trackedPromises.some(
      ({ description: what, member, isSettled }) =>
        !isSettled &&
        !what.startsWith("call ") &&
        (member.state === "running" || member.state === "leaving") &&
        (on === undefined || member === on),
    );
  }

  /** The pending name requests of a node. Excludes updates, because they may be retried. */
  pendingNameRequests(on: NodeInstance): readonly Pick<TrackedPromise, "description" | "isSettled">[] {
    return this.#trackedPromises.filter(
      ({ description: what, member, isSettled }) =>
        !isSettled && member === on && /^(register|takeover|transfer|unregister|bulk|aside) /.test(what),
    );
  }

  recordNodeStopped(member: NodeInstance): void {
    this.#stoppedNodes.add(member);
  }

  checkAtEndOfRun(): void {
    for (const { description: what, member, isSettled } of this.#trackedPromises) {
      // Promises of a crashed node never settle.
      const isKilled =
        member.state === "gone" && member.node !== undefined && !this.#stoppedNodes.has(member);
      if (!isSettled && !isKilled)
        this.#simulationRecord.fail("every promise is settled", `${what} on ${member.name}`);
    }
  }
}
