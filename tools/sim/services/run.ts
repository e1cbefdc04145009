import { sumOf } from "../../../src/kernel/gauges.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { Tracer } from "../machine/trace-lines.ts";
import type { ClusterFaultInjector } from "../objects/faults.ts";
import { runObjectSimulation } from "../objects/run.ts";
import type { RunResult } from "../run.ts";
import {
  INVARIANT_CALLER_CANCELLATION_ABORTS_SERVICE_METHOD,
  INVARIANT_NO_LEAKS_AFTER_SERVICE_REQUESTS_END,
  INVARIANT_NO_REQUEST_FAILS_DURING_GRACEFUL_RESTART,
  INVARIANT_SAME_KEY_ROUTES_TO_SAME_SERVICE_INSTANCE,
  INVARIANT_SERVICE_DRAIN_WAITS_ONLY_FOR_RUNNING_CALLS,
  INVARIANT_SERVICE_REQUESTS_SETTLE_BY_TIMEOUT,
  INVARIANT_SERVICES_RECOVER_AFTER_FAULTS,
} from "./invariants.ts";
import {
  DEFAULT_REQUEST_TIMEOUT_MS,
  NODE_COUNT,
  type ServiceRequestOperation,
  type ServiceTestPlan,
} from "./plan.ts";
import { startRequest } from "./requests.ts";
import { ServiceSimulation, type SimulatedRequest, type SimulatedServiceInstance } from "./world.ts";

const INVARIANT_CHECK_INTERVAL_MS = 250;
/** A few round trips on the slowest link of a graceful plan. */
const MAX_NODE_TO_NODE_PROPAGATION_MS = 4_000;
/** How long the nodes take to find each other again, and to repair lost changes of groups. */
const FAULT_RECOVERY_PERIOD_MS = 15_000;
/** A stream may wait this long for an instance, and the instance as long again for a reader that is gone. */
const MAX_QUIESCENCE_WAIT_MS = 2.5 * DEFAULT_REQUEST_TIMEOUT_MS;
/** How long a one-way message waits for an instance: the default of `limits.callMs`. */
const ONE_WAY_MESSAGE_TIMEOUT_MS = 5_000;
const RECOVERY_CHECK_ROUTING_KEYS = ["a", "b", "c", "d"];

/**
 * Runs one services plan on real nodes. Only one run at a time per OS process, because it replaces the global timers
 * and clock.
 */
export function runServiceTestPlan(plan: ServiceTestPlan, tracer?: Tracer): Promise<RunResult> {
  return runObjectSimulation(new ServiceSimulation(plan, tracer), (world, faults) =>
    new ServiceSimulationRun(world).execute(faults),
  );
}

class ServiceSimulationRun {
  readonly #world: ServiceSimulation;
  /** When each instance last had a reason not to be closed. */
  readonly #lastBusyTimeMsByInstance = new Map<SimulatedServiceInstance, number>();

  /** How long news may take to reach another node, behind all the data that the plan sends. */
  readonly #maxPropagationDelayMs: number;

  constructor(world: ServiceSimulation) {
    this.#world = world;
    const { bytesPerSecond = Number.POSITIVE_INFINITY, operations } = world.settings;
    const bytes = sumOf(operations, ({ bytes, count, values = 2 }) => bytes * count * values);
    this.#maxPropagationDelayMs = MAX_NODE_TO_NODE_PROPAGATION_MS + (1_000 * bytes) / bytesPerSecond;
  }

  async execute(faults: ClusterFaultInjector): Promise<void> {
    const world = this.#world;
    const { nodes, settings } = world;
    for (let nodeIndex = 0; nodeIndex < NODE_COUNT; nodeIndex += 1) void world.start(nodeIndex);
    for (const operation of settings.operations) this.#scheduleRequests(operation);
    for (const fault of settings.faults)
      nodes.clock.after(fault.atMs, () =>
        fault.kind === "close" ? world.closeServiceInstance(fault) : void faults.inject(fault),
      );
    await this.#runFor(settings.restAtMs);
    faults.endAll();
    await this.#runUntilQuiescent();
    await this.#runFor(world.isGraceful ? MAX_NODE_TO_NODE_PROPAGATION_MS : FAULT_RECOVERY_PERIOD_MS);
    this.#checkOneWayMessages();
    await this.#checkRecovery();
  }

  #scheduleRequests(operation: ServiceRequestOperation): void {
    const { nodes, settings } = this.#world;
    for (let index = 0; index < operation.count; index += 1)
      nodes.clock.after(Math.min(settings.restAtMs, operation.atMs + index * operation.everyMs), () => {
        const caller = nodes.at(`n${operation.node}`);
        // The caller's own timer waits while its node is paused.
        caller?.clock.after(0, () => void startRequest(this.#world, caller, operation));
      });
  }

  async #runFor(ms: number): Promise<void> {
    for (let leftMs = ms; leftMs > 0; leftMs -= INVARIANT_CHECK_INTERVAL_MS) {
      await this.#world.nodes.runFor(Math.min(INVARIANT_CHECK_INTERVAL_MS, leftMs));
      if (!this.#world.isGraceful) continue;
      this.#checkCancelledCallsAreAborted();
      this.#checkIdleInstancesFinishDraining();
    }
  }

  async #runUntilQuiescent(): Promise<void> {
    const { nodes } = this.#world;
    const endsAtMs = nodes.nowMs + MAX_QUIESCENCE_WAIT_MS;
    for (;;) {
      await this.#runFor(INVARIANT_CHECK_INTERVAL_MS);
      const unfinished = this.#findUnfinishedWork();
      if (unfinished === undefined) return;
      if (nodes.nowMs > endsAtMs) throw this.#world.fail(...unfinished);
    }
  }

  /** Describes work that has not ended, with the invariant that is violated if it never does. */
  #findUnfinishedWork(): [invariant: string, seen: string] | undefined {
    const { nodes, requests, runningMethods } = this.#world;
    const pending = requests.find(isRequestPending);
    if (pending !== undefined)
      return [INVARIANT_SERVICE_REQUESTS_SETTLE_BY_TIMEOUT, `${describeRequest(pending)} is still pending`];
    const [run] = runningMethods;
    if (run !== undefined)
      return [
        INVARIANT_CALLER_CANCELLATION_ABORTS_SERVICE_METHOD,
        `${describeRequest(run.request)} still runs`,
      ];
    if (nodes.present.filter(({ state }) => state === "running").length < NODE_COUNT)
      return [INVARIANT_SERVICES_RECOVER_AFTER_FAULTS, "a node is not running"];
    for (const { name, node } of nodes.present) {
      const { inboundBytes, pendingBytes, pendingCalls, services } = node?.stats() ?? {};
      const left = { inboundBytes, pendingBytes, pendingCalls, running: services?.["work"]?.running ?? 0 };
      if (Object.values(left).some((amount) => amount !== 0))
        return [INVARIANT_NO_LEAKS_AFTER_SERVICE_REQUESTS_END, `${name} has ${JSON.stringify(left)}`];
    }
    return undefined;
  }

  #checkCancelledCallsAreAborted(): void {
    const world = this.#world;
    for (const { request, signal } of world.runningMethods) {
      const { endedAtMs = Number.POSITIVE_INFINITY, operation } = request;
      const isLate = world.nodes.nowMs - endedAtMs > this.#maxPropagationDelayMs;
      if (isLate && operation.kind !== "send" && signal?.aborted === false)
        world.fail(
          INVARIANT_CALLER_CANCELLATION_ABORTS_SERVICE_METHOD,
          `${describeRequest(request)} has ended, but its method is not aborted`,
        );
    }
  }

  #checkIdleInstancesFinishDraining(): void {
    const { instances, nodes } = this.#world;
    for (const instance of instances) {
      const { member, state } = instance;
      const isClosing = member.state === "leaving" || (member.state === "running" && state === "closing");
      if (!isClosing || this.#nodeHasUnfinishedRequests(member))
        this.#lastBusyTimeMsByInstance.set(instance, nodes.nowMs);
      else if (
        nodes.nowMs - (this.#lastBusyTimeMsByInstance.get(instance) ?? nodes.nowMs) >
        this.#maxPropagationDelayMs
      )
        this.#world.fail(
          INVARIANT_SERVICE_DRAIN_WAITS_ONLY_FOR_RUNNING_CALLS,
          `${member.name} has no work, but is still closing`,
        );
    }
  }

  /** True if the node runs a method, holds a stream's values for its reader, or has a one-way message to hand over. */
  #nodeHasUnfinishedRequests(member: NodeInstance): boolean {
    const { nodes, requests } = this.#world;
    return requests.some((request) => {
      const { caller, operation, runs, sentAtMs } = request;
      if (operation.kind === "send" && caller === member && runs.length === 0)
        return nodes.nowMs - sentAtMs < ONE_WAY_MESSAGE_TIMEOUT_MS;
      const isOpenStream = operation.kind === "stream" && isRequestPending(request);
      return runs.some(
        (run) => run.instance.member === member && (isOpenStream || run.endedAtMs === undefined),
      );
    });
  }

  /** A one-way message may be dropped after a wait for room, so this applies only if an instance with ample room stays. */
  #checkOneWayMessages(): void {
    const { isGraceful, requests, settings } = this.#world;
    if (!isGraceful || settings.concurrency.some((limit) => limit < requests.length)) return;
    const lost = requests.find(
      ({ operation, runs: [run] }) => operation.kind === "send" && (run === undefined || run.signal?.aborted),
    );
    if (lost !== undefined)
      this.#world.fail(
        INVARIANT_NO_REQUEST_FAILS_DURING_GRACEFUL_RESTART,
        `${describeRequest(lost)} was lost`,
      );
  }

  async #checkRecovery(): Promise<void> {
    const world = this.#world;
    const common = { atMs: 0, node: 0, count: 1, everyMs: 0, workMs: 0, bytes: 0 };
    const operations: ServiceRequestOperation[] = [
      { ...common, kind: "read" },
      { ...common, kind: "stream", values: 2 },
      ...RECOVERY_CHECK_ROUTING_KEYS.map((key) => ({ ...common, kind: "call" as const, key })),
    ];
    const requests = world.nodes.present.flatMap((caller) =>
      operations.flatMap((operation) => startRequest(world, caller, operation) ?? []),
    );
    await this.#runUntilQuiescent();
    const failed = requests.find(({ error }) => error !== undefined);
    if (failed !== undefined)
      throw world.fail(
        INVARIANT_SERVICES_RECOVER_AFTER_FAULTS,
        `${describeRequest(failed)}: ${String(failed.error)}`,
      );
    for (const key of RECOVERY_CHECK_ROUTING_KEYS) {
      const runs = requests.flatMap((request) => (request.operation.key === key ? request.runs : []));
      const names = new Set(runs.map(({ instance }) => instance.member.name));
      if (names.size !== 1)
        world.fail(INVARIANT_SAME_KEY_ROUTES_TO_SAME_SERVICE_INSTANCE, `key ${key} went to [${[...names]}]`);
    }
  }
}

function isRequestPending({ caller, endedAtMs }: SimulatedRequest): boolean {
  return endedAtMs === undefined && caller.state !== "gone";
}

function describeRequest({ caller, id, operation }: SimulatedRequest): string {
  return `${operation.kind} ${id} of ${caller.name}`;
}
