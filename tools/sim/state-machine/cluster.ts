import type { ResolverOutcome } from "../../../src/global/clash/clash-coordinator.ts";
import { makeIncarnation, makeNodeId, type NodeId, type Pid } from "../../../src/kernel/ids.ts";
import { fraction, type Random, SeededRandom } from "../../../src/kernel/random.ts";
import type { Stamp } from "../../../src/kernel/time/hybrid-logical-clock.ts";
import type { ClusterMessage } from "../../../src/machine/protocol.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { FailureDetection, NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import { DEFAULT_TIMES } from "../../../src/monitor/settings.ts";
import type { Clash } from "../../../src/resolve/types.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import type { InvariantChecker } from "../checking/invariant-checker.ts";
import { InvariantViolation } from "../checking/violation.ts";
import { TraceHash } from "../determinism/trace-hash.ts";
import type { TestPlan } from "../plans/plan.ts";
import type { PlannedFault } from "../plans/plan-faults.ts";
import { SimulatedNetwork } from "./network.ts";
import { SimulatedNode, type StateMachineRequestRecord } from "./node.ts";
import { simulateConflictResolver, winnerOf } from "./simulated-resolver.ts";
import { type TraceLineListener, traceMessages, traceStateTransition } from "./trace-lines.ts";

/** A run with more events than this counts as a livelock. Correct runs stay far below it. */
const LIVELOCK_EVENT_LIMIT = 200_000;

/** How long a node waits for an arbiter before it asks the next one. */
export const LOCK_REQUEST_TIMEOUT_MS = 3_000;

/** Inputs and effects that an application cannot observe. */
const INTERNAL_INPUT_KINDS: ReadonlySet<NodeInput["kind"]> = new Set(["tick", "lateTurn", "frame", "flush"]);
const INTERNAL_SIDE_EFFECT_KINDS: ReadonlySet<NodeEffect["kind"]> = new Set([
  "send",
  "broadcast",
  "probe",
  "queryServer",
  "probeSubscribers",
  "listen",
  "wrote",
  "log",
]);

/** One call of a clash resolver, with the winner that it chose. */
export interface ConflictResolverCall {
  readonly resolvingNode: SimulatedNode;
  readonly nameConflict: Clash;
  readonly atMs: number;
  readonly winningPid: Pid | "none" | undefined;
}

/** An injected fault and the time span in which it was active. */
export interface FaultPeriod {
  readonly kind: PlannedFault["kind"];
  readonly fromMs: number;
  untilMs: number;
  /** The indexes of the affected nodes, or undefined for all nodes. */
  readonly affectedNodeIndexes: readonly number[] | undefined;
}

export interface SimulatedClusterOptions {
  readonly invariants: readonly ((world: SimulatedCluster) => InvariantChecker)[];
  /** A clash resolver that overrides the one in the plan. */
  readonly conflictResolver?: ((clash: Clash) => ResolverOutcome) | undefined;
  /** Failure detection settings for all nodes. They override the defaults and the plan. */
  readonly failureDetectionOverrides?: Partial<FailureDetection> | undefined;
  /** Overrides the number of events at which a run counts as a livelock, for runs that are long on purpose. */
  readonly maxEvents?: number | undefined;
  /** Receives a human-readable trace line for each event. */
  readonly tracer?: TraceLineListener | undefined;
}

type InvariantCheckerCallback<K extends keyof InvariantChecker> = NonNullable<InvariantChecker[K]>;

/**
 * One run of a plan on the nodes' state machines. It is synchronous, uses a virtual clock, and takes all randomness
 * from the seed.
 */
export class SimulatedCluster {
  readonly clock = new VirtualClock();
  readonly random: Random;
  readonly network: SimulatedNetwork;
  readonly traceHash = new TraceHash();
  /** Every node incarnation that was started, including dead ones. */
  readonly allNodesEverStarted: SimulatedNode[] = [];
  readonly conflictResolverCalls: ConflictResolverCall[] = [];
  readonly faultPeriods: FaultPeriod[] = [];
  /** Every request, in order. */
  readonly allSubmittedRequests: StateMachineRequestRecord[] = [];
  /** How often each kind of fault was injected. */
  readonly injectionCountByFaultKind = new Map<PlannedFault["kind"], number>();
  /** The kinds of fault that had an observable effect: a lost or late message, unfinished work, or a wrong clock. */
  readonly triggeredFaultKinds = new Set<PlannedFault["kind"]>();
  readonly coveragePoints = new Set<string>();
  eventCount = 0;
  readonly #runningNodes = new Map<number, SimulatedNode>();
  readonly #nodesById = new Map<NodeId, SimulatedNode>();
  readonly #invariants: readonly InvariantChecker[];
  readonly #stateTransitionHooks: readonly InvariantCheckerCallback<"afterStateTransition">[];
  readonly #checksAfterAppVisibleStep: readonly InvariantCheckerCallback<"checkAfterRequestOrEvent">[];
  readonly #checksAfterSideEffects: readonly InvariantCheckerCallback<"afterSideEffectsApplied">[];
  readonly #messageSentHooks: readonly InvariantCheckerCallback<"afterMessageSent">[];
  readonly #clusterOptions: SimulatedClusterOptions;
  readonly #tracer: SimulatedClusterOptions["tracer"];
  readonly #conflictResolverRandomSource: Random;
  #nodeStartCount = 0;

  constructor(
    readonly plan: TestPlan,
    hooks: SimulatedClusterOptions,
  ) {
    this.random = new SeededRandom(plan.seed);
    this.network = new SimulatedNetwork(
      this.clock,
      this.random.fork("network"),
      plan.delayMs,
      this.triggeredFaultKinds,
    );
    this.#conflictResolverRandomSource = this.random.fork("user code");
    this.#clusterOptions = hooks;
    this.#tracer = hooks.tracer;
    this.#invariants = hooks.invariants.map((make) => make(this));
    this.#stateTransitionHooks = collectInvariantHooks(this.#invariants, "afterStateTransition");
    this.#checksAfterAppVisibleStep = collectInvariantHooks(this.#invariants, "checkAfterRequestOrEvent");
    this.#checksAfterSideEffects = collectInvariantHooks(this.#invariants, "afterSideEffectsApplied");
    this.#messageSentHooks = collectInvariantHooks(this.#invariants, "afterMessageSent");
  }

  get nowMs(): number {
    return this.clock.now().monotonicMs;
  }

  /** The nodes that are currently running. */
  get runningNodes(): readonly SimulatedNode[] {
    return [...this.#runningNodes.values()];
  }

  nodeAtIndex(nodeIndex: number): SimulatedNode | undefined {
    return this.#runningNodes.get(nodeIndex);
  }

  nodeById(id: NodeId): SimulatedNode | undefined {
    return this.#nodesById.get(id);
  }

  /** Runs the final checks of all invariants, long after the last fault. */
  checkAtEndOfRun(): void {
    for (const invariant of this.#invariants) invariant.checkAtEndOfRun?.();
  }

  throwInvariantViolation(invariant: string, seen: string): never {
    throw new InvariantViolation(invariant, seen, this.nowMs);
  }

  recordCoverage(name: string): void {
    this.coveragePoints.add(name);
  }

  /** Traces an event that is not a state machine step, such as a fault. */
  traceEvent(nodeIndex: number, kind: string, text: string): void {
    this.#tracer?.({ atMs: this.nowMs, diagramColumnIndex: nodeIndex, kind, text, mentionedNamesAndIds: [] });
  }

  /** Called after a state machine step, before its effects are applied. */
  afterStateTransition(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    this.eventCount += 1;
    if (this.eventCount > (this.#clusterOptions.maxEvents ?? LIVELOCK_EVENT_LIMIT))
      this.throwInvariantViolation("no livelock", `${this.eventCount} events`);
    const { traceHash } = this;
    traceHash.addNumber(Math.round(this.nowMs * 1_000));
    traceHash.addNumber(node.nodeIndex * 64 + effects.length);
    traceHash.addNumber(input.kind.length * 256 + input.kind.charCodeAt(0));
    let isVisible = !INTERNAL_INPUT_KINDS.has(input.kind);
    for (const effect of effects) {
      traceHash.addNumber(effect.kind.length * 256 + effect.kind.charCodeAt(2));
      isVisible ||= !INTERNAL_SIDE_EFFECT_KINDS.has(effect.kind);
    }
    // Trace before checking, so that the trace includes the step that violates an invariant.
    if (this.#tracer !== undefined) traceStateTransition(this, this.#tracer, node, input, effects);
    // Skip the checks for ticks without effects, which are a third of all steps.
    if (input.kind === "tick" && effects.length === 0) return;
    for (const hook of this.#stateTransitionHooks) hook(node, input, effects);
    if (isVisible) for (const hook of this.#checksAfterAppVisibleStep) hook(node, input, effects);
  }

  /** Called after the effects of a step have been applied. */
  afterSideEffectsApplied(node: SimulatedNode, input: NodeInput): void {
    for (const hook of this.#checksAfterSideEffects) hook(node, input);
  }

  transmitMessages(
    from: SimulatedNode,
    to: NodeId | undefined,
    scope: string | undefined,
    messages: readonly ClusterMessage[],
  ): void {
    const stamp = from.stateMachine.stamp(from.clock.now());
    for (const hook of this.#messageSentHooks) hook(from, stamp);
    if (to !== undefined) {
      const receiver = this.#nodesById.get(to);
      if (receiver !== undefined) this.#sendToNode(from, receiver, stamp, messages);
      return;
    }
    for (const other of this.#runningNodes.values()) {
      if (other !== from && (scope !== undefined || other.isSubscribedToBroadcasts))
        this.#sendToNode(from, other, stamp, messages);
    }
  }

  #sendToNode(
    from: SimulatedNode,
    to: SimulatedNode,
    stamp: Stamp,
    messages: readonly ClusterMessage[],
  ): void {
    const tracer = this.#tracer;
    const lost =
      tracer &&
      (() =>
        traceMessages(messages, (text, mentionedNamesAndIds) =>
          tracer({
            atMs: this.nowMs,
            diagramColumnIndex: to.nodeIndex,
            kind: "lost",
            text,
            mentionedNamesAndIds,
            senderNodeIndex: from.nodeIndex,
          }),
        ));
    this.network.send(from, to, () => to.receiveMessages(from, stamp, messages), lost);
  }

  probeNodeLiveness(from: SimulatedNode, to: NodeId): void {
    const node = this.#nodesById.get(to);
    const absent = (): void => from.enqueueInput({ kind: "noResponders", node: to });
    if (node === undefined) this.network.deliverBrokerReply(from, absent);
    else this.network.probeNodeLiveness(from, node, node.nodeIndex, absent);
  }

  queryServerAbout(from: SimulatedNode, about: NodeId): void {
    const node = this.#nodesById.get(about);
    if (node === undefined) return;
    this.network.queryServerAbout(from, node, () =>
      from.enqueueInput({ kind: "absent", node: about, serverId: node.brokerServerId }),
    );
  }

  checkForBroadcastSubscribers(from: SimulatedNode): void {
    if (!this.#canReachAnySubscriber(from))
      this.network.deliverBrokerReply(from, () => from.enqueueInput({ kind: "noSubscribers" }));
    this.network.deliverBrokerReply(from, () => from.enqueueInput({ kind: "noResponders", node: from.id }));
  }

  #canReachAnySubscriber(from: SimulatedNode): boolean {
    return [...this.#runningNodes.values()].some(
      (other) =>
        other !== from &&
        other.isSubscribedToBroadcasts &&
        this.network.isConnectedAccordingToBroker(from, other, other.nodeIndex),
    );
  }

  onNodeReady(node: SimulatedNode): void {
    for (let count = 0; count < this.plan.processes; count += 1) node.spawnProcess();
    node.enqueueInput({ kind: "watching", scope: DEFAULT_SCOPE, names: true, groups: true });
  }

  onNodeExited(node: SimulatedNode): void {
    this.traceEvent(node.nodeIndex, "ended", `${node.id} ends`);
    if (this.#runningNodes.get(node.nodeIndex) === node) this.#runningNodes.delete(node.nodeIndex);
    for (const pid of node.runningPids) {
      if (node.exitReasonByPid.get(pid) === undefined)
        node.exitReasonByPid.set(pid, { kind: "nodeDown", node: node.id, cause: "disconnected" });
    }
  }

  runConflictResolver(resolvingNode: SimulatedNode, effect: Extract<NodeEffect, { kind: "resolve" }>): void {
    const { resolver, resolverMs } = this.plan;
    const roll = fraction(this.#conflictResolverRandomSource);
    // "oldest" stands for a program that has chosen no resolver.
    const decided: ResolverOutcome | undefined =
      this.#clusterOptions.conflictResolver?.(effect.details) ??
      (resolver === "oldest" && effect.hasTakeover
        ? { kind: "default" }
        : simulateConflictResolver(resolver, effect.details, roll));
    this.recordCoverage(`a resolver runs: ${resolver}`);
    const visible =
      resolvingNode.stateMachine.names(effect.details.scope)?.visible(effect.details.name) ?? [];
    const winningPid = winnerOf(decided, visible);
    this.conflictResolverCalls.push({
      resolvingNode,
      nameConflict: effect.details,
      atMs: this.nowMs,
      winningPid,
    });
    if (decided === undefined) return;
    const [least, most] = resolverMs;
    this.clock.after(least + fraction(this.#conflictResolverRandomSource) * (most - least), () =>
      resolvingNode.enqueueInput({
        kind: "resolved",
        scope: effect.details.scope,
        clash: effect.clash,
        outcome: decided,
      }),
    );
  }

  /** True if a fault affected any of these nodes during this time span. */
  hadFaultInTimeRange(fromMs: number, untilMs: number, nodeIndexes?: readonly number[]): boolean {
    return this.faultPeriods.some(
      (each) =>
        each.fromMs <= untilMs &&
        each.untilMs >= fromMs &&
        (each.affectedNodeIndexes === undefined ||
          nodeIndexes === undefined ||
          each.affectedNodeIndexes.some((nodeIndex) => nodeIndexes.includes(nodeIndex))),
    );
  }

  /** Starts a node at this index, killing the one that runs there, if any. */
  startNode(nodeIndex: number, name = `n${nodeIndex}`): SimulatedNode {
    const former = this.#runningNodes.get(nodeIndex);
    former?.kill();
    this.#nodeStartCount += 1;
    const roll = this.random.fork(`incarnation:${nodeIndex}:${this.#nodeStartCount}`);
    const wallMs = this.clock.now().wallMs + this.#nodeStartCount;
    const id = makeNodeId(name, makeIncarnation(wallMs, [roll.u32(), roll.u32()]));
    const times: FailureDetection = {
      ...DEFAULT_TIMES,
      arbiterTimeoutMs: LOCK_REQUEST_TIMEOUT_MS,
      deadAfterMs: this.plan.deadAfterMs ?? DEFAULT_TIMES.deadAfterMs,
      probeEveryMs: this.plan.probeEveryMs,
      ...this.#clusterOptions.failureDetectionOverrides,
    };
    const node = new SimulatedNode(this, id, nodeIndex, times);
    this.#runningNodes.set(nodeIndex, node);
    this.#nodesById.set(id, node);
    this.allNodesEverStarted.push(node);
    node.enqueueInput({
      kind: "start",
      serverId: node.brokerServerId,
      replaces: true,
      hasSubscribers: this.#canReachAnySubscriber(node),
    });
    return node;
  }
}

/** Binds the hooks once, because they are called on every step. */
function collectInvariantHooks<K extends keyof InvariantChecker>(
  invariants: readonly InvariantChecker[],
  kind: K,
): readonly InvariantCheckerCallback<K>[] {
  return invariants.flatMap((invariant) => {
    const hook = invariant[kind];
    return hook === undefined ? [] : [hook.bind(invariant) as InvariantCheckerCallback<K>];
  });
}
