import type { ClusterNode } from "../../api/cluster-node.ts";
import type { Notice } from "../../global/types.ts";
import { BusClosedError, messageOf, TimeoutError } from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { hashText, rendezvousWeight } from "../../kernel/hash.ts";
import { nodeOfPid, type Pid } from "../../kernel/ids.ts";
import { asInternal } from "../../kernel/internal-symbols.ts";
import { printAs } from "../../kernel/logging/custom-inspect.ts";
import type { LogLimiter } from "../../kernel/logging/log-limiter.ts";
import { exponentialBackoff } from "../../kernel/random.ts";
import { MAX_TIMER_MS, monotonicNow, pause, untilAborted } from "../../kernel/time/clock.ts";
import { abortInEmptyContext } from "../../kernel/user-code.ts";
import { checkSpawnOptions } from "../../node/arguments.ts";
import { type NodeCore, spawnProcess } from "../../node/core.ts";
import type { RouteReceiver } from "../../node/routes/route-receiver.ts";
import type { Deadlines } from "../../runtime/scheduling/deadlines.ts";
import type { Process, WaitingOptions } from "../../runtime/types.ts";
import { BACKOFF_MS, LOCAL_ATTEMPTS, STABLE_RUN_MS } from "./backoff.ts";
import { JobHandover } from "./handover.ts";
import type { SingletonDirectory } from "./job-directory.ts";
import { type CandidateStatus, groupOf, isAvailable, joinOrExit, publishStatus } from "./singleton-group.ts";
import { acquireName, type HeldName, strictHolderOf } from "./singleton-name.ts";
import { SingletonRun } from "./singleton-run.ts";
import type { Singleton, SingletonRole, Started } from "./types.ts";

/** At startup, each node delays its request by this much per rank, so that the top-ranked node gets the name, not the earliest. */
const RANK_DELAY_MS = 50;
/** How long a message handler may keep running after the singleton has to stop. */
const HANDLER_GRACE_MS = 10_000;
/** Without `limits.singletonMs`, how long `start` may keep running after its node began to leave. */
const START_GRACE_MS = 30_000;
/** In a drain, how often a holder checks for work that may need it, and how long it waits for that if it has a successor. */
const WORK_WAIT = { pollMs: 20, withSuccessorMs: 250 } as const;

const FAILED_WARNING =
  "A singleton could not start or stop on this node. Another node may run it. This one tries again later.";
const RUN_FAILED_WARNING = "A singleton has called fail(), and will start again.";
const LATE_STOP_WARNING = "A singleton that started too late could not be stopped.";
const OVER_LIMIT_HINT =
  " It must return within limits.singletonMs. Run the job itself in the background, until signal aborts.";
const LEAVING_HINT = " This node is leaving and no longer waits for it. End the job when signal aborts.";
/** Error messages are cut to this length before they are shared with other nodes, because metadata is limited in size. */
const MAX_ERROR_CHARS = 500;

/** Thrown when Rollcall times out `start`, as opposed to a `TimeoutError` that `start` itself throws. */
class StartTimeoutError extends TimeoutError {}

/** What the candidates of one node share. */
export interface CandidateContext {
  readonly node: ClusterNode;
  readonly core: NodeCore;
  readonly deadlines: Deadlines;
  readonly log: LogLimiter;
  readonly directory: SingletonDirectory;
  readonly receiver: RouteReceiver;
  isNeededInDrain(): boolean;
  /** Resolves for a few callers at a time, as the node has time. So a job goes on running while the `stop` of others uses the CPU. */
  nextTurn(): Promise<void>;
  untilRunning(name: string, strict: boolean, options: WaitingOptions | undefined): Promise<void>;
}

/** One node's candidacy for one singleton: a loop that waits for the name, and runs the job while it holds the name. */
export class Candidate<T> implements Singleton {
  static {
    printAs(Candidate, "Singleton", (singleton) => ({ name: singleton.#name, runsHere: singleton.runsHere }));
  }

  readonly #node: ClusterNode;
  readonly #core: NodeCore;
  readonly #name: string;
  readonly #start: (role: SingletonRole<T>) => Started<T>;
  readonly #strict: boolean;
  readonly #context: CandidateContext;
  /** The process that represents this node in the singleton's group, and serves the handover state to the next holder. */
  readonly #member: Process;
  readonly #leaving = new AbortController();
  readonly #loopDone: Promise<void>;
  #status: CandidateStatus;
  readonly #handover: JobHandover;
  /** Set from the end of `start` to the end of `stop`. */
  #running: HeldName | undefined;
  #failures: number;
  #leavesInTurn: Promise<void> | undefined;
  #messagesReturned: Promise<void> | undefined;

  constructor(
    context: CandidateContext,
    name: string,
    start: (role: SingletonRole<T>) => Started<T>,
    strict: boolean,
    ofFamily?: Required<Pick<CandidateStatus, "family" | "host" | "failures">>,
    expectsCandidate = (): boolean => false,
  ) {
    const { core, node } = context;
    this.#node = node;
    this.#core = core;
    this.#name = name;
    this.#start = start;
    this.#strict = strict;
    this.#context = context;
    this.#status = { strict, runs: false, hands: false, failed: undefined, ...ofFamily };
    this.#failures = ofFamily?.failures ?? 0;
    this.#handover = new JobHandover(node, core, name, {
      strict,
      expectsCandidate,
      others: () => this.#others(),
      updateStatus: (change) => this.#updateStatus(change),
    });
    const give = (): unknown => this.#handover.give();
    // A family finds a successor first, and then has the candidate leave.
    const onNotice = ({ kind }: Notice): unknown =>
      kind === "draining" && ofFamily === undefined && this.leaveInTurn();
    this.#member = spawnProcess(core, {
      ...checkSpawnOptions(give, asInternal({ onNotice }), core.limits.mailbox),
      describe: "internal",
    });
    joinOrExit(node, groupOf(name), this.#member, this.#status);
    core.processes.find(this.#member.pid)?.onEnd(() => this.#leaving.abort());
    this.#loopDone = this.#runLoop();
  }

  get runsHere(): boolean {
    return this.#running !== undefined && this.#running.lease?.isHeld() !== false;
  }

  get takesCalls(): boolean {
    return this.runsHere && this.#status.runs;
  }

  get leaving(): AbortSignal {
    return this.#leaving.signal;
  }

  get holder(): Pid | undefined {
    return this.#strict ? strictHolderOf(this.#node, this.#name) : this.#node.names.whereis(this.#name)?.pid;
  }

  ready(options?: WaitingOptions): Promise<void> {
    return this.#context.untilRunning(this.#name, this.#strict, options);
  }

  leave(): Promise<void> {
    this.#leaving.abort();
    return this.#loopDone;
  }

  /** Like `leave`, for one of many jobs that leave together. */
  leaveInTurn(): Promise<void> {
    if (this.#status.family !== undefined) this.#updateStatus({ leaves: true });
    this.#leavesInTurn ??= Promise.race([this.#drain(), this.#loopDone]);
    return this.#leavesInTurn;
  }

  /** Leaves once this node's accepted work no longer needs the job. A successor may turn out to be draining too. */
  async #drain(): Promise<void> {
    const { clock, drainDeadline } = this.#core;
    if (drainDeadline.isSet) this.#context.directory.drained.add(this.#name);
    const movesAtMs = monotonicNow(clock) + WORK_WAIT.withSuccessorMs;
    const mayStay = (): boolean =>
      drainDeadline.isSet &&
      this.runsHere &&
      !this.#leaving.signal.aborted &&
      !drainDeadline.hasPassed("calls");
    while (
      mayStay() &&
      this.#context.isNeededInDrain() &&
      (monotonicNow(clock) < movesAtMs || this.#others().length === 0)
    )
      await pause(clock, WORK_WAIT.pollMs, this.#leaving.signal);
    if (this.runsHere) await this.#context.nextTurn();
    await this.leave();
  }

  /** The candidate's main loop, which runs until this node leaves. Never rejects. */
  async #runLoop(): Promise<void> {
    const { clock, counts } = this.#core;
    const { signal } = this.#leaving;
    const isOfFamily = this.#status.family !== undefined;
    counts.singletons += 1;
    await pause(clock, isOfFamily ? 0 : this.#rank() * RANK_DELAY_MS, signal);
    while (!signal.aborted) await this.#attempt(isOfFamily);
    // After a failed `start`, this candidate still has the state that it received.
    if (this.#handover.hasState && !this.#member.signal.aborted) await this.#handover.awaitSuccessor();
    await this.#messagesReturned;
    counts.singletons -= 1;
    this.#member.exit();
  }

  /** One run and its backoff. Inside the loop's own function, a failed run would stay in memory throughout the next one. */
  async #attempt(isOfFamily: boolean): Promise<void> {
    const { signal } = this.#leaving;
    let role: SingletonRun<T> | undefined;
    try {
      const stopping = new AbortController();
      role = new SingletonRun<T>(this.#core, this.#name, stopping.signal, () =>
        abortInEmptyContext(stopping),
      );
      await this.#acquireAndRun(role, stopping);
      this.#failures = 0;
    } catch (error) {
      // A draining node gets no names. It stays listed until it is replaced, so that the holder and the senders keep waiting.
      if (isOfFamily && error instanceof BusClosedError && this.#core.drainDeadline.isSet)
        await untilAborted(signal);
      // These errors are how a wait for the name ends when this node leaves.
      if (signal.aborted && (error === signal.reason || error instanceof BusClosedError)) return;
      const failure = role?.failure ?? { error };
      // All jobs of a family may fail at once.
      const log = isOfFamily ? this.#context.log : this.#core.logger;
      log.warn(
        { singleton: this.#name, ...failure },
        role?.failure === undefined ? FAILED_WARNING : RUN_FAILED_WARNING,
      );
      await this.#backOff(failure.error);
    }
  }

  async #backOff(error: unknown): Promise<void> {
    const { clock } = this.#core;
    const { signal } = this.#leaving;
    this.#failures += 1;
    this.#updateStatus({
      failed: messageOf(error).slice(0, MAX_ERROR_CHARS).toWellFormed(),
      failures: this.#failures,
      // Messages wait for the first retry, and in a family also for the first one on another node.
      available:
        this.#failures <= (this.#status.family === undefined ? 1 : LOCAL_ATTEMPTS) && !signal.aborted,
    });
    await pause(clock, exponentialBackoff(BACKOFF_MS, this.#failures - 1), signal);
    // A slow `start` may finish only on the last node that tries, so let the other nodes try first.
    const hasNotTried = ({ failed, hands, runs }: CandidateStatus): boolean =>
      failed === undefined && !runs && !hands;
    while (
      error instanceof StartTimeoutError &&
      !signal.aborted &&
      this.#others().some(({ meta }) => hasNotTried(meta))
    )
      await pause(clock, BACKOFF_MS.first, signal);
    if (!signal.aborted) this.#updateStatus({ available: true });
  }

  /** Waits for the name, and runs the job while the name is held. @throws the error of `start` or `stop` */
  async #acquireAndRun(role: SingletonRun<T>, stopping: AbortController): Promise<void> {
    // Another node has the job now, so any handover state that this node still has is stale. Discard it.
    if (this.#strict ? this.#others().some(({ meta }) => meta.runs) : this.holder !== undefined)
      this.#handover.pop();
    const end = (): void => abortInEmptyContext(stopping);
    const { process } = role;
    // Abort as soon as the process exits, without waiting until the other nodes have been notified.
    process.onEnd((discardReason) => role.processEnded(discardReason));
    const leave = (): void => {
      this.#updateStatus({ available: false });
      // What the next holder can handle must not take time from `stop`.
      role.endAfterMessages(
        () =>
          this.#others().some(({ meta }) => isAvailable(meta)) &&
          this.#context.receiver.canReturnAll(process),
      );
    };
    try {
      const hold = await acquireName(this.#context, {
        name: this.#name,
        strict: this.#strict,
        process,
        leaving: this.#leaving.signal,
        stopping: stopping.signal,
      });
      hold.lost.addEventListener("abort", end, { once: true });
      this.#leaving.signal.addEventListener("abort", leave, { once: true });
      await this.#runAndRelease(hold, stopping, role);
      if (role.failure !== undefined) throw role.failure.error;
      await this.#handover.awaitSuccessor();
    } finally {
      this.#leaving.signal.removeEventListener("abort", leave);
      end();
      process.exit();
    }
  }

  /** Publishes each phase of a run, so that senders hold their messages while the job cannot take them. */
  async #runAndRelease(hold: HeldName, stopping: AbortController, role: SingletonRun<T>): Promise<void> {
    const { lease, lost } = hold;
    const onLost = (): void => this.#updateStatus({ pid: undefined });
    this.#updateStatus({ pid: role.process.pid, stops: false, ...(lease && { token: Number(lease.token) }) });
    lost.addEventListener("abort", onLost);
    stopping.signal.addEventListener("abort", () => {
      this.#updateStatus({ runs: false, stops: true });
      this.#context.receiver.stopJob(role.process, this.#name, role.takeRouted());
      if (this.#core.drainDeadline.isSet) this.#messagesReturned = this.#context.receiver.awaitLateMessages();
    });
    if (lost.aborted || this.#leaving.signal.aborted) abortInEmptyContext(stopping);
    try {
      await this.#run(hold, stopping, role);
    } finally {
      // Until the lease servers know of the release, a lookup still finds this process.
      lost.removeEventListener("abort", onLost);
      await hold.release();
      onLost();
    }
  }

  async #run(hold: HeldName, stopping: AbortController, role: SingletonRun<T>): Promise<void> {
    const { counts, drainDeadline } = this.#core;
    const { directory, log } = this.#context;
    if (!(await this.#startJob(hold, stopping, role))) return;
    this.#updateStatus({ failed: undefined, runs: !stopping.signal.aborted });
    this.#running = hold;
    counts.singletonsRunning += 1;
    const details = { singleton: this.#name, pid: role.process.pid };
    log.info(details, "A singleton has started on this node.");
    try {
      const beganAtMs = monotonicNow(this.#core.clock);
      await untilAborted(stopping.signal);
      if (monotonicNow(this.#core.clock) - beganAtMs >= STABLE_RUN_MS) this.#failures = 0;
      directory.stopping += 1;
      if (this.#leaving.signal.aborted) log.info(details, "A singleton is leaving this node.");
      else if (role.failure === undefined)
        log.warn(details, "A singleton has lost its name, and stops on this node.");
      // Wait for the handler first. Otherwise a reply could reflect changes that are missing from the handover state.
      await drainDeadline.wait("abortedCalls", HANDLER_GRACE_MS, role.idle);
      // Do not hand over after losing the name: the next holder may have started already.
      const canHandOver = (): boolean => !hold.lost.aborted && !this.#member.signal.aborted;
      if (!canHandOver() && !role.hasCleanup) return;
      // A job that has lost its lease must end now. Others wait for their turn, which does not count as the time of `stop`.
      const { stopped } = await role.beginStop(hold.lease?.isHeld() === false ? undefined : this.#member);
      const state = await this.#awaitCallback("stop", stopped, hold, () => true);
      if (state !== undefined && canHandOver()) await this.#handover.offer(role.encodeResult(state));
    } finally {
      directory.stopping -= 1;
      this.#running = undefined;
      counts.singletonsRunning -= 1;
    }
  }

  /** @returns false if the name was lost while fetching the handover state. @throws the error of `start` */
  async #startJob(hold: HeldName, stopping: AbortController, role: SingletonRun<T>): Promise<boolean> {
    const { signal } = stopping;
    const { lease, lost } = hold;
    const state = await this.#handover.fetch();
    const isHeld = (): boolean => lease?.isHeld() !== false && !signal.aborted;
    let started = undefined as Promise<void> | undefined;
    let hasStarted = false;
    try {
      await this.#core.runQueue.runOrWait(() => {
        if (!isHeld()) return;
        const handoverState = state?.mutableCopy() as T | undefined;
        started = role.start(this.#start, {
          handed: handoverState,
          token: lease?.token,
          signal,
          isHeld,
          fail: role.fail,
        });
      });
      if (started === undefined) return false;
      // If `start` is slow on every node, the last node that tries is allowed to finish.
      const mayGiveUp = (): boolean =>
        signal.aborted ||
        this.#status.family !== undefined ||
        this.#others().some(({ meta }) => meta?.failed === undefined);
      await this.#awaitCallback("start", started, hold, mayGiveUp);
      hasStarted = true;
      return true;
    } finally {
      if (!hasStarted) {
        abortInEmptyContext(stopping);
        // A `start` that timed out may still succeed, and must then be stopped.
        started
          ?.then(
            () => role.stop(),
            () => undefined,
          )
          .catch((error: unknown) =>
            this.#core.logger.warn({ singleton: this.#name, error }, LATE_STOP_WARNING),
          );
        // Pass the unused handover state on to the next holder.
        if (!lost.aborted) await this.#handover.offer(state);
      }
    }
  }

  /**
   * Waits for `start` or `stop`. A callback that has not returned may still be doing the job, so it is abandoned only if the user
   * has set a limit or this node leaves, and never while a strict singleton has its lease.
   *
   * @param mayGiveUp called each time the limit has passed
   * @throws the callback's error; TimeoutError
   */
  async #awaitCallback<R>(
    callback: "start" | "stop",
    work: Promise<R>,
    { lease }: HeldName,
    mayGiveUp: () => boolean,
  ): Promise<R> {
    const { clock, drainDeadline, limits } = this.#core;
    const beganAtMs = monotonicNow(clock);
    const endOfWait = Promise.race([work, this.#member.exited]);
    // In a drain, a `start` that hangs must leave time to pass on the handover state that it received.
    const stage = callback === "start" ? "stopCallbacks" : "handover";
    const isLimitSet = limits.singletonMs > 0;
    const defaultMs = callback === "start" ? START_GRACE_MS : MAX_TIMER_MS;
    const limitMs = isLimitSet ? limits.singletonMs : defaultMs;
    if (!isLimitSet) await untilAborted(this.#leaving.signal, endOfWait);
    while (!(await drainDeadline.wait(stage, limitMs, endOfWait))) {
      const hasLimit = limitMs < MAX_TIMER_MS || drainDeadline.hasPassed(stage);
      if (hasLimit && lease?.isHeld() !== true && mayGiveUp()) {
        const Timeout = callback === "start" ? StartTimeoutError : TimeoutError;
        const isOverLimit = isLimitSet && !drainDeadline.hasPassed(stage);
        throw new Timeout(
          `${callback} of the singleton ${quote(this.#name)}`,
          isOverLimit ? limitMs : Math.round(monotonicNow(clock) - beganAtMs),
          [],
          isOverLimit ? OVER_LIMIT_HINT : LEAVING_HINT,
        );
      }
      if (drainDeadline.hasPassed(stage)) break;
    }
    return Promise.race([work, this.#member.exited.then(() => Promise.reject(new BusClosedError()))]);
  }

  #updateStatus(change: Partial<CandidateStatus>): void {
    this.#status = { ...this.#status, ...change };
    publishStatus(this.#context, groupOf(this.#name), this.#member, this.#status);
  }

  #others() {
    // Unlike `node.groups`, this does not throw in an abort listener while the node stops.
    const members = this.#member.signal.aborted ? [] : this.#context.directory.candidatesOf(this.#name);
    return members.filter(({ pid }) => pid !== this.#member.pid);
  }

  /** Returns how many nodes rank ahead of this one. The ranking differs per name, which spreads singletons over the nodes. */
  #rank(): number {
    const weightOf = (pid: Pid): number => rendezvousWeight(hashText(this.#name), hashText(nodeOfPid(pid)));
    const own = weightOf(this.#member.pid);
    return this.#others().filter(({ pid }) => weightOf(pid) > own).length;
  }
}
