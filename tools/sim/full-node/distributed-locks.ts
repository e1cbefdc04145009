import { NameTakenError, TimeoutError } from "../../../src/kernel/errors.ts";
import { nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import type { Registration } from "../../../src/resolve/types.ts";
import type { PlannedOperation } from "../plan.ts";
import { planHasNoPartitions } from "../plan-predicates.ts";
import { ListenerCountingSignal } from "./listener-counting-signal.ts";
import type { SimulationRecorder } from "./simulation-recorder.ts";
import type { TestApp } from "./test-app.ts";
import type { TestAppRunner } from "./test-app-runner.ts";

type LockOperation = Extract<PlannedOperation, { kind: "claim" }>;

interface LockRequest {
  readonly app: TestApp;
  readonly operation: LockOperation;
  readonly pid: Pid;
  readonly meta: string;
  readonly atMs: number;
  state: "open" | "held" | "released" | "refused" | "cancelled";
  /** An earlier release of this name by the same process was in flight, and may have released this claim too. */
  mayAlreadyBeReleased: boolean;
}

/** An `unregister` request for a name. `untilMs` is when it was answered. */
interface UnlockRequest {
  readonly name: string;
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

  requestLock(app: TestApp, operation: LockOperation): void {
    const pid = this.#testApps.appAtNodeIndex(operation.owner)?.processes[operation.process]?.pid;
    if (pid === undefined) return;
    const { by, name, waits, withinMs } = operation;
    const { simulatedNode, node } = app;
    const meta = `claim ${this.#lockRequests.length}`;
    const { nowMs: atMs } = this.#runRecorder.cluster;
    const claim: LockRequest = {
      app,
      operation,
      pid,
      meta,
      atMs,
      state: "open",
      mayAlreadyBeReleased: false,
    };
    this.#lockRequests.push(claim);
    const cancellation = new ListenerCountingSignal();
    const reason = new TimeoutError("a program's patience", withinMs);
    if (by === "signal") simulatedNode.clock.after(withinMs, () => cancellation.abort(reason));
    const limits = by === "signal" ? { signal: cancellation.signal } : { timeoutMs: withinMs };
    const registered = node.names.register(name, pid, { meta, wait: waits, ...limits }).then(
      (registration) => this.#onLockAcquired(claim, registration),
      (error: unknown) => {
        if (!(error instanceof TimeoutError)) throw error;
        claim.state = "cancelled";
        if (by === "signal" && error !== reason)
          this.#runRecorder.reportViolation(
            "a cancelled caller gets its abort reason",
            `${meta}: ${error.message}`,
          );
        this.#checkLockWasBusyAtTimeout(claim);
      },
    );
    const settled = registered.finally(() => {
      if (!cancellation.signal.aborted && cancellation.listenerCount > 0)
        this.#runRecorder.reportViolation("abort listeners are removed after use", meta);
    });
    this.#testApps.promiseTracker.trackPromise(simulatedNode, meta, settled, {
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
    for (const { operation, pid, app, state } of this.#lockRequests) {
      if (state !== "cancelled" || app.simulatedNode.state !== "running") continue;
      const found = app.node.names.whereis(operation.name);
      const isWanted = this.#lockRequests.some(
        (other) =>
          other.pid === pid && other.operation.name === operation.name && other.state !== "cancelled",
      );
      if (found?.pid === pid && !isWanted)
        this.#runRecorder.reportViolation(
          "a cancelled registration is rolled back",
          `${operation.name} of ${pid}`,
        );
    }
  }

  #onLockAcquired(claim: LockRequest, { meta, name, pid }: Registration): void {
    const { operation, app } = claim;
    const { node } = app;
    // If the claim wins a name clash before it is answered, it carries the metadata that the resolver chose.
    const hasExpectedMeta =
      meta === claim.meta || this.#testApps.conflictResolverChecker.isLatestConflictWinner(name, pid, meta);
    if (name !== operation.name || pid !== claim.pid || !hasExpectedMeta)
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
      (release) => release.name === name && release.pid === pid && release.answeredAtMs >= claim.atMs,
    );
    this.#runRecorder.recordCoverage(
      operation.waits ? "a name is acquired after waiting" : "a name is acquired at once",
    );
    app.simulatedNode.clock.after(operation.keepsMs, () => {
      if (app.simulatedNode.state !== "running" || claim.state !== "held") return;
      for (const each of this.#lockRequests)
        if (each.pid === pid && this.#isLockHeld(each, name)) each.state = "released";
      this.#lockFreeSinceMs.set(name, this.#runRecorder.cluster.nowMs);
      const release: UnlockRequest = { name, pid, answeredAtMs: Number.POSITIVE_INFINITY };
      this.#unlockRequests.push(release);
      const released = node.names.unregister(name, { pid });
      this.#testApps.promiseTracker.trackPromise(app.simulatedNode, `unregister ${name}`, released, {
        result: () => {
          release.answeredAtMs = this.#runRecorder.cluster.nowMs;
        },
      });
    });
  }

  #isLockHeld({ operation, pid, state }: LockRequest, name: string): boolean {
    return state === "held" && operation.name === name && this.#testApps.isProcessRunning(pid);
  }

  /** Checks that a claim timed out only because another process held the name, or had held it recently. */
  #checkLockWasBusyAtTimeout({ atMs, operation, meta, pid }: LockRequest): void {
    const { isNetworkLossless, cluster } = this.#runRecorder;
    const { name, withinMs } = operation;
    this.#runRecorder.recordCoverage("waiting for a name times out");
    if (!isNetworkLossless || withinMs < LOCK_HANDOVER_DEADLINE_MS || !this.#testApps.isProcessRunning(pid))
      return;
    if (this.#lockRequests.some((other) => this.#isLockHeld(other, name))) return;
    const freeSinceMs = Math.max(
      atMs,
      this.#lockFreeSinceMs.get(name) ?? 0,
      this.#lastHolderExitTimeMs(name),
    );
    if (cluster.nowMs - freeSinceMs > LOCK_HANDOVER_DEADLINE_MS)
      this.#runRecorder.reportViolation(
        "a waiting registration gets a free name",
        `${meta}: ${name} is free`,
      );
  }

  /** When the last holder of this name exited. */
  #lastHolderExitTimeMs(name: string): number {
    const exitTimesMs = this.#lockRequests
      .filter(({ operation, state }) => operation.name === name && state === "held")
      .map(({ pid }) => {
        const isGone = this.#runRecorder.nodesById.get(nodeOfPid(pid))?.state !== "running";
        return isGone ? this.#runRecorder.cluster.nowMs : (this.#testApps.processExitTimeMs(pid) ?? 0);
      });
    return Math.max(0, ...exitTimesMs);
  }
}
