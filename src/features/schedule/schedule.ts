import type { Notice } from "../../global/types.ts";
import { BusClosedError } from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { asInternal, SCHEDULE_PREFIX } from "../../kernel/internal-symbols.ts";
import { printAs } from "../../kernel/logging/custom-inspect.ts";
import { MAX_TIMER_MS, monotonicNow, pause } from "../../kernel/time/clock.ts";
import { checkSpawnOptions } from "../../node/arguments.ts";
import { type NodeCore, spawnProcess } from "../../node/core.ts";
import type { LocalProcess } from "../../runtime/processes/process.ts";
import { FAULT_RETRY_MS, Holder, type Job, wallNow } from "./holder.ts";
import { type GroupContext, ScheduleGroup } from "./schedule-group.ts";
import { tryTick } from "./ticks.ts";
import type { Schedule, ScheduleRun } from "./types.ts";

const CANNOT_RUN =
  "A schedule cannot run on this node, which tries again. Check the error, the store and the lease servers.";
const LEASE_LOST = "A schedule has lost its lease on this node, and waits for a new one.";

export interface ScheduleContext extends GroupContext {
  readonly core: NodeCore;
}

/** One node's part in one schedule: a loop that waits for the lease, and lets a `Holder` run the ticks while it lasts. */
export class NodeSchedule implements Schedule {
  static {
    printAs(NodeSchedule, "Schedule", (schedule) => ({
      name: schedule.#job.name,
      lastRun: schedule.lastRun,
      nextDueAt: schedule.nextDueAt,
    }));
  }

  /** Resolves when this node has left the schedule, and its last run has returned. Never rejects. */
  readonly closed: Promise<void>;
  readonly #context: ScheduleContext;
  readonly #job: Job;
  readonly #process: LocalProcess;
  readonly #leaving = new AbortController();
  readonly #stopping = new AbortController();
  #failures = 0;

  /** @param predecessor a closed schedule of the same name, whose job may still run @throws LimitExceededError */
  constructor(
    context: ScheduleContext,
    given: Pick<Job, "backoffMs" | "name" | "run" | "store" | "ticks">,
    predecessor: NodeSchedule | undefined,
  ) {
    const { core, log } = context;
    const onNotice = ({ kind }: Notice): void => {
      if (kind === "draining") void this.#drain();
    };
    this.#context = context;
    this.#process = spawnProcess(core, {
      ...checkSpawnOptions(undefined, asInternal({ onNotice }), core.limits.mailbox),
      describe: "internal",
    });
    let group: ScheduleGroup;
    try {
      group = new ScheduleGroup(context, given.name, this.#process);
    } catch (error) {
      this.#process.exit();
      throw error;
    }
    const signals = { leaving: this.#leaving.signal, stopping: this.#stopping.signal };
    this.#job = { ...given, ...signals, core, log, group, sinceMs: monotonicNow(core.clock) };
    this.#process.onEnd(() => this.#stop());
    this.closed = this.#runLoop(predecessor?.closed);
  }

  get isLeaving(): boolean {
    return this.#leaving.signal.aborted;
  }

  get lastRun(): ScheduleRun | undefined {
    const last = this.#job.group.record?.last;
    if (last === undefined || last === null) return undefined;
    return { dueAt: new Date(last.dueMs), startedAt: new Date(last.startedMs), status: last.status };
  }

  get nextDueAt(): Date | undefined {
    if (this.isLeaving) return undefined;
    const { core, group, ticks } = this.#job;
    const { handledMs = Number.NEGATIVE_INFINITY, nextMs = null } = group.record ?? {};
    const afterMs = Math.max(wallNow(core), handledMs);
    // During a deploy, the holder's `when` counts, which may differ from this node's.
    const dueMs = nextMs !== null && nextMs > afterMs ? nextMs : tryTick(ticks, afterMs);
    return typeof dueMs === "number" ? new Date(dueMs) : undefined;
  }

  close(): Promise<void> {
    if (this.isLeaving) return this.closed;
    const { core, name } = this.#job;
    const work = { name: `schedule ${quote(name)}`, isRunning: () => true };
    core.work.add(work);
    void this.closed.then(() => core.work.delete(work));
    this.#leaving.abort();
    return this.closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** The signal aborts shortly before the deadline, so that the job can stop before the lease goes to another node. */
  async #drain(): Promise<void> {
    if (!(await this.#job.core.drainDeadline.wait("handover", MAX_TIMER_MS, this.close()))) this.#stop();
  }

  #stop(): void {
    this.#leaving.abort();
    this.#stopping.abort(new BusClosedError());
  }

  async #runLoop(predecessorClosed: Promise<void> | undefined): Promise<void> {
    const { backoffMs, core, leaving, log, name } = this.#job;
    await predecessorClosed;
    while (!leaving.aborted) {
      try {
        await this.#acquireAndHold();
      } catch (error) {
        if (leaving.aborted) break;
        log.warn({ schedule: name, error }, CANNOT_RUN);
        await pause(core.clock, backoffMs(FAULT_RETRY_MS, this.#failures++), leaving);
      }
    }
    this.#process.exit();
  }

  async #acquireAndHold(): Promise<void> {
    const { group, leaving, log, name } = this.#job;
    const lease = await this.#context.node.strictNames.register(
      SCHEDULE_PREFIX + name,
      this.#process,
      // Without `duringDrain`, a drain could offer the name to a waiting node while the job runs.
      asInternal({ wait: true, timeoutMs: Infinity, signal: leaving, onLost: "notify", duringDrain: true }),
    );
    const holder = new Holder(this.#job, lease);
    try {
      await holder.hold();
      if (!leaving.aborted) log.warn({ schedule: name }, LEASE_LOST);
    } finally {
      if (holder.hasSaved) this.#failures = 0;
      group.publish(undefined);
      await lease.release();
    }
  }
}
