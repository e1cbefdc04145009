import { sumOf } from "../../../src/kernel/telemetry/gauges.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { ClusterFaultInjector } from "../durable-objects/faults.ts";
import { runObjectSimulation } from "../durable-objects/run.ts";
import type { SimulationResult } from "../runner/run.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import {
  INVARIANT_CANCELLATION_ABORTS_HANDLER,
  INVARIANT_DRAIN_ENDS_PROMPTLY,
  INVARIANT_NO_LEAKS_AFTER_REQUESTS,
  INVARIANT_REQUESTS_END_BY_TIMEOUT,
  INVARIANT_SERVICES_RECOVER_AFTER_FAULTS,
  INVARIANT_STICKY_ROUTING_BY_KEY,
  INVARIANT_ZERO_DOWNTIME_RESTART,
} from "./invariants.ts";
import {
  DEFAULT_REQUEST_TIMEOUT_MS,
  NODE_COUNT,
  type PlannedServiceRequest,
  type ServiceTestPlan,
} from "./plan.ts";
import { sendSimulatedServiceRequest } from "./requests.ts";
import { ServiceSimulation, type SimulatedRequest, type SimulatedServiceInstance } from "./simulation.ts";

const INVARIANT_CHECK_INTERVAL_MS = 250;
/** A few round trips on the slowest link of a graceful plan. */
const MAX_PROPAGATION_DELAY_MS = 4_000;
/** How long the nodes take to find each other again, and to repair lost changes of groups. */
const FAULT_RECOVERY_PERIOD_MS = 15_000;
/** A stream may wait this long for an instance, and the instance as long again for a reader that is gone. */
const MAX_WAIT_FOR_IDLE_MS = 2.5 * DEFAULT_REQUEST_TIMEOUT_MS;
/** How long a one-way message waits for an instance: the default of `limits.callMs`. */
const ONE_WAY_MESSAGE_TIMEOUT_MS = 5_000;
const TEST_ROUTING_KEYS = ["a", "b", "c", "d"];

/**
 * Runs one services plan on real nodes. Only one run at a time per OS process, because it replaces the global timers
 * and clock.
 */
export function runServiceTestPlan(
  plan: ServiceTestPlan,
  tracer?: TraceLineListener,
): Promise<SimulationResult> {
  return runObjectSimulation(new ServiceSimulation(plan, tracer), (world, faults) =>
    new ServiceSimulationRun(world).execute(faults),
  );
}

class ServiceSimulationRun {
  readonly #simulation: ServiceSimulation;
  /** When each instance last had a reason not to be closed. */
  readonly #lastBusyAtMsByInstance = new Map<SimulatedServiceInstance, number>();

  /** How long news may take to reach another node, behind all the data that the plan sends. */
  readonly #maxPropagationDelayMs: number;

  constructor(world: ServiceSimulation) {
    this.#simulation = world;
    const { bytesPerSecond = Number.POSITIVE_INFINITY, operations } = world.servicePlan;
    const bytes = sumOf(operations, ({ bytes, count, values = 2 }) => bytes * count * values);
    this.#maxPropagationDelayMs = MAX_PROPAGATION_DELAY_MS + (1_000 * bytes) / bytesPerSecond;
  }

  async execute(faults: ClusterFaultInjector): Promise<void> {
    const world = this.#simulation;
    const { cluster, servicePlan } = world;
    for (let nodeIndex = 0; nodeIndex < NODE_COUNT; nodeIndex += 1) void world.startNode(nodeIndex);
    for (const operation of servicePlan.operations) this.#scheduleRequests(operation);
    for (const fault of servicePlan.faults)
      cluster.clock.after(fault.atMs, () =>
        fault.kind === "close" ? world.closeServiceInstance(fault) : void faults.inject(fault),
      );
    await this.#advanceTimeBy(servicePlan.restAtMs);
    faults.endAllFaults();
    await this.#runUntilIdle();
    await this.#advanceTimeBy(
      world.faultsCannotFailRequests ? MAX_PROPAGATION_DELAY_MS : FAULT_RECOVERY_PERIOD_MS,
    );
    this.#checkOneWayMessagesArrived();
    await this.#checkServiceRecovered();
  }

  #scheduleRequests(operation: PlannedServiceRequest): void {
    const { cluster, servicePlan } = this.#simulation;
    for (let index = 0; index < operation.count; index += 1)
      cluster.clock.after(Math.min(servicePlan.restAtMs, operation.atMs + index * operation.everyMs), () => {
        const caller = cluster.at(`n${operation.node}`);
        // The caller's own timer waits while its node is paused.
        caller?.clock.after(0, () => void sendSimulatedServiceRequest(this.#simulation, caller, operation));
      });
  }

  async #advanceTimeBy(ms: number): Promise<void> {
    for (let leftMs = ms; leftMs > 0; leftMs -= INVARIANT_CHECK_INTERVAL_MS) {
      await this.#simulation.cluster.runFor(Math.min(INVARIANT_CHECK_INTERVAL_MS, leftMs));
      if (!this.#simulation.faultsCannotFailRequests) continue;
      this.#checkCancelledCallsAreAborted();
      this.#checkIdleInstancesClose();
    }
  }

  async #runUntilIdle(): Promise<void> {
    const { cluster } = this.#simulation;
    const endsAtMs = cluster.nowMs + MAX_WAIT_FOR_IDLE_MS;
    for (;;) {
      await this.#advanceTimeBy(INVARIANT_CHECK_INTERVAL_MS);
      const unfinished = this.#findUnfinishedWork();
      if (unfinished === undefined) return;
      if (cluster.nowMs > endsAtMs) throw this.#simulation.reportViolation(...unfinished);
    }
  }

  /** Describes work that has not ended, with the invariant that is violated if it never does. */
  #findUnfinishedWork(): [invariant: string, seen: string] | undefined {
    const { cluster, requests, runningMethodExecutions } = this.#simulation;
    const pending = requests.find(isRequestPending);
    if (pending !== undefined)
      return [INVARIANT_REQUESTS_END_BY_TIMEOUT, `${describeRequest(pending)} is still pending`];
    const [run] = runningMethodExecutions;
    if (run !== undefined)
      return [INVARIANT_CANCELLATION_ABORTS_HANDLER, `${describeRequest(run.request)} still runs`];
    if (cluster.present.filter(({ state }) => state === "running").length < NODE_COUNT)
      return [INVARIANT_SERVICES_RECOVER_AFTER_FAULTS, "a node is not running"];
    for (const { name, node } of cluster.present) {
      const { inboundBytes, pendingBytes, pendingCalls, services } = node?.stats() ?? {};
      const left = { inboundBytes, pendingBytes, pendingCalls, running: services?.["work"]?.running ?? 0 };
      if (Object.values(left).some((amount) => amount !== 0))
        return [INVARIANT_NO_LEAKS_AFTER_REQUESTS, `${name} has ${JSON.stringify(left)}`];
    }
    return undefined;
  }

  #checkCancelledCallsAreAborted(): void {
    const world = this.#simulation;
    for (const { request, abortSignal } of world.runningMethodExecutions) {
      const { endedAtMs = Number.POSITIVE_INFINITY, plannedRequest } = request;
      const isLate = world.cluster.nowMs - endedAtMs > this.#maxPropagationDelayMs;
      if (isLate && plannedRequest.kind !== "send" && abortSignal?.aborted === false)
        world.reportViolation(
          INVARIANT_CANCELLATION_ABORTS_HANDLER,
          `${describeRequest(request)} has ended, but its method is not aborted`,
        );
    }
  }

  #checkIdleInstancesClose(): void {
    const { serviceInstances, cluster } = this.#simulation;
    for (const instance of serviceInstances) {
      const { simulatedNode, state } = instance;
      const isClosing =
        simulatedNode.state === "leaving" || (simulatedNode.state === "running" && state === "closing");
      if (!isClosing || this.#nodeHasUnfinishedRequests(simulatedNode))
        this.#lastBusyAtMsByInstance.set(instance, cluster.nowMs);
      else if (
        cluster.nowMs - (this.#lastBusyAtMsByInstance.get(instance) ?? cluster.nowMs) >
        this.#maxPropagationDelayMs
      )
        this.#simulation.reportViolation(
          INVARIANT_DRAIN_ENDS_PROMPTLY,
          `${simulatedNode.name} has no work, but is still closing`,
        );
    }
  }

  /** True if the node runs a method, holds a stream's values for its reader, or has a one-way message to hand over. */
  #nodeHasUnfinishedRequests(member: NodeInstance): boolean {
    const { cluster, requests } = this.#simulation;
    return requests.some((request) => {
      const { callerNode, plannedRequest, methodExecutions, sentAtMs } = request;
      if (plannedRequest.kind === "send" && callerNode === member && methodExecutions.length === 0)
        return cluster.nowMs - sentAtMs < ONE_WAY_MESSAGE_TIMEOUT_MS;
      const isOpenStream = plannedRequest.kind === "stream" && isRequestPending(request);
      return methodExecutions.some(
        (run) =>
          run.serviceInstance.simulatedNode === member && (isOpenStream || run.endedAtMs === undefined),
      );
    });
  }

  /** A one-way message may be dropped after a wait for room, so this applies only if an instance with ample room stays. */
  #checkOneWayMessagesArrived(): void {
    const { faultsCannotFailRequests, requests, servicePlan } = this.#simulation;
    if (!faultsCannotFailRequests || servicePlan.concurrency.some((limit) => limit < requests.length)) return;
    const lost = requests.find(
      ({ plannedRequest, methodExecutions: [run] }) =>
        plannedRequest.kind === "send" && (run === undefined || run.abortSignal?.aborted),
    );
    if (lost !== undefined)
      this.#simulation.reportViolation(INVARIANT_ZERO_DOWNTIME_RESTART, `${describeRequest(lost)} was lost`);
  }

  async #checkServiceRecovered(): Promise<void> {
    const world = this.#simulation;
    const common = { atMs: 0, node: 0, count: 1, everyMs: 0, workMs: 0, bytes: 0 };
    const operations: PlannedServiceRequest[] = [
      { ...common, kind: "read" },
      { ...common, kind: "stream", values: 2 },
      ...TEST_ROUTING_KEYS.map((key) => ({ ...common, kind: "call" as const, key })),
    ];
    const requests = world.cluster.present.flatMap((caller) =>
      operations.flatMap((operation) => sendSimulatedServiceRequest(world, caller, operation) ?? []),
    );
    await this.#runUntilIdle();
    const failed = requests.find(({ error }) => error !== undefined);
    if (failed !== undefined)
      throw world.reportViolation(
        INVARIANT_SERVICES_RECOVER_AFTER_FAULTS,
        `${describeRequest(failed)}: ${String(failed.error)}`,
      );
    for (const key of TEST_ROUTING_KEYS) {
      const runs = requests.flatMap((request) =>
        request.plannedRequest.key === key ? request.methodExecutions : [],
      );
      const names = new Set(runs.map(({ serviceInstance }) => serviceInstance.simulatedNode.name));
      if (names.size !== 1)
        world.reportViolation(INVARIANT_STICKY_ROUTING_BY_KEY, `key ${key} went to [${[...names]}]`);
    }
  }
}

function isRequestPending({ callerNode, endedAtMs }: SimulatedRequest): boolean {
  return endedAtMs === undefined && callerNode.state !== "gone";
}

function describeRequest({ callerNode, id, plannedRequest }: SimulatedRequest): string {
  return `${plannedRequest.kind} ${id} of ${callerNode.name}`;
}
