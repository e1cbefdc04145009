import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { defineService } from "../../../src/features/services/define.ts";
import type { ServiceContext, ServiceInstance } from "../../../src/features/services/types.ts";
import { NodeDownError } from "../../../src/kernel/errors/errors.ts";
import { pause } from "../../../src/kernel/time/clock.ts";
import { markNotStarted } from "../../../src/runtime/calls/outcome.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { DurableObjectSimulation } from "../durable-objects/simulation.ts";
import { OBJECTS_WORKLOAD } from "../plans/base-plan.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import {
  INVARIANT_CALLS_RUN_AT_MOST_ONCE,
  INVARIANT_CANCELLATION_ABORTS_HANDLER,
  INVARIANT_CONCURRENCY_LIMIT_HOLDS,
  INVARIANT_DRAIN_ENDS_PROMPTLY,
  INVARIANT_READ_RETRIES_ARE_LIMITED,
  INVARIANT_REJECTED_REQUESTS_NEVER_RUN,
  INVARIANT_STREAMS_APPLY_BACKPRESSURE,
} from "./invariants.ts";
import {
  isGracefulFault,
  NODE_COUNT,
  type PlannedServiceRequest,
  type ServiceShutdownFault,
  type ServiceTestPlan,
} from "./plan.ts";

/** The batch that is being read, the one that was fetched ahead, and the instance's buffer. Each may exceed this by one value. */
const STREAM_BUFFER_COUNT_AND_SIZE = { count: 3, bytes: 64 * 1024 } as const;
const ONE_HOUR_MS = 3_600_000;

/** The service that methods call. Every node serves it. */
const DOWNSTREAM_SERVICE = defineService("nested", { calls: { ping: () => true } });

/** One call, read, stream or one-way message, and what has become of it. */
export interface SimulatedRequest {
  readonly id: number;
  readonly plannedRequest: PlannedServiceRequest;
  readonly callerNode: NodeInstance;
  readonly sentAtMs: number;
  readonly methodExecutions: ServiceMethodExecution[];
  receivedStreamValueCount: number;
  /** When the caller got its result or error. */
  endedAtMs?: number;
  error?: unknown;
  outcomeReportedByError?: string | undefined;
}

/** One execution of a method. */
export interface ServiceMethodExecution {
  readonly request: SimulatedRequest;
  readonly serviceInstance: SimulatedServiceInstance;
  /** Undefined if the method does not look at it, since a signal is created only on demand. */
  readonly abortSignal: AbortSignal | undefined;
  endedAtMs?: number;
}

export interface SimulatedServiceInstance {
  readonly simulatedNode: NodeInstance;
  readonly maxConcurrentCalls: number;
  readonly runningMethodExecutions: Set<ServiceMethodExecution>;
  state: "open" | "closing" | "closed";
}

/** The answer of a call or read, and each value of a stream. */
export interface ServiceResponse {
  readonly id: number;
  /** The position in a stream. */
  readonly index?: number;
  readonly wasAborted?: boolean;
  readonly padding: Uint8Array;
}

export function defineServiceUnderTest(
  answer: (context: ServiceContext, id: number, padding: Uint8Array) => Promise<ServiceResponse>,
  stream: (context: ServiceContext, id: number) => AsyncIterable<ServiceResponse>,
) {
  return defineService("work", { calls: { call: answer }, reads: { read: answer }, streams: { stream } });
}

/** A simulated cluster that serves one service. Its methods do what their request's operation says, and record their runs. */
export class ServiceSimulation extends DurableObjectSimulation {
  readonly servicePlan: ServiceTestPlan;
  /** True if no fault of the plan may fail a request. */
  readonly faultsCannotFailRequests: boolean;
  /** Indexed by their ids. */
  readonly requests: SimulatedRequest[] = [];
  readonly serviceInstances: SimulatedServiceInstance[] = [];
  readonly #openServiceInstanceByNode = new Map<
    NodeInstance,
    { instance: SimulatedServiceInstance; handle: ServiceInstance }
  >();

  constructor(plan: ServiceTestPlan, tracer: TraceLineListener | undefined) {
    const faults = plan.faults.filter((fault) => fault.kind !== "close");
    const fixed = { workload: OBJECTS_WORKLOAD, nodes: NODE_COUNT, variant: "available", idleMs: 1 } as const;
    super({ ...plan, ...fixed, faults, operations: [] }, tracer, plan.bytesPerSecond);
    this.servicePlan = plan;
    this.faultsCannotFailRequests = plan.faults.every(isGracefulFault);
  }

  /** The methods that run on nodes whose OS process has not ended. */
  get runningMethodExecutions(): readonly ServiceMethodExecution[] {
    return this.serviceInstances.flatMap(({ simulatedNode, runningMethodExecutions }) =>
      simulatedNode.state === "gone" ? [] : [...runningMethodExecutions],
    );
  }

  closeServiceInstance({ deadlineMs, forMs, node }: ServiceShutdownFault): void {
    const member = this.cluster.at(`n${node}`);
    member?.clock.after(0, async () => {
      const open = this.#openServiceInstanceByNode.get(member);
      if (open === undefined || member.state !== "running") return;
      this.#openServiceInstanceByNode.delete(member);
      this.recordEvent(member.name, "closes its instance", "fault");
      member.clock.after(Math.min(forMs, this.servicePlan.restAtMs - this.cluster.nowMs), () =>
        this.#startServiceInstance(member),
      );
      open.instance.state = "closing";
      await open.handle.close({ deadlineMs });
      open.instance.state = "closed";
    });
  }

  /** Checks how often the request has begun. Called when it begins, and when it fails. */
  checkHowOftenRequestRan({
    id,
    plannedRequest: { kind },
    outcomeReportedByError,
    methodExecutions,
  }: SimulatedRequest): void {
    const seen = `${kind} ${id} began on [${methodExecutions.map(({ serviceInstance }) => serviceInstance.simulatedNode.name)}]`;
    if (outcomeReportedByError === "none" && methodExecutions.length > 0)
      this.reportViolation(INVARIANT_REJECTED_REQUESTS_NEVER_RUN, seen);
    if (kind !== "read" && methodExecutions.length > 1)
      this.reportViolation(INVARIANT_CALLS_RUN_AT_MOST_ONCE, seen);
    if (methodExecutions.length > 3) this.reportViolation(INVARIANT_READ_RETRIES_ARE_LIMITED, seen);
    if (methodExecutions.length === 3) this.coveragePoints.add("a read begins three times");
  }

  protected override setUpNodeAfterJoining(member: NodeInstance, node: ClusterNode): void {
    node.serve(DOWNSTREAM_SERVICE);
    this.#startServiceInstance(member);
  }

  #startServiceInstance(simulatedNode: NodeInstance): void {
    const maxConcurrentCalls = this.servicePlan.concurrency[Number(simulatedNode.name.slice(1))] ?? 0;
    if (maxConcurrentCalls === 0 || simulatedNode.state !== "running" || simulatedNode.node === undefined)
      return;
    const instance: SimulatedServiceInstance = {
      simulatedNode,
      maxConcurrentCalls,
      runningMethodExecutions: new Set(),
      state: "open",
    };
    const service = defineServiceUnderTest(
      (context, id) => this.#executeUnaryMethod(this.#recordMethodStart(instance, context, id), context),
      (context, id) => this.#executeStreamingMethod(instance, context, id),
    );
    const handle = simulatedNode.node.serve(service, { concurrency: maxConcurrentCalls });
    this.serviceInstances.push(instance);
    this.#openServiceInstanceByNode.set(simulatedNode, { instance, handle });
  }

  #recordMethodStart(
    serviceInstance: SimulatedServiceInstance,
    context: ServiceContext,
    id: number,
  ): ServiceMethodExecution {
    const { maxConcurrentCalls, simulatedNode, runningMethodExecutions } = serviceInstance;
    const request = this.requests[id] as SimulatedRequest;
    const { ending, ignoresSignal, kind } = request.plannedRequest;
    const abortSignal = ignoresSignal === true && ending !== "waitsForAbort" ? undefined : context.signal;
    const run: ServiceMethodExecution = { request, serviceInstance, abortSignal };
    this.recordEvent(simulatedNode.name, `begins ${kind} ${id}`);
    request.methodExecutions.push(run);
    runningMethodExecutions.add(run);
    this.checkHowOftenRequestRan(request);
    if (runningMethodExecutions.size === maxConcurrentCalls) this.coveragePoints.add("an instance is full");
    if (runningMethodExecutions.size > maxConcurrentCalls)
      this.reportViolation(
        INVARIANT_CONCURRENCY_LIMIT_HOLDS,
        `${simulatedNode.name} runs ${runningMethodExecutions.size}`,
      );
    // A stream that was opened earlier starts its generator only at the first read.
    // A draining node still serves its own unfinished work. The check of the drain's duration limits that.
    const isDrainingForOthers = simulatedNode.state !== "running" && request.callerNode !== simulatedNode;
    if (kind !== "stream" && (serviceInstance.state !== "open" || isDrainingForOthers))
      this.reportViolation(
        INVARIANT_DRAIN_ENDS_PROMPTLY,
        `${kind} ${id} began on the closing instance of ${simulatedNode.name}`,
      );
    abortSignal?.addEventListener("abort", () => {
      this.recordEvent(simulatedNode.name, `aborts ${kind} ${id}`);
      this.coveragePoints.add("a method is aborted");
      // A node learns that a method has ended some promise callbacks later, at the same virtual time.
      if ((run.endedAtMs ?? Number.POSITIVE_INFINITY) < this.cluster.nowMs)
        this.reportViolation(
          INVARIANT_CANCELLATION_ABORTS_HANDLER,
          `${kind} ${id} was aborted after it had returned`,
        );
    });
    return run;
  }

  #recordMethodEnd(run: ServiceMethodExecution): void {
    const { serviceInstance, request } = run;
    serviceInstance.runningMethodExecutions.delete(run);
    run.endedAtMs = this.cluster.nowMs;
    this.recordEvent(serviceInstance.simulatedNode.name, `ends ${request.plannedRequest.kind} ${request.id}`);
    if (serviceInstance.state === "closing") this.coveragePoints.add("a method ends on a closing instance");
  }

  async #simulateMethodWork({
    serviceInstance,
    request,
    abortSignal,
  }: ServiceMethodExecution): Promise<void> {
    const { workMs } = request.plannedRequest;
    if (workMs > 0) await pause(serviceInstance.simulatedNode.clock, workMs, abortSignal);
  }

  async #simulatePlannedMethodEnding(
    { serviceInstance, request, abortSignal }: ServiceMethodExecution,
    context: ServiceContext,
  ): Promise<void> {
    const { clock, node } = serviceInstance.simulatedNode;
    const { ending } = request.plannedRequest;
    if (ending === "waitsForAbort") await pause(clock, ONE_HOUR_MS, abortSignal);
    if (ending === "callsAnotherService") await context.service(DOWNSTREAM_SERVICE).ping();
    // The error of a nested call that may be repeated must not get this method repeated.
    if (ending === "throws" && node !== undefined) throw markNotStarted(new NodeDownError(node.id));
  }

  async #executeUnaryMethod(run: ServiceMethodExecution, context: ServiceContext): Promise<ServiceResponse> {
    const { id, plannedRequest } = run.request;
    try {
      await this.#simulateMethodWork(run);
      await this.#simulatePlannedMethodEnding(run, context);
      return {
        id,
        wasAborted: run.abortSignal?.aborted === true,
        padding: new Uint8Array(plannedRequest.bytes),
      };
    } finally {
      this.#recordMethodEnd(run);
    }
  }

  async *#executeStreamingMethod(
    instance: SimulatedServiceInstance,
    context: ServiceContext,
    id: number,
  ): AsyncIterable<ServiceResponse> {
    const run = this.#recordMethodStart(instance, context, id);
    const { bytes, values = 0 } = run.request.plannedRequest;
    try {
      for (let index = 0; index < values; index += 1) {
        await this.#simulateMethodWork(run);
        if (run.abortSignal?.aborted === true) return;
        const aheadBytes = (index - run.request.receivedStreamValueCount) * bytes;
        if (aheadBytes > STREAM_BUFFER_COUNT_AND_SIZE.count * (STREAM_BUFFER_COUNT_AND_SIZE.bytes + bytes))
          this.reportViolation(
            INVARIANT_STREAMS_APPLY_BACKPRESSURE,
            `stream ${id} is ${aheadBytes} bytes ahead`,
          );
        yield { id, index, padding: new Uint8Array(bytes) };
      }
      await this.#simulatePlannedMethodEnding(run, context);
    } finally {
      this.#recordMethodEnd(run);
    }
  }
}
