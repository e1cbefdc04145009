import type { Cancel } from "../../../src/kernel/clock.ts";
import { makePid, type NodeId, type Pid } from "../../../src/kernel/ids.ts";
import { fraction, type Random } from "../../../src/kernel/random.ts";
import { NodeMachine } from "../../../src/machine/node-machine.ts";
import type { ClusterMessage } from "../../../src/machine/protocol.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { Answer, FailureDetection, NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import { SkewedClock } from "../../../src/testing/skewed-clock.ts";
import type { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import type { Fault, TestPlan } from "../plan.ts";
import type { NetworkEndpoint } from "./network.ts";

type SideEffectOfKind<K extends NodeEffect["kind"]> = Extract<NodeEffect, { kind: K }>;

/** A request to a node's state machine, with its outcome. */
export interface TrackedRequest {
  readonly node: SimNode;
  readonly request: number;
  readonly command: Extract<NodeInput, { request: number }>;
  readonly askedAtMs: number;
  answer: Answer | "cancelled" | undefined;
  /** When the request succeeded, or Infinity. A request that failed or was cancelled may still be executed later. */
  doneAtMs: number;
}

/** The default request timeout, equal to `limits.registerMs`. */
const REQUEST_TIMEOUT_MS = 10_000;

/** Tolerance for rounding: a drifting clock can read slightly early when a timer fires. */
const TIMER_ROUNDING_TOLERANCE_MS = 1e-6;

/** The environment that a simulated node runs in. `SimulatedCluster` implements it. */
export interface SimNodeEnvironment {
  readonly plan: TestPlan;
  readonly random: Random;
  readonly clock: VirtualClock;
  readonly nowMs: number;
  readonly eventCount: number;
  /** The kinds of fault that had an observable effect. */
  readonly faultsThatHadEffect: Set<Fault["kind"]>;
  afterStateTransition(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void;
  afterSideEffectsApplied(node: SimNode, input: NodeInput): void;
  onNodeReady(node: SimNode): void;
  onNodeEnded(node: SimNode): void;
  probeNodeLiveness(from: SimNode, to: NodeId): void;
  probeBroadcastSubscribers(from: SimNode): void;
  runConflictResolver(node: SimNode, effect: Extract<NodeEffect, { kind: "resolve" }>): void;
  transmitMessages(
    from: SimNode,
    to: NodeId | undefined,
    scope: string | undefined,
    messages: readonly ClusterMessage[],
  ): void;
  failInvariant(invariant: string, seen: string): never;
}

/** One incarnation of a node: the production state machine, with simulated timers and I/O around it. */
export class SimNode implements NetworkEndpoint {
  readonly stateMachine: NodeMachine;
  readonly clock: SkewedClock;
  /** Every process that ever ran on this node, with its exit reason if it has exited. */
  readonly processes = new Map<Pid, SideEffectOfKind<"exit">["reason"] | undefined>();
  /** The running processes, by their index in the plan. Each one that exits is replaced by a new one. */
  readonly pids: Pid[] = [];
  /** The process that exited last at each index. */
  readonly lastExitedPids: Pid[] = [];
  readonly requests = new Map<number, TrackedRequest>();
  isConnected = true;
  disconnectCount = 0;
  disconnectCause: Fault["kind"] = "disconnect";
  isAlive = true;
  isReady = false;
  /** True once a graceful shutdown has begun. The node then accepts no new work. */
  isLeaving = false;
  endedAtMs: number | undefined;
  readonly startedAtMs: number;
  /** The bus server that this node is connected to. */
  readonly serverId: string;
  readonly #environment: SimNodeEnvironment;
  readonly #random: Random;
  readonly #eventLoopTurnDurationMs: readonly [number, number];
  #believesItIsConnected = true;
  #connectionEpoch = 1;
  #lastProcessSerial = 0;
  #lastRequestId = 0;
  #lastMonitorId = 0;
  #cancelTick: Cancel | undefined;
  #nextTickAtMs: number | undefined;
  #queuedInputs: NodeInput[] = [];
  #isProcessingInputs = false;
  #isInEventLoopTurn = false;
  #hasWrittenInThisLoopTurn = false;
  #outgoingMessages: { to: NodeId | undefined; scope: string | undefined; messages: ClusterMessage[] }[] = [];
  #cachedCounters:
    | { readonly atEvent: number; readonly counters: Readonly<Record<string, number>> }
    | undefined;
  /** True once the node receives the broadcasts of the cluster. */
  isSubscribed = false;
  /** Inputs that arrived while the node was paused. Undefined if it is not paused. */
  #inputsQueuedWhilePaused: NodeInput[] | undefined;
  #overdueTimers: (() => void)[] = [];

  constructor(
    world: SimNodeEnvironment,
    readonly id: NodeId,
    readonly nodeIndex: number,
    failureDetection: FailureDetection,
  ) {
    this.#environment = world;
    this.#eventLoopTurnDurationMs = world.plan.turnMs;
    this.#random = world.random.fork(`turns:${id}`);
    this.clock = new SkewedClock(world.clock);
    this.startedAtMs = world.nowMs;
    this.serverId = `s${nodeIndex % (world.plan.busServers ?? 1)}`;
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
  get counters(): Readonly<Record<string, number>> {
    const { eventCount } = this.#environment;
    if (this.#cachedCounters?.atEvent !== eventCount)
      this.#cachedCounters = { atEvent: eventCount, counters: this.stateMachine.counters() };
    return this.#cachedCounters.counters;
  }

  feedInput(input: NodeInput): void {
    if (!this.isAlive) return;
    if (this.#inputsQueuedWhilePaused !== undefined) {
      this.#inputsQueuedWhilePaused.push(input);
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
    this.#scheduleTick();
  }

  #stepStateMachine(input: NodeInput): void {
    const effects = this.stateMachine.step(input, this.clock.now());
    this.#environment.afterStateTransition(this, input, effects);
    for (const effect of effects) this.#applySideEffect(effect);
    this.#environment.afterSideEffectsApplied(this, input);
  }

  spawn(): Pid {
    this.#lastProcessSerial += 1;
    const pid = makePid(this.id, this.#lastProcessSerial);
    this.processes.set(pid, undefined);
    this.pids.push(pid);
    this.feedInput({ kind: "spawned", pid });
    return pid;
  }

  isRunning(pid: Pid): boolean {
    return this.isAlive && this.processes.has(pid) && this.processes.get(pid) === undefined;
  }

  /** Terminates a process and spawns a replacement at the same index. */
  exit(pid: Pid, reason: SideEffectOfKind<"exit">["reason"]): void {
    if (!this.isRunning(pid)) return;
    this.processes.set(pid, reason);
    this.feedInput({ kind: "exited", pid, reason });
    this.#replaceProcess(pid);
  }

  submitRequest(make: (request: number) => Extract<NodeInput, { request: number }>): TrackedRequest {
    this.#lastRequestId += 1;
    const command = make(this.#lastRequestId);
    const tracked: TrackedRequest = {
      node: this,
      request: this.#lastRequestId,
      command,
      askedAtMs: this.#environment.nowMs,
      answer: undefined,
      doneAtMs: Number.POSITIVE_INFINITY,
    };
    this.requests.set(tracked.request, tracked);
    this.feedInput(command);
    // Only requests about names get the short timeout. Cutting a shutdown short could grant a name twice.
    const hasShortTimeout = this.#lastRequestId % 3 === 0 && "name" in command;
    const withinMs = (hasShortTimeout ? this.#environment.plan.patienceMs : undefined) ?? REQUEST_TIMEOUT_MS;
    if (tracked.answer === undefined)
      this.#environment.clock.after(withinMs, () => this.#cancelRequest(tracked));
    return tracked;
  }

  monitor(make: (monitor: number) => NodeInput): number {
    this.#lastMonitorId += 1;
    this.feedInput(make(this.#lastMonitorId));
    return this.#lastMonitorId;
  }

  pause(): void {
    this.#inputsQueuedWhilePaused ??= [];
  }

  /** Resumes a paused node. As in production, buffered input is handled before expired timers. */
  resume(): void {
    const pausedInputs = this.#inputsQueuedWhilePaused;
    this.#inputsQueuedWhilePaused = undefined;
    if (pausedInputs !== undefined && pausedInputs.length > 0)
      this.#environment.faultsThatHadEffect.add("pause");
    for (const input of pausedInputs ?? []) if (input.kind !== "tick") this.feedInput(input);
    this.feedInput({ kind: "tick" });
    for (const run of this.#overdueTimers.splice(0)) run();
  }

  /** Disconnects the node from the bus. The node finds out through `noticeDisconnect`, or when it reconnects. */
  dropConnection(by: Fault["kind"]): void {
    if (!this.isConnected) return;
    this.disconnectCause = by;
    this.isConnected = false;
    this.disconnectCount += 1;
  }

  noticeDisconnect(): void {
    if (this.isConnected || !this.#believesItIsConnected || !this.isAlive) return;
    this.#believesItIsConnected = false;
    this.feedInput({ kind: "busDisconnected" });
  }

  reconnect(): void {
    if (this.isConnected || !this.isAlive) return;
    this.noticeDisconnect();
    this.isConnected = true;
    this.#believesItIsConnected = true;
    this.#connectionEpoch += 1;
    this.feedInput({ kind: "busConnected", epoch: this.#connectionEpoch, serverId: this.serverId });
  }

  /** Sends all pending messages and a goodbye, then exits. */
  leaveCluster(): void {
    this.feedInput({ kind: "goodbye" });
    if (!this.isPaused) this.#endEventLoopTurn();
    this.kill();
  }

  /** True if this node's exit would affect anything: it holds a name, has a group member, or has a pending request. */
  get hasNamesGroupsOrRequests(): boolean {
    const names = this.stateMachine.names(DEFAULT_SCOPE);
    const groups = this.stateMachine.groups(DEFAULT_SCOPE);
    return (
      (names?.count(this.id) ?? 0) > 0 ||
      (groups?.list() ?? []).some((group) => groups?.count(group, this.id) !== 0) ||
      [...this.requests.values()].some(({ answer }) => answer === undefined)
    );
  }

  /** Stops the node without any message, like SIGKILL. */
  kill(): void {
    if (!this.isAlive) return;
    this.isAlive = false;
    this.endedAtMs = this.#environment.nowMs;
    this.#cancelTick?.();
    this.#environment.onNodeEnded(this);
  }

  receive(
    from: SimNode,
    stamp: Extract<NodeInput, { kind: "frame" }>["stamp"],
    messages: readonly ClusterMessage[],
  ): void {
    this.feedInput({ kind: "frame", from: from.id, stamp, messages });
  }

  rescheduleTick(): void {
    this.#nextTickAtMs = undefined;
    this.#scheduleTick();
  }

  #cancelRequest(tracked: TrackedRequest): void {
    if (tracked.answer !== undefined || !this.isAlive) return;
    if (this.isPaused) {
      // A paused node's timers fire late, after it has handled its buffered input.
      this.#overdueTimers.push(() => this.#cancelRequest(tracked));
      return;
    }
    tracked.answer = "cancelled";
    this.feedInput({ kind: "abandon", request: tracked.request });
  }

  #applySideEffect(effect: NodeEffect): void {
    switch (effect.kind) {
      case "send":
        // A node ignores its own frames, so a message to itself would be lost.
        if (effect.to === this.id)
          this.#environment.failInvariant("no node sends to itself", effect.message.kind);
        this.#appendToOutbox(effect.to, undefined, effect.message);
        return;
      case "broadcast":
        this.#appendToOutbox(undefined, effect.scope, effect.message);
        return;
      case "probe":
        if (this.#believesItIsConnected) this.#environment.probeNodeLiveness(this, effect.node);
        return;
      case "probeSubscribers":
        if (this.#believesItIsConnected) this.#environment.probeBroadcastSubscribers(this);
        return;
      case "subscribe":
        this.isSubscribed = true;
        return;
      case "wrote":
        this.#hasWrittenInThisLoopTurn = true;
        return;
      case "answer": {
        const tracked = this.requests.get(effect.request);
        if (tracked !== undefined && tracked.answer === undefined) {
          tracked.answer = effect.answer;
          if (effect.answer.kind !== "error") tracked.doneAtMs = this.#environment.nowMs;
        }
        return;
      }
      case "exit":
        if (!this.isRunning(effect.pid)) return;
        this.processes.set(effect.pid, effect.reason);
        this.feedInput({ kind: "exited", pid: effect.pid, reason: effect.reason });
        this.#replaceProcess(effect.pid);
        return;
      case "resolve":
        this.#environment.runConflictResolver(this, effect);
        return;
      case "ready":
        this.isReady = true;
        this.#environment.onNodeReady(this);
        return;
      case "fatal":
        this.#environment.clock.after(0, () => this.leaveCluster());
        return;
      case "notify":
      case "nameEvent":
      case "groupEvent":
      case "nodeEvent":
      case "down":
      case "forgetResolver":
      case "log":
        return;
    }
  }

  #replaceProcess(pid: Pid): void {
    const index = this.pids.indexOf(pid);
    if (index < 0) return;
    this.#lastProcessSerial += 1;
    const next = makePid(this.id, this.#lastProcessSerial);
    this.processes.set(next, undefined);
    this.pids[index] = next;
    this.lastExitedPids[index] = pid;
    this.feedInput({ kind: "spawned", pid: next });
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
    if (this.#isInEventLoopTurn || (this.#outgoingMessages.length === 0 && !this.#hasWrittenInThisLoopTurn))
      return;
    this.#isInEventLoopTurn = true;
    const [min, max] = this.#eventLoopTurnDurationMs;
    if (max === 0) this.#endEventLoopTurn();
    else
      this.#environment.clock.after(min + fraction(this.#random) * (max - min), () => {
        if (this.isAlive && !this.isPaused) this.#endEventLoopTurn();
        else this.#isInEventLoopTurn = false;
      });
  }

  #endEventLoopTurn(): void {
    if (this.#hasWrittenInThisLoopTurn) this.feedInput({ kind: "flush" });
    this.#hasWrittenInThisLoopTurn = false;
    this.#isInEventLoopTurn = false;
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
  #scheduleTick(): void {
    const dueMs = this.stateMachine.deadlineMs;
    if (dueMs === undefined || (this.#nextTickAtMs !== undefined && this.#nextTickAtMs <= dueMs)) return;
    this.#cancelTick?.();
    this.#nextTickAtMs = dueMs;
    this.#cancelTick = this.#environment.clock.after(this.clock.globalDelayUntil(dueMs), this.#onTickTimer);
  }

  readonly #onTickTimer = (): void => {
    this.#nextTickAtMs = undefined;
    const dueMs = this.stateMachine.deadlineMs;
    if (!this.isAlive || dueMs === undefined) return;
    if (this.clock.now().monotonicMs + TIMER_ROUNDING_TOLERANCE_MS < dueMs) {
      this.#scheduleTick();
      return;
    }
    if (this.clock.isDrifting) this.#environment.faultsThatHadEffect.add("drift");
    this.feedInput({ kind: "tick" });
  };
}
