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
  CALLS_BEGIN_AT_MOST_ONCE,
  CONCURRENCY_IS_LIMITED,
  DRAINS_ARE_SHORT,
  OUTCOME_NONE_NEVER_BEGINS,
  READS_BEGIN_AT_MOST_THREE_TIMES,
  SIGNALS_FOLLOW_CALLERS,
  SLOW_READERS_HOLD_STREAMS_BACK,
} from "./invariants.ts";
import {
  type CloseFault,
  isGraceful,
  NODE_COUNT,
  type RequestOperation,
  type ServiceTestPlan,
} from "./plan.ts";

/** The batch that is being read, the one that was fetched ahead, and the instance's buffer. Each may exceed this by one value. */
const STREAM_BUFFERS = { count: 3, bytes: 64 * 1024 } as const;
const ONE_HOUR_MS = 3_600_000;

/** The service that methods call. Every node serves it. */
const NESTED_SERVICE = defineService("nested", { calls: { ping: () => true } });

/** One call, read, stream or one-way message, and what has become of it. */
export interface SimulatedRequest {
  readonly id: number;
  readonly operation: RequestOperation;
  readonly caller: NodeInstance;
  readonly sentAtMs: number;
  readonly runs: MethodRun[];
  receivedValues: number;
  /** When the caller got its result or error. */
  endedAtMs?: number;
  error?: unknown;
  outcome?: string | undefined;
}

/** One execution of a method. */
export interface MethodRun {
  readonly request: SimulatedRequest;
  readonly instance: SimulatedInstance;
  /** Undefined if the method does not look at it, since a signal is created only on demand. */
  readonly signal: AbortSignal | undefined;
  endedAtMs?: number;
}

export interface SimulatedInstance {
  readonly member: NodeInstance;
  readonly concurrency: number;
  readonly running: Set<MethodRun>;
  state: "open" | "closing" | "closed";
}

/** The answer of a call or read, and each value of a stream. */
export interface Answer {
  readonly id: number;
  /** The position in a stream. */
  readonly index?: number;
  readonly wasAborted?: boolean;
  readonly padding: Uint8Array;
}

export function defineWorkService(
  answer: (context: ServiceContext, id: number, padding: Uint8Array) => Promise<Answer>,
  stream: (context: ServiceContext, id: number) => AsyncIterable<Answer>,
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
  readonly instances: SimulatedInstance[] = [];
  readonly #openInstances = new Map<NodeInstance, { instance: SimulatedInstance; handle: ServiceInstance }>();

  constructor(plan: ServiceTestPlan, tracer: Tracer | undefined) {
    const faults = plan.faults.filter((fault) => fault.kind !== "close");
    const fixed = { workload: OBJECTS_WORKLOAD, nodes: NODE_COUNT, variant: "available", idleMs: 1 } as const;
    super({ ...plan, ...fixed, faults, operations: [] }, tracer, plan.bytesPerSecond);
    this.settings = plan;
    this.isGraceful = plan.faults.every(isGraceful);
  }

  /** The methods that run on nodes whose OS process has not ended. */
  get runningMethods(): readonly MethodRun[] {
    return this.instances.flatMap(({ member, running }) => (member.state === "gone" ? [] : [...running]));
  }

  close({ deadlineMs, forMs, node }: CloseFault): void {
    const member = this.nodes.at(`n${node}`);
    member?.clock.after(0, async () => {
      const open = this.#openInstances.get(member);
      if (open === undefined || member.state !== "running") return;
      this.#openInstances.delete(member);
      this.recordEvent(member.name, "closes its instance", "fault");
      member.clock.after(Math.min(forMs, this.settings.restAtMs - this.nodes.nowMs), () =>
        this.#serve(member),
      );
      open.instance.state = "closing";
      await open.handle.close({ deadlineMs });
      open.instance.state = "closed";
    });
  }

  /** Checks how often the request has begun. Called when it begins, and when it fails. */
  checkRuns({ id, operation: { kind }, outcome, runs }: SimulatedRequest): void {
    const seen = `${kind} ${id} began on [${runs.map(({ instance }) => instance.member.name)}]`;
    if (outcome === "none" && runs.length > 0) this.fail(OUTCOME_NONE_NEVER_BEGINS, seen);
    if (kind !== "read" && runs.length > 1) this.fail(CALLS_BEGIN_AT_MOST_ONCE, seen);
    if (runs.length > 3) this.fail(READS_BEGIN_AT_MOST_THREE_TIMES, seen);
    if (runs.length === 3) this.coverage.add("a read begins three times");
  }

  protected override host(member: NodeInstance, node: ClusterNode): void {
    node.serve(NESTED_SERVICE);
    this.#serve(member);
  }

  #serve(member: NodeInstance): void {
    const concurrency = this.settings.concurrency[Number(member.name.slice(1))] ?? 0;
    if (concurrency === 0 || member.state !== "running" || member.node === undefined) return;
    const instance: SimulatedInstance = { member, concurrency, running: new Set(), state: "open" };
    const service = defineWorkService(
      (context, id) => this.#answer(this.#begin(instance, context, id), context),
      (context, id) => this.#stream(instance, context, id),
    );
    const handle = member.node.serve(service, { concurrency });
    this.instances.push(instance);
    this.#openInstances.set(member, { instance, handle });
  }

  #begin(instance: SimulatedInstance, context: ServiceContext, id: number): MethodRun {
    const { concurrency, member, running } = instance;
    const request = this.requests[id] as SimulatedRequest;
    const { ending, ignoresSignal, kind } = request.operation;
    const signal = ignoresSignal === true && ending !== "waitsForAbort" ? undefined : context.signal;
    const run: MethodRun = { request, instance, signal };
    this.recordEvent(member.name, `begins ${kind} ${id}`);
    request.runs.push(run);
    running.add(run);
    this.checkRuns(request);
    if (running.size === concurrency) this.coverage.add("an instance is full");
    if (running.size > concurrency) this.fail(CONCURRENCY_IS_LIMITED, `${member.name} runs ${running.size}`);
    // A stream that was opened earlier starts its generator only at the first read.
    // A draining node still serves its own unfinished work. The check of the drain's duration limits that.
    const isDrainingForOthers = member.state !== "running" && request.caller !== member;
    if (kind !== "stream" && (instance.state !== "open" || isDrainingForOthers))
      this.fail(DRAINS_ARE_SHORT, `${kind} ${id} began on the closing instance of ${member.name}`);
    signal?.addEventListener("abort", () => {
      this.recordEvent(member.name, `aborts ${kind} ${id}`);
      this.coverage.add("a method is aborted");
      // A node learns that a method has ended some promise callbacks later, at the same virtual time.
      if ((run.endedAtMs ?? Number.POSITIVE_INFINITY) < this.nodes.nowMs)
        this.fail(SIGNALS_FOLLOW_CALLERS, `${kind} ${id} was aborted after it had returned`);
    });
    return run;
  }

  #end(run: MethodRun): void {
    const { instance, request } = run;
    instance.running.delete(run);
    run.endedAtMs = this.nodes.nowMs;
    this.recordEvent(instance.member.name, `ends ${request.operation.kind} ${request.id}`);
    if (instance.state === "closing") this.coverage.add("a method ends on a closing instance");
  }

  async #work({ instance, request, signal }: MethodRun): Promise<void> {
    const { workMs } = request.operation;
    if (workMs > 0) await pause(instance.member.clock, workMs, signal);
  }

  async #finish({ instance, request, signal }: MethodRun, context: ServiceContext): Promise<void> {
    const { clock, node } = instance.member;
    const { ending } = request.operation;
    if (ending === "waitsForAbort") await pause(clock, ONE_HOUR_MS, signal);
    if (ending === "callsAnotherService") await context.service(NESTED_SERVICE).ping();
    // The error of a nested call that may be repeated must not get this method repeated.
    if (ending === "throws" && node !== undefined) throw markNotStarted(new NodeDownError(node.id));
  }

  async #answer(run: MethodRun, context: ServiceContext): Promise<Answer> {
    const { id, operation } = run.request;
    try {
      await this.#work(run);
      await this.#finish(run, context);
      return { id, wasAborted: run.signal?.aborted === true, padding: new Uint8Array(operation.bytes) };
    } finally {
      this.#end(run);
    }
  }

  async *#stream(instance: SimulatedInstance, context: ServiceContext, id: number): AsyncIterable<Answer> {
    const run = this.#begin(instance, context, id);
    const { bytes, values = 0 } = run.request.operation;
    try {
      for (let index = 0; index < values; index += 1) {
        await this.#work(run);
        if (run.signal?.aborted === true) return;
        const aheadBytes = (index - run.request.receivedValues) * bytes;
        if (aheadBytes > STREAM_BUFFERS.count * (STREAM_BUFFERS.bytes + bytes))
          this.fail(SLOW_READERS_HOLD_STREAMS_BACK, `stream ${id} is ${aheadBytes} bytes ahead`);
        yield { id, index, padding: new Uint8Array(bytes) };
      }
      await this.#finish(run, context);
    } finally {
      this.#end(run);
    }
  }
}
