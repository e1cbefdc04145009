import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { createPresence, createPubSub } from "../../../src/features/pubsub/create.ts";
import { BusClosedError } from "../../../src/kernel/errors.ts";
import type { ExitReason } from "../../../src/kernel/exit-reason.ts";
import { type NodeId, nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { NodeEvent } from "../../../src/monitor/types.ts";
import type { HandlerContext, Process } from "../../../src/runtime/types.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { MAX_FAULT_DETECTION_TIME_MS } from "../time-bounds.ts";
import { ConflictResolverChecker } from "./clash-resolvers.ts";
import { ExitReasonChecker } from "./exit-reasons.ts";
import { FilteredWatchChecker } from "./filtered-watches.ts";
import { HandlerConcurrencyChecker } from "./handler-concurrency.ts";
import { MessageDeliveryChecker } from "./message-delivery.ts";
import { checkNewNodeDiscoveredPeer } from "./node-start.ts";
import { PromiseTracker } from "./promise-tracker.ts";
import { isTopicMessage, PubSubChecker } from "./pubsub.ts";
import { checkStoppedNodeRejectsApiCalls, LOW_RESOURCE_LIMITS } from "./rejected-operations.ts";
import { type SimulatedProgram, shouldHandlerThrowOnMessage } from "./simulated-program.ts";
import { nodeIndexOf, nodeNameAt, type SimulationRecord } from "./simulation-record.ts";
import { CallTimeoutChecker, isCallWithTimeoutRequest } from "./timed-calls.ts";
import { RegistryViewFromWatchEvents } from "./watched-state-mirror.ts";

/** The watch queue limit on odd-numbered nodes. A slow reader or a burst of events overflows it. */
const SMALL_WATCH_QUEUE_SIZE = 4;

/** The default timeout of `drain()`. */
const DRAIN_TIMEOUT_MS = 30_000;

/**
 * How long processes take to clean up during a drain. The times differ, so that a node's processes do not finish
 * together.
 */
const PROCESS_DRAIN_CLEANUP_DURATIONS_MS = [20, 600, 300] as const;

/** Starts and stops the simulated application on each node, with its processes, message handlers and watchers. */
export class SimulatedApplications {
  readonly promiseTracker: PromiseTracker;
  readonly deliveryChecker: MessageDeliveryChecker;
  readonly pubSubChecker: PubSubChecker;
  readonly conflictResolverChecker: ConflictResolverChecker;
  readonly callTimeoutChecker: CallTimeoutChecker;
  readonly exitReasons: ExitReasonChecker;
  readonly concurrencyChecker: HandlerConcurrencyChecker;
  readonly #simulationRecord: SimulationRecord;
  readonly #runningPrograms = new Map<NodeInstance, SimulatedProgram>();
  readonly #processesByPid = new Map<Pid, Process>();
  /** Exit times of the processes that exited while their node kept running. */
  readonly #processExitTimesMs = new Map<Pid, number>();
  /** The last process that exited, by node name and process index. */
  readonly #lastExitedPids = new Map<string, Pid>();
  /** The nodes that finished draining before the timeout. */
  readonly #drainPeriods = new Map<NodeInstance, { readonly begunMs: number; readonly endedMs: number }>();
  /** The processes that are still cleaning up during their node's drain. */
  readonly #processesCleaningUp = new Set<Pid>();

  constructor(record: SimulationRecord) {
    this.#simulationRecord = record;
    this.promiseTracker = new PromiseTracker(record);
    this.exitReasons = new ExitReasonChecker(record);
    this.concurrencyChecker = new HandlerConcurrencyChecker(record);
    this.deliveryChecker = new MessageDeliveryChecker(record, (pid) => this.isRunning(pid));
    this.pubSubChecker = new PubSubChecker(record, this.deliveryChecker, (pid) => this.isRunning(pid));
    this.callTimeoutChecker = new CallTimeoutChecker(record, this);
    this.conflictResolverChecker = new ConflictResolverChecker(record, (pid) => this.isRunning(pid));
  }

  /** The program at this node index, if its node is running. */
  programAt(nodeIndex: number): SimulatedProgram | undefined {
    const member = this.#simulationRecord.world.at(nodeNameAt(nodeIndex));
    return member?.state === "running" ? this.#runningPrograms.get(member) : undefined;
  }

  get allPrograms(): readonly SimulatedProgram[] {
    return this.#simulationRecord.world.present.flatMap((member) => this.#runningPrograms.get(member) ?? []);
  }

  isRunning(pid: Pid): boolean {
    const member = this.#simulationRecord.members.get(nodeOfPid(pid));
    return member !== undefined && isAlive(member) && this.#processesByPid.get(pid)?.signal.aborted === false;
  }

  processExitTimeMs(pid: Pid): number | undefined {
    return this.#processExitTimesMs.get(pid);
  }

  /** The last process that exited at this index on this node. */
  lastExitedPidAtIndex({ member }: SimulatedProgram, index: number): Pid | undefined {
    return this.#lastExitedPids.get(`${member.name} ${index}`);
  }

  drainPeriodOf(member: NodeInstance): { readonly begunMs: number; readonly endedMs: number } | undefined {
    return this.#drainPeriods.get(member);
  }

  start(nodeIndex: number): NodeInstance {
    const record = this.#simulationRecord;
    const { plan, world } = record;
    if (this.promiseTracker.hasUnsettledRegistryRequest())
      record.recordCoverage("a node joins while name requests are pending");
    const resolve = this.conflictResolverChecker.createResolver(() => member);
    const member: NodeInstance = world.start(nodeNameAt(nodeIndex), {
      resolve,
      failureDetection: { probeEveryMs: plan.probeEveryMs, arbiterTimeoutMs: 3_000 },
      limits:
        nodeIndex % 2 === 1 ? { ...LOW_RESOURCE_LIMITS, watchQueue: SMALL_WATCH_QUEUE_SIZE } : undefined,
    });
    member.started.then(
      (node) => this.#onNodeJoinedCluster(member, node),
      (error: unknown) => record.fail("every node joins", `${member.name}: ${String(error)}`),
    );
    return member;
  }

  spawn(program: SimulatedProgram, index: number): void {
    const { node, member } = program;
    // Only the third process of a node handles messages concurrently.
    const concurrency = index === 2 ? 2 + (nodeIndexOf(member.name) % 2) : 1;
    const process = node.spawn((message, context) => this.#handleMessage(member, message, context), {
      concurrency,
      onNotice: (notice) => {
        this.#simulationRecord.recordObservation(process.pid, `notice ${notice.kind}`);
        this.#simulationRecord.recordCoverage(`a process is notified: ${notice.kind}`);
        // Odd-numbered processes throw from `onNotice`. During a drain, half throw at once and the others after their
        // cleanup.
        const throws = index % 2 === 1 && nodeIndexOf(member.name) % 2 === 0;
        if (notice.kind === "draining" && !throws) return this.#cleanUpForDrain(program, process, index);
        if (index % 2 === 1) throw new Error("an onNotice that throws");
        return undefined;
      },
    });
    program.processes[index] = process;
    this.concurrencyChecker.addProcess(process.pid, concurrency);
    this.#processesByPid.set(process.pid, process);
    let isAborted = false;
    process.signal.addEventListener("abort", () => {
      isAborted = true;
    });
    void process.exited.then((reason) => {
      if (!isAborted) this.#simulationRecord.fail("an exited process's signal is aborted", process.pid);
      this.#onProcessExited(program, process, reason);
    });
  }

  /** Tracks an additional process, which may exit for any reason. */
  trackExtraProcess({ extraProcesses, member }: SimulatedProgram, process: Process): void {
    extraProcesses.push(process);
    this.#processesByPid.set(process.pid, process);
    void process.exited.then((reason) => {
      this.exitReasons.checkReported(member.name, process.pid, reason);
      if (member.state === "running")
        this.#processExitTimesMs.set(process.pid, this.#simulationRecord.world.nowMs);
    });
  }

  /** Spawns a process that only cleans up during a drain, so that every node has at least two such processes. */
  #spawnCleanupProcess(program: SimulatedProgram): void {
    const cleaner = program.node.spawn(undefined, {
      onNotice: ({ kind }) => (kind === "draining" ? this.#cleanUpForDrain(program, cleaner, 1) : undefined),
    });
    this.trackExtraProcess(program, cleaner);
  }

  /** Simulates cleanup work that a drain must wait for, and checks that the draining node rejects new joins. */
  async #cleanUpForDrain({ node, member }: SimulatedProgram, process: Process, index: number): Promise<void> {
    this.#processesCleaningUp.add(process.pid);
    try {
      node.groups.join("too late", process);
      this.#simulationRecord.fail("a draining node accepts no new work", process.pid);
    } catch (error) {
      if (!(error instanceof BusClosedError)) throw error;
    }
    const forMs =
      PROCESS_DRAIN_CLEANUP_DURATIONS_MS[
        (index + nodeIndexOf(member.name)) % PROCESS_DRAIN_CLEANUP_DURATIONS_MS.length
      ];
    await new Promise<void>((resolve) => member.clock.after(forMs ?? 0, resolve));
    this.#processesCleaningUp.delete(process.pid);
    if (index % 2 === 1) throw new Error("an onNotice that throws in the end");
  }

  /** Exits a process and spawns a replacement at the same index. */
  exit(program: SimulatedProgram, index: number): void {
    const process = program.processes[index];
    if (process === undefined) return;
    const reason = this.exitReasons.pickReason(process.pid);
    this.exitReasons.expectReason(process.pid, reason);
    this.#lastExitedPids.set(`${program.member.name} ${index}`, process.pid);
    process.exit(reason);
    if (program.node.names.namesOf(process.pid).length > 0)
      this.#simulationRecord.fail("an exited process holds no local names", process.pid);
    if (program.node.groups.groupsOf(process.pid).length > 0)
      this.#simulationRecord.fail("an exited process is in no local group", process.pid);
    this.spawn(program, index);
  }

  async stop(member: NodeInstance, drains = false): Promise<void> {
    const record = this.#simulationRecord;
    const begunMs = record.world.nowMs;
    if (this.promiseTracker.hasUnsettledRegistryRequest())
      record.recordCoverage("a node leaves while name requests are pending");
    if (drains) record.recordCoverage("a node drains");
    await record.world.stop(member, drains);
    this.promiseTracker.recordNodeStopped(member);
    const program = this.#runningPrograms.get(member);
    if (program !== undefined) checkStoppedNodeRejectsApiCalls(record, program);
    const endedMs = record.world.nowMs;
    if (drains && endedMs - begunMs < DRAIN_TIMEOUT_MS) {
      this.#drainPeriods.set(member, { begunMs, endedMs });
      for (const pid of this.#processesCleaningUp)
        if (record.members.get(nodeOfPid(pid)) === member)
          record.fail("a draining node waits for its processes", pid);
    }
    record.recordObservation(member.name, "has stopped");
    // A stop this slow means that the handover timed out, which counts as a fault.
    if (record.world.nowMs - begunMs >= 1_000) record.recordFault([member.name], 0);
  }

  #onNodeJoinedCluster(member: NodeInstance, node: ClusterNode): void {
    const record = this.#simulationRecord;
    record.members.set(node.id, member);
    record.recordObservation(member.name, "has joined");
    checkNewNodeDiscoveredPeer(record, member, node);
    const topics = createPubSub(node);
    const presence = createPresence(topics);
    const views = new RegistryViewFromWatchEvents(
      record,
      member,
      { node, presence },
      { exitReasons: this.exitReasons, onNode: (event) => this.#onNodeEvent(member, event) },
    );
    const program: SimulatedProgram = {
      member,
      node,
      topics,
      presence,
      processes: [],
      extraProcesses: [],
      views,
      filteredWatches: new FilteredWatchChecker(record, member),
      secondScope: undefined,
    };
    this.#runningPrograms.set(member, program);
    // Skip nodes that watch single names only. They cover the case of a table that has no unfiltered watcher.
    if (record.plan.watchingOne?.includes(nodeIndexOf(member.name)) !== true)
      program.filteredWatches.startWatching(DEFAULT_SCOPE, node);
    for (let index = 0; index < record.plan.processes; index += 1) this.spawn(program, index);
    this.#spawnCleanupProcess(program);
    if (nodeIndexOf(member.name) % 3 !== 2)
      this.promiseTracker.trackPromise(
        member,
        "open aside",
        node.scope("aside", {
          resolve: this.conflictResolverChecker.createNamespaceResolver(member, "aside"),
        }),
        {
          result: (scope) => {
            program.secondScope = scope;
            if (nodeIndexOf(member.name) % 2 === 0 && member.state === "running")
              program.filteredWatches.startWatching("aside", scope);
            // Every node that opens the scope registers this name. A node that wrongly believes it is alone would get
            // it too.
            const first = program.processes[0];
            if (first !== undefined)
              this.promiseTracker.trackPromise(member, "aside first", scope.names.register("first", first));
          },
        },
      );
    void node.closed.then(({ kind, error }) => {
      if (kind !== "stopped")
        record.fail("no node has a fatal error", `${node.id}: ${kind}, ${error?.message}`);
    });
  }

  #onProcessExited(program: SimulatedProgram, process: Process, reason: ExitReason): void {
    const record = this.#simulationRecord;
    record.recordObservation(process.pid, `ends: ${reason.kind}`);
    if (program.member.state === "running") this.#processExitTimesMs.set(process.pid, record.world.nowMs);
    this.exitReasons.checkReported(program.member.name, process.pid, reason);
    if (this.exitReasons.hasExpectedReason(process.pid)) return;
    if (reason.kind === "shutdown" && program.member.state !== "running") return;
    if (reason.kind !== "nameClash")
      record.fail("only a clash terminates a process", `${process.pid}: ${reason.kind}`);
    else if (!this.conflictResolverChecker.wasInNameConflict(process.pid))
      record.fail("only contenders shown to a resolver are terminated", process.pid);
    record.recordCoverage("a clash loser is terminated");
    const index = program.processes.indexOf(process);
    if (index >= 0 && program.member.state === "running") this.spawn(program, index);
  }

  /** Handles a message, and counts the running handlers for the concurrency checks. */
  async #handleMessage(member: NodeInstance, message: unknown, context: HandlerContext): Promise<unknown> {
    const { pid } = context.self;
    this.concurrencyChecker.recordHandlerStart(pid);
    try {
      return await this.#dispatchMessage(member, message, context);
    } finally {
      this.concurrencyChecker.recordHandlerEnd(pid);
    }
  }

  async #dispatchMessage(member: NodeInstance, message: unknown, context: HandlerContext): Promise<unknown> {
    const { self, from } = context;
    if (isCallWithTimeoutRequest(message)) return this.callTimeoutChecker.handleCall(self.pid, message);
    if (isTopicMessage(message)) {
      this.pubSubChecker.recordDelivery(self.pid, message, context);
      return undefined;
    }
    const numbered = this.deliveryChecker.recordDelivery(self.pid, message, from);
    if (numbered === undefined) return undefined;
    if (member.node !== undefined) this.deliveryChecker.checkCausalOrder(member.node, numbered);
    if (numbered.number % 7 === 3) await new Promise<void>((resolve) => member.clock.after(3, resolve));
    if (shouldHandlerThrowOnMessage(numbered.number)) throw new Error("a handler that throws");
    return numbered.number;
  }

  #onNodeEvent(member: NodeInstance, event: NodeEvent): void {
    if (event.kind !== "down") return;
    const record = this.#simulationRecord;
    this.callTimeoutChecker.recordNodeDown(member, event.node.id);
    const names = this.#runningPrograms.get(member)?.node.names;
    if ((names?.count({ node: event.node.id }) ?? 0) > 0)
      record.fail(
        "a process that is down has no names or groups",
        `names of ${event.node.id} on ${member.name}`,
      );
    const peer = record.members.get(event.node.id);
    if (peer === undefined || !isAlive(peer)) {
      record.recordCoverage(
        `a dead node is declared down: ${"cause" in event.reason ? event.reason.cause : event.reason.kind}`,
      );
      return;
    }
    const { nowMs } = record.world;
    const worst = record.worstFaultSeverity(nowMs - MAX_FAULT_DETECTION_TIME_MS, [member.name, peer.name]);
    if (worst === "fault") record.recordCoverage("a live node is declared down");
    else
      record.fail(
        worst === "survivable"
          ? "a brief server link fault marks no node down"
          : "no healthy node is declared down",
        `${event.node.id} by ${member.name}: ${JSON.stringify(event.reason)}`,
      );
  }

  /** True if the monitored process or node is gone. */
  hasMonitorTargetEnded(target: { readonly pid: Pid } | { readonly node: NodeId }): boolean {
    if ("pid" in target) return !this.isRunning(target.pid);
    const member = this.#simulationRecord.members.get(target.node);
    return member === undefined || !isAlive(member);
  }
}

function isAlive(member: NodeInstance): boolean {
  return member.state === "running" || member.state === "starting";
}
