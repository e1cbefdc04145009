import type { Cancel, Clock, Now } from "../../../src/kernel/time/clock.ts";
import { QuorumMachine } from "../../../src/lease/quorum/machine.ts";
import type { LeaseEffect, LeaseInput } from "../../../src/lease/quorum/types.ts";
import type { LeaseSettings } from "../../../src/lease/settings.ts";
import { MAX_CLOCK_STEP_MS, TICK_MS } from "../../../src/monitor/limits.ts";
import { ObservedClock } from "../../../src/monitor/observed-clock.ts";
import type { Job } from "../cluster/busy-process-clock.ts";
import { SkewedClock } from "../cluster/skewed-clock.ts";
import { CLOCK_RESOLUTION_MS, EventLoop } from "../state-machine/event-loop.ts";
import type { LeaseFault } from "./plan.ts";

export interface SimulatedLeaseClientOptions {
  /** The node's index in the plan. After a crash, the replacement node has the same index. */
  readonly nodeIndex: number;
  readonly leaseOwnerId: string;
  readonly clock: Clock;
  readonly serverCount: number;
  readonly settings: LeaseSettings;
  readonly sharesClock: boolean;
  jobMsOf(owner: string): number;
  executeSideEffect(node: SimulatedLeaseClient, effect: LeaseEffect): void;
  afterStateTransition(node: SimulatedLeaseClient): void;
  /** Called when an injected fault has actually affected the node. */
  onFaultTriggered(kind: LeaseFault["kind"]): void;
}

/** The lease client of one simulated node: its state machine, its clock and its timer. */
export class SimulatedLeaseClient {
  readonly leaseOwnerId: string;
  readonly nodeIndex: number;
  readonly clock: SkewedClock;
  readonly stateMachine: QuorumMachine;
  readonly #options: SimulatedLeaseClientOptions;
  readonly #observed = new ObservedClock();
  #loop: EventLoop | undefined;
  #jobMs = 0;
  #queuedInputs: LeaseInput[] = [];
  #isProcessingInputs = false;
  #activePauseCount = 0;
  #suspendedAtMs: number | undefined;
  #isAlive = true;
  #lastCommandId = 0;
  #cancelTimer: Cancel | undefined;

  constructor(options: SimulatedLeaseClientOptions) {
    this.leaseOwnerId = options.leaseOwnerId;
    this.nodeIndex = options.nodeIndex;
    this.#options = options;
    this.clock = new SkewedClock(options.clock);
    this.stateMachine = new QuorumMachine({
      ...options,
      owner: options.leaseOwnerId,
      servers: options.serverCount,
    });
    this.#observe();
  }

  /** The length of the node's jobs, as its peers know it from its heartbeats. */
  get jobMs(): number {
    const isBusy = this.#isAlive && !this.isProcessPaused && this.#loop?.isBusy === true;
    return isBusy && this.#jobMs > MAX_CLOCK_STEP_MS ? this.#jobMs : 0;
  }

  get isAlive(): boolean {
    return this.#isAlive;
  }

  get isProcessPaused(): boolean {
    return this.#activePauseCount > 0;
  }

  /** True while the host is suspended. The node's clocks must not be read then. */
  get isHostSuspended(): boolean {
    return this.#suspendedAtMs !== undefined;
  }

  /** Rounds the wall clock down to whole milliseconds, like a real one. */
  now(): Now {
    const { monotonicMs, wallMs } = this.clock.now();
    return { monotonicMs, wallMs: Math.floor(wallMs) };
  }

  nextCommandId(): number {
    this.#lastCommandId += 1;
    return this.#lastCommandId;
  }

  enqueueInput(input: LeaseInput): void {
    if (!this.#isAlive) return;
    if (this.isProcessPaused) this.#options.onFaultTriggered(this.isHostSuspended ? "suspend" : "pause");
    if (this.#loop?.isBlocked === true) this.#options.onFaultTriggered("busy");
    this.betweenJobs(() => {
      this.#queuedInputs.push(input);
      this.#processInputs();
    });
  }

  keepBusy(job: Job): Cancel {
    const tick = (): void => this.enqueueInput({ kind: "tick" });
    this.#loop ??= new EventLoop(this.#options.clock, this.clock, tick, tick);
    this.#jobMs = job.jobMs;
    if (this.isProcessPaused) this.#loop.pause();
    else this.rescheduleTimer();
    return this.#loop.keepBusy(job);
  }

  /** Runs code of the node: at once, unless a job is running. */
  betweenJobs(run: () => void): void {
    if (this.#loop?.isBlocked === true) this.#loop.read(run);
    else run();
  }

  /** Pauses the process: it handles no input and fires no timers, but its clocks keep running. */
  pauseProcess(): void {
    this.#activePauseCount += 1;
    this.#loop?.pause();
  }

  resumeProcess(): void {
    this.#activePauseCount -= 1;
    if (!this.isProcessPaused) this.#loop?.resume(() => {});
    this.enqueueInput({ kind: "tick" });
  }

  /**
   * Suspends the host, which also stops its monotonic clock. Does nothing if it is already suspended or its clock
   * drifts.
   */
  suspendHost(): void {
    if (this.isHostSuspended || this.clock.isDrifting) return;
    this.#suspendedAtMs = this.#options.clock.now().monotonicMs;
    this.clock.setRate(1e-9);
    this.pauseProcess();
  }

  /** Wakes the host. Its wall clock jumps to the correct time, as a battery-backed hardware clock would. */
  wakeHostFromSuspend(): void {
    if (this.#suspendedAtMs === undefined) return;
    this.clock.setRate(1);
    this.clock.stepWall(this.#options.clock.now().monotonicMs - this.#suspendedAtMs);
    this.#suspendedAtMs = undefined;
    this.resumeProcess();
  }

  crash(): void {
    this.#isAlive = false;
    this.#loop?.kill();
    this.#queuedInputs = [];
    this.#cancelTimer?.();
  }

  /** Reschedules the node's timer. Call this after changing its clock rate. */
  rescheduleTimer(): void {
    this.#cancelTimer?.();
    const { deadlineMs } = this.stateMachine;
    if (!this.isHostSuspended) this.#loop?.timer.set(deadlineMs);
    if (deadlineMs === undefined || !this.#isAlive || this.#loop !== undefined) return;
    const delayMs = Math.max(CLOCK_RESOLUTION_MS, this.clock.globalDelayUntil(deadlineMs));
    this.#cancelTimer = this.#options.clock.after(delayMs, () => this.enqueueInput({ kind: "tick" }));
  }

  /** Stands in for the ticks of membership, by which a whole node measures its stalls. */
  #observe(): void {
    if (!this.isProcessPaused) this.#observed.advance(this.now().monotonicMs);
    if (this.#isAlive) (this.#loop ?? this.#options.clock).after(TICK_MS, () => this.#observe());
  }

  /** Batches queued commands into one step, as a real node does with the commands of one event-loop turn. */
  #takeNextInput(): LeaseInput | undefined {
    const commands = this.#queuedInputs.findIndex(
      ({ kind }) => !["acquire", "cancel", "releaseAll", "yourTurn"].includes(kind),
    );
    return commands > 1
      ? { kind: "together", inputs: this.#queuedInputs.splice(0, commands) }
      : this.#queuedInputs.shift();
  }

  #processInputs(): void {
    if (this.#isProcessingInputs || this.isProcessPaused) return;
    this.#isProcessingInputs = true;
    if (this.clock.isDrifting) this.#options.onFaultTriggered("drift");
    for (let input = this.#takeNextInput(); input !== undefined; input = this.#takeNextInput()) {
      const { monotonicMs, wallMs } = this.now();
      const stalledMs = this.#observed.stalledMs(monotonicMs);
      for (const effect of this.stateMachine.step(input, { monotonicMs, wallMs, stalledMs }))
        this.#options.executeSideEffect(this, effect);
      this.#options.afterStateTransition(this);
    }
    this.#isProcessingInputs = false;
    this.rescheduleTimer();
  }
}
