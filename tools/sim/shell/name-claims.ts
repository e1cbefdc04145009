import { NameTakenError, TimeoutError } from "../../../src/kernel/errors.ts";
import { nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import type { Registration } from "../../../src/resolve/types.ts";
import type { Operation } from "../plan.ts";
import { isPartitionFreePlan } from "../plan-predicates.ts";
import { ListenerCountingSignal } from "./listener-counting-signal.ts";
import type { SimulatedProgram } from "./simulated-program.ts";
import type { SimulatedApplications } from "./simulated-programs.ts";
import type { SimulationRecord } from "./simulation-record.ts";

type NameLockOperation = Extract<Operation, { kind: "claim" }>;

interface NameLockRequest {
  readonly program: SimulatedProgram;
  readonly operation: NameLockOperation;
  readonly pid: Pid;
  readonly meta: string;
  readonly atMs: number;
  state: "open" | "held" | "released" | "refused" | "cancelled";
  /** An earlier release of this name by the same process was in flight, and may have released this claim too. */
  mayBeReleased: boolean;
}

/** An `unregister` request for a name. `untilMs` is when it was answered. */
interface NameRelease {
  readonly name: string;
  readonly pid: Pid;
  untilMs: number;
}

/** Without faults, a released name passes to the next waiting process within this time. */
const NAME_HANDOVER_DEADLINE_MS = 1_500;

/** Uses names as locks, and checks that each has one holder at a time and that waiting processes eventually get it. */
export class NameLockChecker {
  readonly #simulationRecord: SimulationRecord;
  readonly #simulatedApplications: SimulatedApplications;
  readonly #lockRequests: NameLockRequest[] = [];
  /** When each name was last released by its holder. */
  readonly #lockFreeSinceMs = new Map<string, number>();
  readonly #nameReleases: NameRelease[] = [];

  constructor(record: SimulationRecord, programs: SimulatedApplications) {
    this.#simulationRecord = record;
    this.#simulatedApplications = programs;
  }

  requestNameLock(program: SimulatedProgram, operation: NameLockOperation): void {
    const pid = this.#simulatedApplications.programAt(operation.owner)?.processes[operation.process]?.pid;
    if (pid === undefined) return;
    const { by, name, waits, withinMs } = operation;
    const { member, node } = program;
    const meta = `claim ${this.#lockRequests.length}`;
    const { nowMs: atMs } = this.#simulationRecord.world;
    const claim: NameLockRequest = {
      program,
      operation,
      pid,
      meta,
      atMs,
      state: "open",
      mayBeReleased: false,
    };
    this.#lockRequests.push(claim);
    const cancellation = new ListenerCountingSignal();
    const reason = new TimeoutError("a program's patience", withinMs);
    if (by === "signal") member.clock.after(withinMs, () => cancellation.abort(reason));
    const limits = by === "signal" ? { signal: cancellation.signal } : { timeoutMs: withinMs };
    const registered = node.names.register(name, pid, { meta, wait: waits, ...limits }).then(
      (registration) => this.#onLockAcquired(claim, registration),
      (error: unknown) => {
        if (!(error instanceof TimeoutError)) throw error;
        claim.state = "cancelled";
        if (by === "signal" && error !== reason)
          this.#simulationRecord.fail(
            "a cancelled caller gets its abort reason",
            `${meta}: ${error.message}`,
          );
        this.#checkTimeoutIsJustified(claim);
      },
    );
    const settled = registered.finally(() => {
      if (!cancellation.signal.aborted && cancellation.listenerCount > 0)
        this.#simulationRecord.fail("abort listeners are removed after use", meta);
    });
    this.#simulatedApplications.promiseTracker.trackPromise(member, meta, settled, {
      error: (error) => {
        claim.state = "refused";
        if (waits && error instanceof NameTakenError)
          this.#simulationRecord.fail("a waiting registration is not refused", `${name}: ${error.message}`);
      },
    });
  }

  /** Checks that cancelled claims left no registration behind. */
  checkAtEndOfRun(): void {
    for (const { operation, pid, program, state } of this.#lockRequests) {
      if (state !== "cancelled" || program.member.state !== "running") continue;
      const found = program.node.names.whereis(operation.name);
      const isWanted = this.#lockRequests.some(
        (other) =>
          other.pid === pid && other.operation.name === operation.name && other.state !== "cancelled",
      );
      if (found?.pid === pid && !isWanted)
        this.#simulationRecord.fail("a cancelled registration is rolled back", `${operation.name} of ${pid}`);
    }
  }

  #onLockAcquired(claim: NameLockRequest, { meta, name, pid }: Registration): void {
    const { operation, program } = claim;
    const { node } = program;
    // If the claim wins a name clash before it is answered, it carries the metadata that the resolver chose.
    const hasExpectedMeta =
      meta === claim.meta ||
      this.#simulatedApplications.conflictResolverChecker.matchesLastDecision(name, pid, meta);
    if (name !== operation.name || pid !== claim.pid || !hasExpectedMeta)
      this.#simulationRecord.fail(
        "a registration matches its request",
        `${name}, ${pid}, ${JSON.stringify(meta)}`,
      );
    const others = this.#lockRequests.filter(
      (other) =>
        other !== claim && other.pid !== pid && this.#isNameHeld(other, name) && !other.mayBeReleased,
    );
    if (others.length > 0 && isPartitionFreePlan(this.#simulationRecord.plan))
      this.#simulationRecord.fail(
        "a name has one holder at a time",
        `${name}: ${pid}, and ${others[0]?.pid}`,
      );
    claim.state = "held";
    claim.mayBeReleased = this.#nameReleases.some(
      (release) => release.name === name && release.pid === pid && release.untilMs >= claim.atMs,
    );
    this.#simulationRecord.recordCoverage(
      operation.waits ? "a name is acquired after waiting" : "a name is acquired at once",
    );
    program.member.clock.after(operation.keepsMs, () => {
      if (program.member.state !== "running" || claim.state !== "held") return;
      for (const each of this.#lockRequests)
        if (each.pid === pid && this.#isNameHeld(each, name)) each.state = "released";
      this.#lockFreeSinceMs.set(name, this.#simulationRecord.world.nowMs);
      const release: NameRelease = { name, pid, untilMs: Number.POSITIVE_INFINITY };
      this.#nameReleases.push(release);
      const released = node.names.unregister(name, { pid });
      this.#simulatedApplications.promiseTracker.trackPromise(
        program.member,
        `unregister ${name}`,
        released,
        {
          result: () => {
            release.untilMs = this.#simulationRecord.world.nowMs;
          },
        },
      );
    });
  }

  #isNameHeld({ operation, pid, state }: NameLockRequest, name: string): boolean {
    return state === "held" && operation.name === name && this.#simulatedApplications.isRunning(pid);
  }

  /** Checks that a claim timed out only because another process held the name, or had held it recently. */
  #checkTimeoutIsJustified({ atMs, operation, meta, pid }: NameLockRequest): void {
    const { isLossless, world } = this.#simulationRecord;
    const { name, withinMs } = operation;
    this.#simulationRecord.recordCoverage("waiting for a name times out");
    if (!isLossless || withinMs < NAME_HANDOVER_DEADLINE_MS || !this.#simulatedApplications.isRunning(pid))
      return;
    if (this.#lockRequests.some((other) => this.#isNameHeld(other, name))) return;
    const freeSinceMs = Math.max(atMs, this.#lockFreeSinceMs.get(name) ?? 0, this.#lastHolderExitMs(name));
    if (world.nowMs - freeSinceMs > NAME_HANDOVER_DEADLINE_MS)
      this.#simulationRecord.fail("a waiting registration gets a free name", `${meta}: ${name} is free`);
  }

  /** When the last holder of this name exited. */
  #lastHolderExitMs(name: string): number {
    const exitTimesMs = this.#lockRequests
      .filter(({ operation, state }) => operation.name === name && state === "held")
      .map(({ pid }) => {
        const isGone = this.#simulationRecord.members.get(nodeOfPid(pid))?.state !== "running";
        return isGone
          ? this.#simulationRecord.world.nowMs
          : (this.#simulatedApplications.processExitTimeMs(pid) ?? 0);
      });
    return Math.max(0, ...exitTimesMs);
  }
}
