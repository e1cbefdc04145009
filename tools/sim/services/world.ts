import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { defineService } from "../../../src/features/services/define.ts";
import type { ServiceContext, ServiceInstance } from "../../../src/features/services/types.ts";
import { pause } from "../../../src/kernel/clock.ts";
import { NodeDownError } from "../../../src/kernel/errors.ts";
import { markNotStarted } from "../../../src/runtime/outcome.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { OBJECTS_WORKLOAD } from "../any-plan.ts";
import type { Tracer } from "../machine/trace-lines.ts";
import { DurableObjectSimulation } from "../objects/world.ts";
import {
  INVARIANT_CALLER_CANCELLATION_ABORTS_SERVICE_METHOD,
  INVARIANT_REQUEST_REPORTED_AS_NOT_EXECUTED_NEVER_RUNS,
  INVARIANT_SERVICE_CALLS_EXECUTE_AT_MOST_ONCE,
  INVARIANT_SERVICE_DRAIN_WAITS_ONLY_FOR_RUNNING_CALLS,
  INVARIANT_SERVICE_READ_RETRIES_ARE_LIMITED,
  INVARIANT_SERVICE_RESPECTS_CONCURRENCY_LIMIT,
  INVARIANT_SERVICE_STREAMS_APPLY_BACKPRESSURE,
} from "./invariants.ts";
import {
  type CloseServiceInstanceFault,
  isGracefulFault,
  NODE_COUNT,
  type ServiceRequestOperation,
  type ServiceTestPlan,
} from "./plan.ts";

/** The batch that is being read, the one that was fetched ahead, and the instance's buffer. Each may exceed this by one value. */
const STREAM_BUFFER_LIMITS = { count: 3, bytes: 64 * 1024 } as const;
const ONE_HOUR_MS = 3_600_000;

/** The service that methods call. Every node serves it. */
const DOWNSTREAM_SERVICE = defineService("nested", { calls: { ping: () => true } });

/** One call, read, stream or one-way message, and what has become of it. */
export interface SimulatedRequest {
  readonly id: number;
  readonly operation: ServiceRequestOperation;
  readonly caller: NodeInstance;
  readonly sentAtMs: number;
  readonly runs: ServiceMethodExecution[];
  receivedValues: number;
  /** When the caller got its result or error. */
  endedAtMs?: number;
  error?: unknown;
  outcome?: string | undefined;
}

/** One execution of a method. */
export interface ServiceMethodExecution {
  readonly request: SimulatedRequest;
  readonly instance: SimulatedServiceInstance;
  /** Undefined if the method does not look at it, since a signal is created only on demand. */
  readonly signal: AbortSignal | undefined;
  endedAtMs?: number;
}

export interface SimulatedServiceInstance {
  readonly member: NodeInstance;
  readonly concurrency: number;
  readonly running: Set<ServiceMethodExecution>;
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
  readonly settings: ServiceTestPlan;
  /** True if no fault of the plan may fail a request. */
  readonly isGraceful: boolean;
  /** Indexed by their ids. */
  readonly requests: SimulatedRequest[] = [];
  readonly instances: SimulatedServiceInstance[] = [];
  readonly #openInstances = new Map<
    NodeInstance,
    { instance: SimulatedServiceInstance; handle: ServiceInstance }
  >();

  constructor(plan: ServiceTestPlan, tracer: Tracer | undefined) {
    const faults = plan.faults.filter((fault) => fault.kind !== "close");
    const fixed = { workload: OBJECTS_WORKLOAD, nodes: NODE_COUNT, variant: "available", idleMs: 1 } as const;
    super({ ...plan, ...fixed, faults, operations: [] }, tracer, plan.bytesPerSecond);
    this.settings = plan;
    this.isGraceful = plan.faults.every(isGracefulFault);
  }

  /** The methods that run on nodes whose OS process has not ended. */
  get runningMethods(): readonly ServiceMethodExecution[] {
    return this.instances.flatMap(({ member, running }) => (member.state === "gone" ? [] : [...running]));
  }

  closeServiceInstance({ deadlineMs, forMs, node }: CloseServiceInstanceFault): void {
    const member = this.nodes.at(`n${node}`);
    member?.clock.after(0, async () => {
      const open = this.#openInstances.get(member);
      if (open === undefined || member.state !== "running") return;
      this.#openInstances.delete(member);
      this.recordEvent(member.name, "closes its instance", "fault");
      member.clock.after(Math.min(forMs, this.settings.restAtMs - this.nodes.nowMs), () =>
        this.#startServiceInstance(member),
      );
      open.instance.state = "closing";
      await open.handle.close({ deadlineMs });
      open.instance.state = "closed";
    });
  }

  /** Checks how often the request has begun. Called when it begins, and when it fails. */
  checkRequestExecutionCount({ id, operation: { kind }, outcome, runs }: SimulatedRequest): void {
    const seen = `${kind} ${id} began on [${runs.map(({ instance }) => instance.member.name)}]`;
    if (outcome === "none" && runs.length > 0)
      this.fail(INVARIANT_REQUEST_REPORTED_AS_NOT_EXECUTED_NEVER_RUNS, seen);
    if (kind !== "read" && runs.length > 1) this.fail(INVARIANT_SERVICE_CALLS_EXECUTE_AT_MOST_ONCE, seen);
    if (runs.length > 3) this.fail(INVARIANT_SERVICE_READ_RETRIES_ARE_LIMITED, seen);
    if (runs.length === 3) this.coverage.add("a read begins three times");
  }

  protected override host(member: NodeInstance, node: ClusterNode): void {
    node.serve(DOWNSTREAM_SERVICE);
    this.#startServiceInstance(member);
  }

  #startServiceInstance(member: NodeInstance): void {
    const concurrency = this.settings.concurrency[Number(member.name.slice(1))] ?? 0;
    if (concurrency === 0 || member.state !== "running" || member.node === undefined) return;
    const instance: SimulatedServiceInstance = { member, concurrency, running: new Set(), state: "open" };
    const service = defineServiceUnderTest(
      (context, id) => this.#executeUnaryMethod(this.#recordMethodStart(instance, context, id), context),
      (context, id) => this.#executeStreamingMethod(instance, context, id),
    );
    const handle = member.node.serve(service, { concurrency });
    this.instances.push(instance);
    this.#openInstances.set(member, { instance, handle });
  }

  #recordMethodStart(
    instance: SimulatedServiceInstance,
    context: ServiceContext,
    id: number,
  ): ServiceMethodExecution {
    const { concurrency, member, running } = instance;
    const request = this.requests[id] as SimulatedRequest;
    const { ending, ignoresSignal, kind } = request.operation;
    const signal = ignoresSignal === true && ending !== "waitsForAbort" ? undefined : context.signal;
    const run: ServiceMethodExecution = { request, instance, signal };
    this.recordEvent(member.name, `begins ${kind} ${id}`);
    request.runs.push(run);
    running.add(run);
    this.checkRequestExecutionCount(request);
    if (running.size === concurrency) this.coverage.add("an instance is full");
    if (running.size > concurrency)
      this.fail(INVARIANT_SERVICE_RESPECTS_CONCURRENCY_LIMIT, `${member.name} runs ${running.size}`);
    // A stream that was opened earlier starts its generator only at the first read.
    // A draining node still serves its own unfinished work. The check of the drain's duration limits that.
    const isDrainingForOthers = member.state !== "running" && request.caller !== member;
    if (kind !== "stream" && (instance.state !== "open" || isDrainingForOthers))
      this.fail(
        INVARIANT_SERVICE_DRAIN_WAITS_ONLY_FOR_RUNNING_CALLS,
        `${kind} ${id} began on the closing instance of ${member.name}`,
      );
    signal?.addEventListener("abort", () => {
      this.recordEvent(member.name, `aborts ${kind} ${id}`);
      this.coverage.add("a method is aborted");
      // A node learns that a method has ended some promise callbacks later, at the same virtual time.
      if ((run.endedAtMs ?? Number.POSITIVE_INFINITY) < this.nodes.nowMs)
        this.fail(
          INVARIANT_CALLER_CANCELLATION_ABORTS_SERVICE_METHOD,
          `${kind} ${id} was aborted after it had returned`,
        );
    });
    return run;
  }

  #recordMethodEnd(run: ServiceMethodExecution): void {
    const { instance, request } = run;
    instance.running.delete(run);
    run.endedAtMs = this.nodes.nowMs;
    this.recordEvent(instance.member.name, `ends ${request.operation.kind} ${request.id}`);
    if (instance.state === "closing") this.coverage.add("a method ends on a closing instance");
  }

  async #simulateMethodWork({ instance, request, signal }: ServiceMethodExecution): Promise<void> {
    const { workMs } = request.operation;
    if (workMs > 0) await pause(instance.member.clock, workMs, signal);
  }

  async #performPlannedMethodEnding(
    { instance, request, signal }: ServiceMethodExecution,
    context: ServiceContext,
  ): Promise<void> {
    const { clock, node } = instance.member;
    const { ending } = request.operation;
    if (ending === "waitsForAbort") await pause(clock, ONE_HOUR_MS, signal);
    if (ending === "callsAnotherService") await context.service(DOWNSTREAM_SERVICE).ping();
    // The error of a nested call that may be repeated must not get this method repeated.
    if (ending === "throws" && node !== undefined) throw markNotStarted(new NodeDownError(node.id));
  }

  async #executeUnaryMethod(run: ServiceMethodExecution, context: ServiceContext): Promise<ServiceResponse> {
    const { id, operation } = run.request;
    try {
      await this.#simulateMethodWork(run);
      await this.#performPlannedMethodEnding(run, context);
      return { id, wasAborted: run.signal?.aborted === true, padding: new Uint8Array(operation.bytes) };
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
    const { bytes, values = 0 } = run.request.operation;
    try {
      for (let index = 0; index < values; index += 1) {
        await this.#simulateMethodWork(run);
        if (run.signal?.aborted === true) return;
        const aheadBytes = (index - run.request.receivedValues) * bytes;
        if (aheadBytes > STREAM_BUFFER_LIMITS.count * (STREAM_BUFFER_LIMITS.bytes + bytes))
          this.fail(
            INVARIANT_SERVICE_STREAMS_APPLY_BACKPRESSURE,
            `stream ${id} is ${aheadBytes} bytes ahead`,
          );
        yield { id, index, padding: new Uint8Array(bytes) };
      }
      await this.#performPlannedMethodEnding(run, context);
    } finally {
      this.#recordMethodEnd(run);
    }
  }
}
