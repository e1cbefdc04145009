import type { NodeId, Pid } from "../../../src/kernel/ids.ts";
import type { Random } from "../../../src/kernel/random.ts";
import { Value } from "../../../src/kernel/values/value.ts";
import { type ClusterMessage, clusterMessages } from "../../../src/machine/protocol.ts";
import type { Answer, FailureDetection, NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import { keepOldest } from "../../../src/resolve/resolvers.ts";
import type { Clash } from "../../../src/resolve/types.ts";
import type { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import type { InvariantChecker } from "../../../tools/sim/checking/invariant-checker.ts";
import { listUnfinishedWork } from "../../../tools/sim/checking/unfinished-work.ts";
import { InvariantViolation } from "../../../tools/sim/checking/violation.ts";
import { ClusterConvergenceChecker } from "../../../tools/sim/invariants/convergence.ts";
import type { TestPlan } from "../../../tools/sim/plans/plan.ts";
import { type ConflictResolverCall, SimulatedCluster } from "../../../tools/sim/state-machine/cluster.ts";
import type { SimulatedNode } from "../../../tools/sim/state-machine/node.ts";

type Effect<K extends NodeEffect["kind"]> = Extract<NodeEffect, { kind: K }>;

export interface ClusterOptions {
  readonly seed: string;
  /** The minimum and maximum network delay. Each frame gets a random delay, but frames on one link stay in order. */
  readonly delayMs?: readonly [number, number];
  readonly times?: Partial<FailureDetection>;
  /**
   * The minimum and maximum length of an event loop turn. Messages of one turn are sent together. Default: one turn per
   * input.
   */
  readonly turnMs?: readonly [number, number];
  /** Picks the winner of a name conflict. Default: the oldest registration. */
  readonly resolver?: (clash: Clash) => { readonly winner: Pid | "none"; readonly losers: "exit" | "notify" };
  /** The minimum and maximum time that the conflict resolver takes. Default: 0. */
  readonly resolverMs?: readonly [number, number];
}

/** A cluster of node state machines on the simulator's network. The test starts, drives and partitions them. */
export class MachineCluster {
  readonly nodes = new Map<NodeId, MachineNode>();
  /** If true, probes across a partition get no reply, so remote nodes appear hung instead of disconnected. */
  silent = false;
  readonly random: Random;
  readonly #world: TestWorld;
  readonly #bySim = new Map<SimulatedNode, MachineNode>();
  readonly #slowedMs = new Map<string, number>();
  #healing: (() => void) | undefined;
  #started = 0;

  constructor(options: ClusterOptions) {
    const { seed, delayMs = [0.1, 5], turnMs = [0, 0], resolverMs = [0, 0], resolver, times } = options;
    const plan: TestPlan = {
      ...EMPTY,
      seed,
      delayMs: [...delayMs],
      turnMs: [...turnMs],
      resolverMs: [...resolverMs],
    };
    this.#world = new TestWorld(plan, {
      invariants: [() => this.#recorder()],
      conflictResolver: (clash) => {
        const { winner, losers } = resolver?.(clash) ?? { winner: keepOldest(clash).keep, losers: "exit" };
        if (winner === "none") return { kind: "none", notify: true };
        return { kind: "keep", winner, meta: undefined, losers };
      },
      failureDetectionOverrides: times,
      maxEvents: Number.POSITIVE_INFINITY,
    });
    this.random = this.#world.random;
  }

  get clock(): VirtualClock {
    return this.#world.clock;
  }

  get clashes(): readonly Clash[] {
    return this.#world.conflictResolverCalls.map(({ nameConflict }) => nameConflict);
  }

  /** The name conflicts, each with the time of the resolver call and its result. */
  get resolverCalls(): readonly ConflictResolverCall[] {
    return this.#world.conflictResolverCalls;
  }

  get frames(): number {
    return this.#world.frames;
  }

  get bytes(): number {
    return this.#world.bytes;
  }

  /** Starts a node and returns at once; it is ready some virtual time later. */
  start(name: string): MachineNode {
    const node = this.#nodeOf(this.#world.startNode(this.#started, name));
    this.#started += 1;
    this.nodes.set(node.id, node);
    return node;
  }

  startMany(names: readonly string[]): MachineNode[] {
    const nodes = names.map((name) => this.start(name));
    this.runUntil(() => nodes.every((node) => node.ready), 30_000);
    return nodes;
  }

  run(ms: number): void {
    this.clock.advanceBy(ms);
  }

  runUntil(condition: () => boolean, withinMs: number): void {
    const endMs = this.clock.now().monotonicMs + withinMs;
    while (!condition()) {
      if (this.clock.now().monotonicMs > endMs) throw new Error(`not within ${withinMs} ms of virtual time`);
      if (!this.clock.runNext()) throw new Error("nothing left to happen");
    }
  }

  /** Drops frames between the sides, while each side stays connected to its bus. Unlisted nodes form one more side. */
  partition(...sides: readonly (readonly MachineNode[])[]): void {
    this.heal();
    const { network } = this.#world;
    const rest = [...this.nodes.values()].filter((node) => !sides.some((side) => side.includes(node)));
    const nodeIndexes = [...sides, rest].map((side) => side.map(({ sim }) => sim.nodeIndex));
    const { silent } = this;
    network.partitionNodes(nodeIndexes, 1, silent);
    this.#healing = () => network.partitionNodes(nodeIndexes, -1, silent);
  }

  heal(): void {
    this.#healing?.();
    this.#healing = undefined;
  }

  /** Adds a delay to all later frames from one node to another. Frames on that link stay in order. */
  slow(from: MachineNode, to: MachineNode, byMs: number): void {
    const link = `${from.id}>${to.id}`;
    this.#world.network.addLinkLatency(
      from.sim.nodeIndex,
      to.sim.nodeIndex,
      byMs - (this.#slowedMs.get(link) ?? 0),
    );
    this.#slowedMs.set(link, byMs);
  }

  /** Describes the first inconsistency or unfinished operation, if any. Read it once the cluster should have converged. */
  get convergenceProblem(): string | undefined {
    try {
      new ClusterConvergenceChecker(this.#world).checkAtEndOfRun();
    } catch (error) {
      if (error instanceof InvariantViolation) return error.message;
      throw error;
    }
    return this.#world.runningNodes.flatMap(({ id, stateMachine: machine }) =>
      listUnfinishedWork(machine.counters()).map((left) => `${left} on ${id}`),
    )[0];
  }

  #nodeOf(sim: SimulatedNode): MachineNode {
    const known = this.#bySim.get(sim) ?? new MachineNode(sim, () => this.nodes.delete(sim.id));
    this.#bySim.set(sim, known);
    return known;
  }

  #recorder(): InvariantChecker {
    return {
      afterStateTransition: (sim, _input, effects) => {
        const node = this.#nodeOf(sim);
        for (const effect of effects) node.record(effect);
      },
      afterSideEffectsApplied: (sim) => this.#nodeOf(sim).afterStep(),
    };
  }
}

/** A simulation plan without operations or faults, so that only the test drives the nodes. */
const EMPTY = {
  format: 1,
  nodes: 1,
  processes: 1,
  probeEveryMs: 100,
  resolver: "oldest",
  restAtMs: 0,
  operations: [],
  faults: [],
} as const satisfies Partial<TestPlan>;

/** A simulated cluster that encodes and decodes every message, and whose nodes run no workload of their own. */
class TestWorld extends SimulatedCluster {
  frames = 0;
  bytes = 0;

  override transmitMessages(
    from: SimulatedNode,
    to: NodeId | undefined,
    scope: string | undefined,
    messages: readonly ClusterMessage[],
  ): void {
    const body = Buffer.concat(messages.map((message) => clusterMessages.encode(message)));
    const receivers = to === undefined ? this.runningNodes.length - 1 : 1;
    this.frames += receivers;
    this.bytes += receivers * body.length;
    super.transmitMessages(from, to, scope, clusterMessages.decodeAll(body));
  }

  /** Overridden so that a ready node starts no processes or watches. */
  override onNodeReady(): void {}
}

/** One node's state machine, and the effects that it has produced. */
export class MachineNode {
  readonly answers = new Map<number, Answer>();
  readonly exits: Effect<"exit">[] = [];
  readonly notices: Effect<"notify">[] = [];
  readonly nodeEvents: Effect<"nodeEvent">["event"][] = [];
  readonly nameEvents: Effect<"nameEvent">["event"][] = [];
  /** Called after each step of the state machine, for tests to check invariants. */
  afterStep: () => void = () => {};
  readonly #gone: () => void;
  #requests = 0;

  constructor(
    readonly sim: SimulatedNode,
    gone: () => void,
  ) {
    this.#gone = gone;
  }

  get id(): NodeId {
    return this.sim.id;
  }

  get machine(): SimulatedNode["stateMachine"] {
    return this.sim.stateMachine;
  }

  get ready(): boolean {
    return this.sim.isReady;
  }

  get dead(): boolean {
    return !this.sim.isAlive;
  }

  feed(input: NodeInput): void {
    this.sim.enqueueInput(input);
  }

  spawn(): Pid {
    const pid = this.sim.spawnProcess();
    // Hide the process from the simulator, which would replace it when it exits.
    this.sim.runningPids.pop();
    return pid;
  }

  exit(pid: Pid): void {
    this.sim.terminateProcess(pid, { kind: "normal" });
  }

  register(
    name: string,
    pid: Pid,
    options: { readonly takeover?: boolean; readonly meta?: unknown } = {},
  ): number {
    const meta = Value.encode(options.meta, { name: "metadataBytes", bytes: 8_192 }, "meta");
    const { takeover = false } = options;
    return this.request((request) => ({
      kind: "register",
      request,
      scope: "default",
      name,
      pid,
      meta,
      takeover,
      resolver: 0,
    }));
  }

  transfer(name: string, to: Pid): number {
    return this.request((request) => ({ kind: "transfer", request, scope: "default", name, to }));
  }

  unregister(name: string, pid?: Pid): number {
    return this.request((request) => ({ kind: "unregister", request, scope: "default", name, pid }));
  }

  /** Submits a request without a timeout, and returns its id. */
  request(make: (request: number) => NodeInput): number {
    this.#requests += 1;
    this.feed(make(this.#requests));
    return this.#requests;
  }

  holder(name: string): Pid | undefined {
    return this.machine.names("default")?.whereis(name)?.pid;
  }

  /** Leaves the cluster gracefully, after sending all pending messages. */
  leave(): void {
    this.sim.leaveCluster();
    this.#gone();
  }

  /** Simulates SIGKILL: the node stops without sending anything. */
  kill(): void {
    this.sim.kill();
    this.#gone();
  }

  record(effect: NodeEffect): void {
    switch (effect.kind) {
      case "answer":
        this.answers.set(effect.request, effect.answer);
        return;
      case "exit":
        this.exits.push(effect);
        return;
      case "notify":
        this.notices.push(effect);
        return;
      case "nameEvent":
        this.nameEvents.push(effect.event);
        return;
      case "nodeEvent":
        this.nodeEvents.push(effect.event);
        return;
    }
  }
}
