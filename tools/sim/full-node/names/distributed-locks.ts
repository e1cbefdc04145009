import { NameTakenError, TimeoutError } from "../../../../src/kernel/errors/errors.ts";
import { nodeOfPid, type Pid } from "../../../../src/kernel/ids.ts";
import type { Registration } from "../../../../src/resolve/types.ts";
import type { PlannedOperation } from "../../plans/plan.ts";
import { planHasNoPartitions } from "../../plans/plan-predicates.ts";
import { ListenerCountingSignal } from "../listener-counting-signal.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";
import type { TestApp } from "../test-app.ts";
import type { TestAppRunner } from "../test-app-runner.ts";

type PlannedLockRequest = Extract<PlannedOperation, { kind: "claim" }>;

interface LockRequest {
  readonly requestingApp: TestApp;
  readonly plannedRequest: PlannedLockRequest;
  readonly pid: Pid;
  readonly registrationMetadata: string;
  readonly requestedAtMs: number;
  state: "open" | "held" | "released" | "refused" | "cancelled";
  /** An earlier release of this name by the same process was in flight, and may have released this claim too. */
  mayAlreadyBeReleased: boolean;
}

/** An `unregister` request for a name. `untilMs` is when it was answered. */
interface UnlockRequest {
  readonly lockName: string;
  readonly pid: Pid;
  answeredAtMs: number;
}

/** Without faults, a released name passes to the next waiting process within this time. */
const LOCK_HANDOVER_DEADLINE_MS = 1_500;

/** Uses names as locks, and checks that each has one holder at a time and that waiting processes eventually get it. */
export class DistributedLockChecker {
  readonly #runRecorder: SimulationRecorder;
  readonly #testApps: TestAppRunner;
  readonly #lockRequests: LockRequest[] = [];
  /** When each name was last released by its holder. */
  readonly #lockFreeSinceMs = new Map<string, number>();
  readonly #unlockRequests: UnlockRequest[] = [];

  constructor(record: SimulationRecorder, programs: TestAppRunner) {
    this.#runRecorder = record;
    this.#testApps = programs;
  }

  requestLock(requestingApp: TestApp, plannedRequest: PlannedLockRequest): void {
    const pid = this.#testApps.appAtNodeIndex(plannedRequest.owner)?.processes[plannedRequest.process]?.pid;
    if (pid === undefined) return;
    const { by, name, waits, withinMs } = plannedRequest;
    const { simulatedNode, node } = requestingApp;
    const registrationMetadata = `claim ${this.#lockRequests.length}`;
    const { nowMs: atMs } = this.#runRecorder.cluster;
    const claim: LockRequest = {
      requestingApp,
      plannedRequest,
      pid,
      registrationMetadata,
      requestedAtMs: atMs,
      state: "open",
      mayAlreadyBeReleased: false,
    };
    this.#lockRequests.push(claim);
    const cancellation = new ListenerCountingSignal();
    const reason = new TimeoutError("a program's patience", withinMs);
    if (by === "signal") simulatedNode.clock.after(withinMs, () => cancellation.abort(reason));
    const limits = by === "signal" ? { signal: cancellation.signal } : { timeoutMs: withinMs };
    const registered = node.names
      .register(name, pid, { meta: registrationMetadata, wait: waits, ...limits })
      .then(
        (registration) => this.#onLockAcquired(claim, registration),
        (error: unknown) => {
          if (!(error instanceof TimeoutError)) throw error;
          claim.state = "cancelled";
          if (by === "signal" && error !== reason)
            this.#runRecorder.reportViolation(
              "a cancelled caller gets its abort reason",
              `${registrationMetadata}: ${error.message}`,
            );
          this.#checkLockWasBusyAtTimeout(claim);
        },
      );
    const settled = registered.finally(() => {
      if (!cancellation.signal.aborted && cancellation.listenerCount > 0)
        this.#runRecorder.reportViolation("abort listeners are removed after use", registrationMetadata);
    });
    this.#testApps.promiseTracker.trackPromise(simulatedNode, registrationMetadata, settled, {
      error: (error) => {
        claim.state = "refused";
        if (waits && error instanceof NameTakenError)
          this.#runRecorder.reportViolation(
            "a waiting registration is not refused",
            `${name}: ${error.message}`,
          );
      },
    });
  }

  /** Checks that cancelled claims left no registration behind. */
  checkAtEndOfRun(): void {
    for (const { plannedRequest, pid, requestingApp, state } of this.#lockRequests) {
      if (state !== "cancelled" || requestingApp.simulatedNode.state !== "running") continue;
      const found = requestingApp.node.names.whereis(plannedRequest.name);
      const isWanted = this.#lockRequests.some(
        (other) =>
          other.pid === pid &&
          other.plannedRequest.name === plannedRequest.name &&
          other.state !== "cancelled",
      );
      if (found?.pid === pid && !isWanted)
        this.#runRecorder.reportViolation(
          "a cancelled registration is rolled back",
          `${plannedRequest.name} of ${pid}`,
        );
    }
  }

  #onLockAcquired(claim: LockRequest, { meta, name, pid }: Registration): void {
    const { plannedRequest, requestingApp } = claim;
    const { node } = requestingApp;
    // If the claim wins a name clash before it is answered, it carries the metadata that the resolver chose.
    // And a repeated claim of the same process updates the metadata.
    const hasExpectedMeta =
      this.#lockRequests.some(
        (each) =>
          each.pid === pid &&
          each.plannedRequest.name === name &&
          each.registrationMetadata === meta &&
          (each === claim || each.state !== "cancelled"),
      ) || this.#testApps.conflictResolverChecker.isLatestConflictWinner(name, pid, meta);
    if (name !== plannedRequest.name || pid !== claim.pid || !hasExpectedMeta)
      this.#runRecorder.reportViolation(
        "a registration matches its request",
        `${name}, ${pid}, ${JSON.stringify(meta)}`,
      );
    const others = this.#lockRequests.filter(
      (other) =>
        other !== claim && other.pid !== pid && this.#isLockHeld(other, name) && !other.mayAlreadyBeReleased,
    );
    if (others.length > 0 && planHasNoPartitions(this.#runRecorder.plan))
      this.#runRecorder.reportViolation(
        "a name has one holder at a time",
        `${name}: ${pid}, and ${others[0]?.pid}`,
      );
    claim.state = "held";
    claim.mayAlreadyBeReleased = this.#unlockRequests.some(
      (release) =>
        release.lockName === name && release.pid === pid && release.answeredAtMs >= claim.requestedAtMs,
    );
    this.#runRecorder.recordCoverage(
      plannedRequest.waits ? "a name is acquired after waiting" : "a name is acquired at once",
    );
    requestingApp.simulatedNode.clock.after(plannedRequest.keepsMs, () => {
      if (requestingApp.simulatedNode.state !== "running" || claim.state !== "held") return;
      for (const each of this.#lockRequests)
        if (each.pid === pid && this.#isLockHeld(each, name)) each.state = "released";
      this.#lockFreeSinceMs.set(name, this.#runRecorder.cluster.nowMs);
      const release: UnlockRequest = { lockName: name, pid, answeredAtMs: Number.POSITIVE_INFINITY };
      this.#unlockRequests.push(release);
      const released = node.names.unregister(name, { pid });
      this.#testApps.promiseTracker.trackPromise(
        requestingApp.simulatedNode,
        `unregister ${name}`,
        released,
        {
          result: () => {
            release.answeredAtMs = this.#runRecorder.cluster.nowMs;
          },
        },
      );
    });
  }

  #isLockHeld({ plannedRequest, pid, state }: LockRequest, name: string): boolean {
    return state === "held" && plannedRequest.name === name && this.#testApps.isProcessRunning(pid);
  }

  /** Checks that a claim timed out only because another process held the name, or had held it recently. */
  #checkLockWasBusyAtTimeout({
    requestedAtMs,
    plannedRequest,
    registrationMetadata,
    pid,
  }: LockRequest): void {
    const { isNetworkLossless, cluster } = this.#runRecorder;
    const { name, withinMs } = plannedRequest;
    this.#runRecorder.recordCoverage("waiting for a name times out");
    if (!isNetworkLossless || withinMs < LOCK_HANDOVER_DEADLINE_MS || !this.#testApps.isProcessRunning(pid))
      return;
    if (this.#lockRequests.some((other) => this.#isLockHeld(other, name))) return;
    const freeSinceMs = Math.max(
      requestedAtMs,
      this.#lockFreeSinceMs.get(name) ?? 0,
      this.#lastHolderExitTimeMs(name),
    );
    if (cluster.nowMs - freeSinceMs > LOCK_HANDOVER_DEADLINE_MS)
      this.#runRecorder.reportViolation(
        "a waiting registration gets a free name",
        `${registrationMetadata}: ${name} is free`,
      );
  }

  /** When the last holder of this name exited. */
  #lastHolderExitTimeMs(name: string): number {
    const exitTimesMs = this.#lockRequests
      .filter(({ plannedRequest, state }) => plannedRequest.name === name && state === "held")
      .map(({ pid }) => {
        const isGone = this.#runRecorder.nodesById.get(nodeOfPid(pid))?.state !== "running";
        return isGone ? this.#runRecorder.cluster.nowMs : (this.#testApps.processExitTimeMs(pid) ?? 0);
      });
    return Math.max(0, ...exitTimesMs);
  }
}
