import { whenAborted } from "../../kernel/abort-listeners.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { LEASE } from "../../kernel/internal-symbols.ts";
import type { LogLimiter } from "../../kernel/logging/log-limiter.ts";
import type { BackoffRange } from "../../kernel/random.ts";
import { countdown, monotonicNow, pause, untilAborted } from "../../kernel/time/clock.ts";
import { abortInEmptyContext } from "../../kernel/user-code.ts";
import type { NodeCore } from "../../node/core.ts";
import type { Lease } from "../../node/strict/types.ts";
import { newerOf, type Progress, type ScheduleRecord } from "./record.ts";
import { type RecordStore, SupersededError } from "./record-store.ts";
import { beginRun, endRun, nextStep, type Step, takeOver } from "./rule.ts";
import type { ScheduleGroup } from "./schedule-group.ts";
import type { Ticks } from "./ticks.ts";
import type { ScheduleTick } from "./types.ts";

/** The backoff after a run has thrown. It starts low, so that a job of each second gets retries too. */
const RUN_RETRY_MS = { first: 250, last: 60_000 } as const;
/** The backoff after the store, the lease servers or `nextRun` have failed. A tick can be this late after an outage. */
export const FAULT_RETRY_MS = { first: 250, last: 5_000 } as const;
/** Timers follow the monotonic clock, so a wait reads the wall clock this often, in case it has jumped. */
const WALL_CHECK_MS = 10_000;
/** How long a leaving node tries to save the end of its last run. */
const LAST_SAVE_MS = 30_000;
/** A record that is further ahead of this node's clock than this is reported. */
const CLOCK_TOLERANCE_MS = 60_000;

const RUN_FAILED = "A scheduled job has failed. It is retried until its next tick is due.";
const INTERRUPTED = "A scheduled job was interrupted. It will start again with the same dueAt.";
const UNSAVED = "Cannot save the progress of a schedule. If all its nodes stop now, the last run may repeat.";
const BAD_WHEN = "The nextRun of a schedule has failed, so its job does not run. It is asked again.";
const AHEAD =
  "A schedule has already handled a time that is in this node's future, and runs no tick before then. Check the clocks of all nodes. To start afresh, rename the schedule.";

type Outcome = "done" | "failed" | "interrupted";

/** The parts of a schedule that outlast a lease. */
export interface Job {
  readonly core: NodeCore;
  readonly log: LogLimiter;
  readonly name: string;
  readonly ticks: Ticks;
  readonly run: (tick: ScheduleTick) => unknown;
  readonly store: RecordStore;
  readonly group: ScheduleGroup;
  /** When this node called `schedule`, on the monotonic clock. */
  readonly sinceMs: number;
  /** Aborts when this node must start no more runs. */
  readonly leaving: AbortSignal;
  /** Aborts when a run must stop, because the node does. `leaving` has then aborted too. */
  readonly stopping: AbortSignal;
  backoffMs(range: BackoffRange, failures: number): number;
}

export const wallNow = ({ clock }: NodeCore): number => Math.floor(clock.now().wallMs);

/** Runs the ticks of a schedule for as long as one lease lasts. */
export class Holder {
  /** True once the store has accepted a save. */
  hasSaved = false;
  readonly #job: Job;
  readonly #lease: Lease;
  /** Aborts when the lease is lost, or this node leaves. */
  readonly #ending = new AbortController();
  #turn = 0n;
  #revision = 0;
  #saves = 0;
  #progress: Progress = { handledMs: 0, nextMs: null, last: null };
  /** The latest record, while the store may lack it. */
  #unsaved: ScheduleRecord | undefined;
  /** The failures in a row: of the latest tick, of saves, and of `nextRun`. */
  readonly #failures = { run: 0, save: 0, when: 0 };
  /** When a failed run may be retried, on the monotonic clock. */
  #retryAtMs = 0;
  /** When `nextRun` last failed, on the wall clock. */
  #whenFailedAtMs = Number.NEGATIVE_INFINITY;

  constructor(job: Job, lease: Lease) {
    this.#job = job;
    this.#lease = lease;
  }

  /**
   * Resolves when the lease is lost or this node leaves, but never while the job runs.
   *
   * @throws if the store keeps a tick from starting. Another node may be able to reach it
   */
  async hold(): Promise<void> {
    const { signal } = this.#ending;
    const cancels = [this.#job.leaving, this.#lease.signal].map((each) => forwardAbort(each, this.#ending));
    try {
      await this.#claim();
      while (this.#lease.isHeld() && !signal.aborted) await this.#step();
      const leftMs = countdown(this.#job.core.clock, LAST_SAVE_MS);
      while (this.#unsaved !== undefined && this.#lease.isHeld() && leftMs() > 0)
        await this.#saveOrPause(this.#unsaved, this.#lease.signal);
    } finally {
      for (const cancel of cancels) cancel?.();
    }
  }

  async #claim(): Promise<void> {
    const { core, group, log, name, sinceMs, store, ticks } = this.#job;
    const { record: stored, turn } = await store.claim(this.#lease.token, this.#ending.signal);
    const nowMs = wallNow(core);
    const found = newerOf(stored, group.record);
    this.#turn = turn;
    this.#progress = takeOver(found, ticks, Math.round(nowMs - (monotonicNow(core.clock) - sinceMs)));
    if (this.#progress === stored) group.publish(Number(this.#lease.token), stored);
    else this.#advance(this.#progress);
    const aheadMs = this.#progress.handledMs - nowMs;
    if (aheadMs > CLOCK_TOLERANCE_MS) log.warn({ schedule: name, aheadMs }, AHEAD);
  }

  async #step(): Promise<void> {
    const { backoffMs, core } = this.#job;
    const { signal } = this.#ending;
    const step = this.#plan();
    const retryInMs = this.#retryAtMs - monotonicNow(core.clock);
    if (step?.kind === "run" || (step?.kind === "retry" && retryInMs <= 0)) await this.#runTick(step.dueMs);
    else if (this.#unsaved !== undefined) await this.#saveOrPause(this.#unsaved, signal);
    else if (step === undefined)
      await pause(core.clock, backoffMs(FAULT_RETRY_MS, this.#failures.when++), signal);
    else await this.#waitFor(step.nextMs, step.kind === "retry" ? retryInMs : Number.POSITIVE_INFINITY);
  }

  /** @returns undefined if `nextRun` fails */
  #plan(): Step | undefined {
    const { core, log, name, ticks } = this.#job;
    const nowMs = wallNow(core);
    const { handledMs } = this.#progress;
    let failure: unknown;
    // If `nextRun` always fails for the time of the last tick, the schedule goes on from the time of the latest failure.
    for (const fromMs of new Set([handledMs, Math.max(handledMs, this.#whenFailedAtMs)])) {
      try {
        const step = nextStep({ ...this.#progress, handledMs: fromMs }, ticks, nowMs);
        this.#failures.when = 0;
        return step;
      } catch (error) {
        failure = error;
      }
    }
    this.#whenFailedAtMs = nowMs;
    log.warn({ schedule: name, error: failure }, BAD_WHEN, undefined, name);
    return undefined;
  }

  /** Waits until the wall clock shows `nextMs`, but at most `limitMs`. */
  async #waitFor(nextMs: number | null, limitMs: number): Promise<void> {
    const { clock } = this.#job.core;
    const { signal } = this.#ending;
    const limitAtMs = monotonicNow(clock) + limitMs;
    const leftMs = (): number => {
      const { monotonicMs, wallMs } = clock.now();
      return Math.min((nextMs ?? Number.POSITIVE_INFINITY) - wallMs, limitAtMs - monotonicMs);
    };
    const idleUntil = (): number => monotonicNow(clock) + leftMs();
    while (leftMs() > 0 && !signal.aborted)
      await pause(clock, Math.min(Math.ceil(leftMs()), WALL_CHECK_MS), signal, idleUntil);
  }

  async #runTick(dueMs: number): Promise<void> {
    const { backoffMs, core, ticks } = this.#job;
    const before = this.#progress;
    if (before.last?.dueMs !== dueMs) this.#failures.run = 0;
    const begun = beginRun(before, ticks, dueMs, wallNow(core));
    try {
      await this.#save(this.#recordOf(begun), this.#lease.signal);
    } catch (error) {
      // The store may have the start all the same. A newer record tells the next holder that no run was interrupted.
      this.#advance(before);
      throw error;
    }
    let running = undefined as Promise<Outcome> | undefined;
    // Jobs with the same tick must not block the event loop together. A node that has stopped runs no queue.
    const turn = core.runQueue.runOrWait(() => {
      if (!this.#lease.isHeld() || this.#ending.signal.aborted) return;
      this.#advance(begun);
      this.#unsaved = undefined;
      running = this.#callJob(dueMs);
    });
    await untilAborted(this.#ending.signal, Promise.resolve(turn));
    if (running === undefined) return this.#advance(before);
    const outcome = await running;
    if (outcome === "interrupted") return;
    if (outcome === "failed")
      this.#retryAtMs = monotonicNow(core.clock) + backoffMs(RUN_RETRY_MS, this.#failures.run++);
    this.#advance(endRun(begun, outcome));
  }

  async #callJob(dueMs: number): Promise<Outcome> {
    const { core, log, name, run, stopping } = this.#job;
    const controller = new AbortController();
    const { signal } = controller;
    const cancels = [stopping, this.#lease.signal].map((each) => forwardAbort(each, controller));
    const details = { schedule: name, dueAt: new Date(dueMs).toISOString() };
    const describe = () => ({ callback: "run", subject: `schedule ${quote(name)}`, details });
    const tick = { dueAt: new Date(dueMs), signal, token: this.#lease.token, [LEASE]: this.#lease };
    try {
      await core.callbacks.run({ describe }, () => run(tick));
      // A job may return early because of its signal.
      if (!signal.aborted) return "done";
    } catch (error) {
      if (!signal.aborted) {
        log.warn({ ...details, error }, RUN_FAILED, undefined, name);
        return "failed";
      }
    } finally {
      for (const cancel of cancels) cancel?.();
    }
    log.warn({ ...details, error: signal.reason }, INTERRUPTED);
    return "interrupted";
  }

  /** Tells the other nodes at once, so that none repeats a finished run whose save fails. */
  #advance(progress: Progress): void {
    this.#progress = progress;
    this.#unsaved = this.#recordOf(progress);
    this.#job.group.publish(this.#lease.isHeld() ? this.#unsaved.token : undefined, this.#unsaved);
  }

  #recordOf({ handledMs, last, nextMs }: Progress): ScheduleRecord {
    this.#revision += 1;
    return { token: Number(this.#lease.token), revision: this.#revision, handledMs, nextMs, last };
  }

  async #save(record: ScheduleRecord, signal: AbortSignal): Promise<void> {
    this.#saves += 1;
    await this.#job.store.save(this.#turn, this.#saves, record, signal);
    this.#failures.save = 0;
    this.hasSaved = true;
  }

  /** @param wake ends the pause after a failure @throws SupersededError */
  async #saveOrPause(record: ScheduleRecord, wake: AbortSignal): Promise<void> {
    const { backoffMs, core, log, name } = this.#job;
    try {
      await this.#save(record, this.#lease.signal);
      this.#unsaved = undefined;
    } catch (error) {
      if (error instanceof SupersededError) throw error;
      log.warn({ schedule: name, error }, UNSAVED);
      await pause(core.clock, backoffMs(FAULT_RETRY_MS, this.#failures.save++), wake);
    }
  }
}

function forwardAbort(from: AbortSignal, to: AbortController): (() => void) | undefined {
  const abort = (): void => abortInEmptyContext(to, from.reason);
  if (from.aborted) abort();
  return whenAborted(from, abort);
}
