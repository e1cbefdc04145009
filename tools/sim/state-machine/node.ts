import { makePid, type NodeId, type Pid } from "../../../src/kernel/ids.ts";
import { fraction, type Random } from "../../../src/kernel/random.ts";
import type { Cancel } from "../../../src/kernel/time/clock.ts";
import { NodeMachine } from "../../../src/machine/node-machine.ts";
import type { ClusterMessage } from "../../../src/machine/protocol.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { Answer, FailureDetection, NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import { longestJobMs, settleMs } from "../checking/busy-bounds.ts";
import type { Job } from "../cluster/busy-process-clock.ts";
import { SkewedClock } from "../cluster/skewed-clock.ts";
import type { TestPlan } from "../plans/plan.ts";
import type { PlannedFault } from "../plans/plan-faults.ts";
import { longestLossMs } from "../plans/plan-predicates.ts";
import { EventLoop } from "./event-loop.ts";
import type { NetworkEndpoint } from "./network.ts";

type SideEffectOfKind<K extends NodeEffect["kind"]> = Extract<NodeEffect, { kind: K }>;

/** A request to a node's state machine, with its outcome. */
export interface StateMachineRequestRecord {
  readonly node: SimulatedNode;
  readonly requestId: number;
  readonly stateMachineInput: Extract<NodeInput, { request: number }>;
  readonly sentAtMs: number;
  response: Answer | "cancelled" | undefined;
  /** When the request succeeded, or Infinity. A request that failed or was cancelled may still be executed later. */
  succeededAtMs: number;
}

/** The default request timeout, equal to `limits.registerMs`. */
const REQUEST_TIMEOUT_MS = 10_000;

/** Tolerance for rounding: a drifting clock can read slightly early when a timer fires. */
const TIMER_ROUNDING_TOLERANCE_MS = 1e-6;

/** The environment that a simulated node runs in. `SimulatedCluster` implements it. */
export interface SimulatedNodeEnvironment {
  readonly plan: TestPlan;
  readonly random: Random;
  readonly clock: VirtualClock;
  readonly nowMs: number;
  readonly eventCount: number;
  /** The kinds of fault that had an observable effect. */
  readonly triggeredFaultKinds: Set<PlannedFault["kind"]>;
  afterStateTransition(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void;
  afterSideEffectsApplied(node: SimulatedNode, input: NodeInput): void;
  onNodeReady(node: SimulatedNode): void;
  onNodeExited(node: SimulatedNode): void;
  probeNodeLiveness(from: SimulatedNode, to: NodeId): void;
  queryServerAbout(from: SimulatedNode, about: NodeId): void;
  checkForBroadcastSubscribers(from: SimulatedNode): void;
  runConflictResolver(node: SimulatedNode, effect: Extract<NodeEffect, { kind: "resolve" }>): void;
  transmitMessages(
    from: SimulatedNode,
    to: NodeId | undefined,
    scope: string | undefined,
    messages: readonly ClusterMessage[],
  ): void;
  throwInvariantViolation(invariant: string, seen: string): never;
}

/** One incarnation of a node: the production state machine, with simulated timers and I/O around it. */
export class SimulatedNode implements NetworkEndpoint {
  readonly stateMachine: NodeMachine;
  readonly clock: SkewedClock;
  /** Every process that ever ran on this node, with its exit reason if it has exited. */
  readonly exitReasonByPid = new Map<Pid, SideEffectOfKind<"exit">["reason"] | undefined>();
  /** The running processes, by their index in the plan. Each one that exits is replaced by a new one. */
  readonly runningPids: Pid[] = [];
  /** The process that exited last at each index. */
  readonly lastExitedPidByProcessIndex: Pid[] = [];
  readonly requests = new Map<number, StateMachineRequestRecord>();
  isConnected = true;
  disconnectCount = 0;
  disconnectCause: PlannedFault["kind"] = "disconnect";
  isAlive = true;
  isReady = false;
  /** True once a graceful shutdown has begun. The node then accepts no new work. */
  isShuttingDown = false;
  exitedAtMs: number | undefined;
  readonly startedAtMs: number;
  /** The bus server that this node is connected to. */
  readonly brokerServerId: string;
  readonly #environment: SimulatedNodeEnvironment;
  readonly #random: Random;
  readonly #eventLoopTurnDurationRangeMs: readonly [number, number];
  #loop: EventLoop | undefined;
  #believesItIsConnected = true;
  #connectionEpoch = 1;
  #lastProcessNumber = 0;
  #lastRequestId = 0;
  #lastMonitorId = 0;
  #cancelTickTimer: Cancel | undefined;
  #nextTickAtMs: number | undefined;
  #queuedInputs: NodeInput[] = [];
  #isProcessingInputs = false;
  #isInEventLoopTurn = false;
  #needsFlushAtTurnEnd = false;
  #outgoingMessages: { to: NodeId | undefined; scope: string | undefined; messages: ClusterMessage[] }[] = [];
  #cachedMetricCounters:
    | { readonly atEvent: number; readonly counters: Readonly<Record<string, number>> }
    | undefined;
  /** True once the node receives the broadcasts of the cluster. */
  isSubscribedToBroadcasts = false;
  /** Inputs that arrived while the node was paused. Undefined if it is not paused. */
  #inputsQueuedWhilePaused: NodeInput[] | undefined;
  #timersDueWhilePaused: (() => void)[] = [];

  constructor(
    world: SimulatedNodeEnvironment,
    readonly id: NodeId,
    readonly nodeIndex: number,
    failureDetection: FailureDetection,
  ) {
    this.#environment = world;
    this.#eventLoopTurnDurationRangeMs = world.plan.turnMs;
    this.#random = world.random.fork(`turns:${id}`);
    this.clock = new SkewedClock(world.clock);
    this.startedAtMs = world.nowMs;
    this.brokerServerId = `s${nodeIndex % (world.plan.busServers ?? 1)}`;
    this.stateMachine = new NodeMachine({
      id,
      failureDetection,
      limits: { namesPerNode: 1_000_000, resolverMs: 5_000 },
      logSizes: world.plan.logSizes,
    });
  }

  get isPaused(): boolean {
    return this.#inputsQueuedWhilePaused !== undefined;
  }

  /** The state machine's counters. They are expensive to compute, so they are cached until the next step. */
  get metricCounters(): Readonly<Record<string, number>> {
    const { eventCount } = this.#environment;
    if (this.#cachedMetricCounters?.atEvent !== eventCount)
      this.#cachedMetricCounters = { atEvent: eventCount, counters: this.stateMachine.counters() };
    return this.#cachedMetricCounters.counters;
  }

  enqueueInput(input: NodeInput): void {
    if (!this.isAlive) return;
    if (this.#inputsQueuedWhilePaused !== undefined) {
      this.#inputsQueuedWhilePaused.push(input);
      return;
    }
    if (this.#loop?.isBlocked === true) {
      this.#environment.triggeredFaultKinds.add("busy");
      this.#loop.read(() => this.enqueueInput(input));
      return;
    }
    if (this.#isProcessingInputs) {
      this.#queuedInputs.push(input);
      return;
    }
    this.#isProcessingInputs = true;
    for (let next: NodeInput | undefined = input; next !== undefined; next = this.#queuedInputs.shift())
      this.#stepStateMachine(next);
    this.#isProcessingInputs = false;
    this.#beginEventLoopTurn();
    this.#scheduleTickTimer();
  }

  #stepStateMachine(input: NodeInput): void {
    const effects = this.stateMachine.step(input, this.clock.now()).flatMap(unbatched);
    this.#environment.afterStateTransition(this, input, effects);
    for (const effect of effects) this.#applySideEffect(effect);
    this.#environment.afterSideEffectsApplied(this, input);
  }

  spawnProcess(): Pid {
    this.#lastProcessNumber += 1;
    const pid = makePid(this.id, this.#lastProcessNumber);
    this.exitReasonByPid.set(pid, undefined);
    this.runningPids.push(pid);
    this.enqueueInput({ kind: "spawned", pid });
    return pid;
  }

  isProcessRunning(pid: Pid): boolean {
    return this.isAlive && this.exitReasonByPid.has(pid) && this.exitReasonByPid.get(pid) === undefined;
  }

  /** Terminates a process and spawns a replacement at the same index. */
  terminateProcess(pid: Pid, reason: SideEffectOfKind<"exit">["reason"]): void {
    if (!this.isProcessRunning(pid)) return;
    this.exitReasonByPid.set(pid, reason);
    this.enqueueInput({ kind: "exited", pid, reason });
    this.#respawnProcess(pid);
  }

  submitRequest(
    make: (request: number) => Extract<NodeInput, { request: number }>,
  ): StateMachineRequestRecord {
    this.#lastRequestId += 1;
    const stateMachineInput = make(this.#lastRequestId);
    const tracked: StateMachineRequestRecord = {
      node: this,
      requestId: this.#lastRequestId,
      stateMachineInput,
      sentAtMs: this.#environment.nowMs,
      response: undefined,
      succeededAtMs: Number.POSITIVE_INFINITY,
    };
    this.requests.set(tracked.requestId, tracked);
    this.enqueueInput(stateMachineInput);
    // Only requests about names get the short timeout. Cutting a shutdown short could grant a name twice.
    const hasShortTimeout = this.#lastRequestId % 3 === 0 && "name" in stateMachineInput;
    const { plan } = this.#environment;
    const usualMs =
      plan.isOnlySlow === true
        ? settleMs(longestJobMs(plan.faults), longestLossMs(plan))
        : REQUEST_TIMEOUT_MS;
    const withinMs = (hasShortTimeout ? plan.patienceMs : undefined) ?? usualMs;
    if (tracked.response === undefined)
      this.#environment.clock.after(withinMs, () => this.betweenJobs(() => this.#cancelRequest(tracked)));
    return tracked;
  }

  startMonitor(make: (monitor: number) => NodeInput): number {
    this.#lastMonitorId += 1;
    this.enqueueInput(make(this.#lastMonitorId));
    return this.#lastMonitorId;
  }

  keepBusy(job: Job): Cancel {
    const onLateTurn = (): void => {
      this.enqueueInput({ kind: "lateTurn" });
      this.#transmitOutbox();
    };
    this.#loop ??= new EventLoop(
      this.#environment.clock,
      this.clock,
      () => this.enqueueInput({ kind: "tick" }),
      onLateTurn,
    );
    if (this.isPaused) this.#loop.pause();
    else this.#endEventLoopTurn();
    this.#cancelTickTimer?.();
    this.#scheduleTickTimer();
    return this.#loop.keepBusy(job);
  }

  /** Runs code of the node's program: at once, unless a job is running. */
  betweenJobs(run: () => void): void {
    if (this.#loop?.isBlocked === true) this.#loop.read(run);
    else run();
  }

  pause(): void {
    this.#loop?.pause();
    this.#inputsQueuedWhilePaused ??= [];
  }

  /** Resumes a paused node. As in production, buffered input is handled before expired timers. */
  resume(): void {
    const pausedInputs = this.#inputsQueuedWhilePaused;
    this.#inputsQueuedWhilePaused = undefined;
    if (pausedInputs !== undefined && pausedInputs.length > 0)
      this.#environment.triggeredFaultKinds.add("pause");
    for (const input of pausedInputs ?? []) if (input.kind !== "tick") this.enqueueInput(input);
    if (this.#loop === undefined) this.enqueueInput({ kind: "tick" });
    else this.#loop.resume(() => {});
    for (const run of this.#timersDueWhilePaused.splice(0)) this.betweenJobs(run);
  }

  /** Disconnects the node from the bus. The node finds out through `detectDisconnect`, or when it reconnects. */
  dropConnection(by: PlannedFault["kind"]): void {
    if (!this.isConnected) return;
    this.disconnectCause = by;
    this.isConnected = false;
    this.disconnectCount += 1;
  }

  detectDisconnect(): void {
    if (this.isConnected || !this.#believesItIsConnected || !this.isAlive) return;
    this.#believesItIsConnected = false;
    this.enqueueInput({ kind: "busDisconnected" });
  }

  reconnect(): void {
    if (this.isConnected || !this.isAlive) return;
    this.detectDisconnect();
    this.isConnected = true;
    this.#believesItIsConnected = true;
    this.#connectionEpoch += 1;
    this.enqueueInput({ kind: "busConnected", epoch: this.#connectionEpoch, serverId: this.brokerServerId });
  }

  /** Sends all pending messages and a goodbye, then exits. */
  leaveCluster(): void {
    this.enqueueInput({ kind: "goodbye" });
    if (!this.isPaused) this.#endEventLoopTurn();
    this.kill();
  }

  /** True if this node's exit would affect anything: it holds a name, has a group member, or has a pending request. */
  get hasRegistrationsOrRequests(): boolean {
    const names = this.stateMachine.names(DEFAULT_SCOPE);
    const groups = this.stateMachine.groups(DEFAULT_SCOPE);
    return (
      (names?.count(this.id) ?? 0) > 0 ||
      (groups?.list() ?? []).some((group) => groups?.count(group, this.id) !== 0) ||
      [...this.requests.values()].some(({ response }) => response === undefined)
    );
  }

  /** Stops the node without any message, like SIGKILL. */
  kill(): void {
    if (!this.isAlive) return;
    this.isAlive = false;
    this.exitedAtMs = this.#environment.nowMs;
    this.#cancelTickTimer?.();
    this.#loop?.kill();
    this.#environment.onNodeExited(this);
  }

  receiveMessages(
    from: SimulatedNode,
    stamp: Extract<NodeInput, { kind: "frame" }>["stamp"],
    messages: readonly ClusterMessage[],
  ): void {
    this.enqueueInput({ kind: "frame", from: from.id, stamp, messages });
  }

  rescheduleTickTimer(): void {
    this.#nextTickAtMs = undefined;
    this.#scheduleTickTimer();
  }

  #cancelRequest(tracked: StateMachineRequestRecord): void {
    if (tracked.response !== undefined || !this.isAlive) return;
    if (this.isPaused) {
      // A paused node's timers fire late, after it has handled its buffered input.
      this.#timersDueWhilePaused.push(() => this.#cancelRequest(tracked));
      return;
    }
    tracked.response = "cancelled";
    this.enqueueInput({ kind: "abandon", request: tracked.requestId });
  }

  #applySideEffect(effect: NodeEffect): void {
    switch (effect.kind) {
      case "send":
        // A node ignores its own frames, so a message to itself would be lost.
        if (effect.to === this.id)
          this.#environment.throwInvariantViolation("no node sends to itself", effect.message.kind);
        this.#appendToOutbox(effect.to, undefined, effect.message);
        return;
      case "broadcast":
        this.#appendToOutbox(undefined, effect.scope, effect.message);
        return;
      case "probe":
        if (this.#believesItIsConnected) this.#environment.probeNodeLiveness(this, effect.node);
        return;
      case "queryServer":
        if (this.#believesItIsConnected) this.#environment.queryServerAbout(this, effect.node);
        return;
      case "probeSubscribers":
        if (this.#believesItIsConnected) this.#environment.checkForBroadcastSubscribers(this);
        return;
      case "subscribe":
        this.isSubscribedToBroadcasts = true;
        return;
      case "wrote":
        this.#needsFlushAtTurnEnd = true;
        return;
      case "answer": {
        const tracked = this.requests.get(effect.request);
        if (tracked !== undefined && tracked.response === undefined) {
          tracked.response = effect.answer;
          if (effect.answer.kind !== "error") tracked.succeededAtMs = this.#environment.nowMs;
        }
        return;
      }
      case "exit":
        if (!this.isProcessRunning(effect.pid)) return;
        this.exitReasonByPid.set(effect.pid, effect.reason);
        this.enqueueInput({ kind: "exited", pid: effect.pid, reason: effect.reason });
        this.#respawnProcess(effect.pid);
        return;
      case "resolve":
        this.#environment.runConflictResolver(this, effect);
        return;
      case "ready":
        this.isReady = true;
        this.#environment.onNodeReady(this);
        return;
      case "fatal":
        this.#environment.clock.after(0, () => this.betweenJobs(() => this.leaveCluster()));
        return;
      case "notify":
      case "nameEvent":
      case "nameEvents":
      case "groupEvent":
      case "nodeEvent":
      case "down":
      case "missedNode":
      case "forgetResolver":
      case "resolverTimedOut":
      case "log":
        return;
    }
  }

  #respawnProcess(pid: Pid): void {
    const index = this.runningPids.indexOf(pid);
    if (index < 0) return;
    this.#lastProcessNumber += 1;
    const next = makePid(this.id, this.#lastProcessNumber);
    this.exitReasonByPid.set(next, undefined);
    this.runningPids[index] = next;
    this.lastExitedPidByProcessIndex[index] = pid;
    this.enqueueInput({ kind: "spawned", pid: next });
  }

  /**
   * Queues a message. It joins the last frame only if that has the same destination, which preserves the order of
   * messages.
   */
  #appendToOutbox(to: NodeId | undefined, scope: string | undefined, message: ClusterMessage): void {
    // As in production, drop messages while the node knows that it is disconnected. Log replication repairs the gap.
    if (!this.#believesItIsConnected) return;
    const last = this.#outgoingMessages.at(-1);
    if (last !== undefined && last.to === to && last.scope === scope) last.messages.push(message);
    else this.#outgoingMessages.push({ to, scope, messages: [message] });
  }

  #beginEventLoopTurn(): void {
    if (this.#isInEventLoopTurn || (this.#outgoingMessages.length === 0 && !this.#needsFlushAtTurnEnd))
      return;
    this.#isInEventLoopTurn = true;
    const [min, max] = this.#eventLoopTurnDurationRangeMs;
    if (this.#loop !== undefined) this.#loop.endOfTurn(() => this.#endEventLoopTurn());
    else if (max === 0) this.#endEventLoopTurn();
    else
      this.#environment.clock.after(min + fraction(this.#random) * (max - min), () => {
        if (this.isAlive && !this.isPaused && this.#loop === undefined) this.#endEventLoopTurn();
        else this.#isInEventLoopTurn = false;
      });
  }

  #endEventLoopTurn(): void {
    if (this.#needsFlushAtTurnEnd) this.enqueueInput({ kind: "flush" });
    this.#needsFlushAtTurnEnd = false;
    this.#isInEventLoopTurn = false;
    this.#transmitOutbox();
  }

  #transmitOutbox(): void {
    const frames = this.#outgoingMessages;
    if (frames.length === 0) return;
    this.#outgoingMessages = [];
    const { frameMessages = Number.POSITIVE_INFINITY } = this.#environment.plan;
    for (const { to, scope, messages } of frames) {
      for (let first = 0; first < messages.length; first += frameMessages)
        this.#environment.transmitMessages(this, to, scope, messages.slice(first, first + frameMessages));
    }
  }

  /** As in production, keep a timer that is too early: an extra wake-up is cheaper than resetting it after each step. */
  #scheduleTickTimer(): void {
    const dueMs = this.stateMachine.deadlineMs;
    if (this.#loop !== undefined) {
      this.#loop.timer.set(dueMs);
      return;
    }
    if (dueMs === undefined || (this.#nextTickAtMs !== undefined && this.#nextTickAtMs <= dueMs)) return;
    this.#cancelTickTimer?.();
    this.#nextTickAtMs = dueMs;
    this.#cancelTickTimer = this.#environment.clock.after(
      this.clock.globalDelayUntil(dueMs),
      this.#onTickTimer,
    );
  }

  readonly #onTickTimer = (): void => {
    this.#nextTickAtMs = undefined;
    const dueMs = this.stateMachine.deadlineMs;
    if (!this.isAlive || dueMs === undefined) return;
    if (this.clock.now().monotonicMs + TIMER_ROUNDING_TOLERANCE_MS < dueMs) {
      this.#scheduleTickTimer();
      return;
    }
    if (this.clock.isDrifting) this.#environment.triggeredFaultKinds.add("drift");
    this.enqueueInput({ kind: "tick" });
  };
}

/** The invariants check one event at a time. */
function unbatched(effect: NodeEffect): NodeEffect | NodeEffect[] {
  if (effect.kind !== "nameEvents") return effect;
  return Array.from({ length: effect.changes.count() }, (_, index) => effect.changes.at(index));
}
