import assert from "node:assert/strict";
import { test } from "vitest";
import {
  type ClusterNode,
  defineService,
  RollcallError,
  type ServiceCallOptions,
  type ServiceContext,
  type ServiceInstance,
} from "../../../src/index.ts";
import { type Operations, runSequences, Sequence } from "./sequence.ts";

// The model takes the choice of instances from the real run, and predicts how and when each call ends.

type Service = "outer" | "inner";
type Handle = Record<"read" | "write", (id: number) => Promise<unknown>>;

interface Instance {
  readonly node: ClusterNode;
  readonly service: Service;
  readonly concurrency: number;
  readonly handle: ServiceInstance;
  running: number;
  /** The earliest deadline of any `close`. */
  closesAtMs: number;
}

interface Run {
  readonly call: Call;
  readonly instance: Instance;
  readonly beganAtMs: number;
  returnedAtMs: number;
  /** True if its signal had aborted when it returned. */
  hasReturnedLate?: boolean;
  abortedAtMs: number;
}

interface Call {
  readonly id: number;
  readonly node: ClusterNode;
  readonly service: Service;
  readonly method: keyof Handle;
  readonly options: ServiceCallOptions;
  /** The run that made this call through its context. */
  readonly parent: Run | undefined;
  readonly madeAtMs: number;
  readonly deadlineMs: number;
  readonly runs: Run[];
  abortedAtMs: number;
  endedAtMs: number;
  result?: string;
}

const NEVER = Number.POSITIVE_INFINITY;
const DEFAULT_TIMEOUT_MS = 700;
const MAX_RUNS = { write: 1, read: 3 };
/** Messages take no time here, but timers and the timeouts in frames are rounded to whole milliseconds. */
const ROUNDING_MS = 3;

function isSameTime(leftMs: number, rightMs: number): boolean {
  return leftMs === rightMs || Math.abs(leftMs - rightMs) <= ROUNDING_MS;
}

/** Returns when each possible result of a call is due. The earliest one happens. */
function dueTimesOf({ abortedAtMs, deadlineMs, method, parent, runs }: Call): Record<string, number> {
  const answered = runs.filter((run) => !run.hasReturnedLate);
  const isLastRun = runs.length === MAX_RUNS[method];
  return {
    answer: Math.min(...answered.map((run) => run.returnedAtMs)),
    TIMEOUT: deadlineMs,
    abort: Math.min(abortedAtMs, parent?.abortedAtMs ?? NEVER),
    NO_SUCH_PROCESS: isLastRun ? Math.max(...runs.map((run) => run.instance.closesAtMs)) : NEVER,
  };
}

/** Calls of one node with the same key wait in one queue, oldest first. */
function overtakes(call: Call, older: Call): boolean {
  if (call.options.key === undefined || call.options.key !== older.options.key) return false;
  if (call.node !== older.node || call.service !== older.service || call.madeAtMs <= older.madeAtMs)
    return false;
  return (call.runs[0]?.beganAtMs ?? NEVER) + ROUNDING_MS < (older.runs[0]?.beganAtMs ?? older.endedAtMs);
}

class DeadlineModel {
  readonly #sequence: Sequence;
  readonly #instances: Instance[] = [];
  readonly #calls: Call[] = [];
  readonly operations: Operations = [
    [14, () => this.#callFromNode()],
    [3, () => this.#serve()],
    [2, () => this.#close()],
    [1, () => this.#abort()],
  ];

  constructor(sequence: Sequence) {
    this.#sequence = sequence;
  }

  get #nowMs(): number {
    return this.#sequence.sim.nowMs;
  }

  /** Returns the calls that wait although an instance has room. A key may belong to any of the instances. */
  needlesslyWaiting(): Call[] {
    return this.#calls.filter(({ options, result, runs, service }) => {
      if (result !== undefined || runs.some((run) => run.instance.closesAtMs >= this.#nowMs)) return false;
      const open = this.#instances.filter((each) => each.service === service && each.closesAtMs === NEVER);
      const free = open.filter(({ concurrency, running }) => running < concurrency);
      return free.length > 0 && (options.key === undefined || free.length === open.length);
    });
  }

  /** An open call counts as one request at most, however often it changes queues. So does an instance that closes. */
  verifyRequests(node: ClusterNode): void {
    const open = this.#calls.filter((call) => call.node === node && call.result === undefined);
    const closing = this.#instances.filter(
      (each) => each.node === node && each.closesAtMs < NEVER && each.closesAtMs >= this.#nowMs,
    );
    assert(node.stats().pendingRequests <= open.length + closing.length, `${node.name} has leaked a request`);
  }

  verify(): void {
    for (const call of this.#calls) {
      const { endedAtMs, id, method, result = "nothing", runs } = call;
      const due = dueTimesOf(call);
      if (result === "LIMIT_EXCEEDED" && this.#mayBeShed(call)) due[result] = endedAtMs;
      assert(
        isSameTime(endedAtMs, due[result] ?? NEVER) && isSameTime(endedAtMs, Math.min(...Object.values(due))),
        `Call ${id} ended with ${result} at ${endedAtMs}. Due: ${JSON.stringify(due)}`,
      );
      assert(runs.length <= MAX_RUNS[method], `Call ${id} ran ${runs.length} times`);
      assert(!this.#calls.some((other) => overtakes(call, other)), `Call ${id} overtook an older call`);
      for (const { abortedAtMs, beganAtMs, instance, returnedAtMs } of runs) {
        assert(beganAtMs <= endedAtMs + ROUNDING_MS, `Call ${id} began after its end`);
        const dueAtMs = Math.min(endedAtMs, instance.closesAtMs, returnedAtMs);
        assert(
          isSameTime(Math.min(abortedAtMs, returnedAtMs), dueAtMs),
          `A signal of call ${id} aborted at ${abortedAtMs} instead of ${dueAtMs}`,
        );
      }
    }
  }

  /** A queue may refuse calls only after one has reached its deadline. */
  #mayBeShed({ endedAtMs, node, service }: Call): boolean {
    return this.#calls.some(
      (other) =>
        other.node === node &&
        other.service === service &&
        other.result === "TIMEOUT" &&
        other.endedAtMs <= endedAtMs,
    );
  }

  #serve(): void {
    const { sim } = this.#sequence;
    const [node, service] = [sim.pick(sim.nodes), sim.pick(["outer", "inner"] as const)];
    if (
      this.#instances.some(
        (each) => each.node === node && each.service === service && each.closesAtMs === NEVER,
      )
    )
      return;
    const concurrency = sim.pick([1, 1, 2]);
    this.#sequence.log(node.name, "serves", service, { instance: this.#instances.length, concurrency });
    const type = define(service, (context, id) => this.#run(instance, context, id));
    const handle = node.serve(type, { concurrency });
    const instance: Instance = { node, service, concurrency, handle, running: 0, closesAtMs: NEVER };
    this.#instances.push(instance);
  }

  #close(): void {
    const instance = this.#sequence.pickRecent(
      this.#instances.filter((each) => each.closesAtMs > this.#nowMs),
    );
    if (instance === undefined) return;
    do {
      const deadlineMs = this.#sequence.sim.pick([15, 65, 305]);
      this.#sequence.log("close", { instance: this.#instances.indexOf(instance), deadlineMs });
      instance.closesAtMs = Math.min(instance.closesAtMs, this.#nowMs + deadlineMs);
      void instance.handle.close({ deadlineMs });
    } while (this.#sequence.chance(0.3));
  }

  #abort(): void {
    this.#sequence.abort();
    for (const call of this.#calls)
      if (call.options.signal?.aborted === true) call.abortedAtMs = Math.min(call.abortedAtMs, this.#nowMs);
  }

  #pickOptions(): ServiceCallOptions {
    const { sim } = this.#sequence;
    return {
      timeoutMs: sim.pick([undefined, undefined, 150, 400, 1_500]),
      key: sim.pick([undefined, undefined, undefined, "k"]),
      signal: this.#sequence.maybeSignal(),
    };
  }

  #callFromNode(): void {
    const { sim } = this.#sequence;
    const [node, options] = [sim.pick(sim.nodes.slice(0, 2)), this.#pickOptions()];
    const handle = node.service(define("outer"), options);
    do void this.#call(handle, { node, service: "outer", options, parent: undefined });
    while (this.#sequence.chance(0.3));
  }

  async #call(
    handle: Handle,
    from: Pick<Call, "node" | "service" | "options" | "parent">,
    context?: ServiceContext,
  ): Promise<void> {
    const { node, options, parent, service } = from;
    const { key, signal, timeoutMs } = options;
    const [id, madeAtMs] = [this.#calls.length, this.#nowMs];
    const method = this.#sequence.sim.pick(["read", "write"] as const);
    const inheritedMs = timeoutMs === undefined ? parent?.call.deadlineMs : undefined;
    const deadlineMs = inheritedMs ?? madeAtMs + (timeoutMs ?? DEFAULT_TIMEOUT_MS);
    const abortedAtMs = signal?.aborted === true ? madeAtMs : NEVER;
    const call: Call = { ...from, id, method, madeAtMs, deadlineMs, abortedAtMs, endedAtMs: NEVER, runs: [] };
    this.#calls.push(call);
    const details = { timeoutMs, key, signal: signal !== undefined, parent: parent?.call.id };
    this.#sequence.log(node.name, `makes call ${id} to ${service}.${method}`, details);
    try {
      assert.equal(await handle[method](id), id);
      call.result = "answer";
    } catch (error) {
      if (error === signal?.reason || error === context?.signal.reason) call.result = "abort";
      else if (error instanceof RollcallError) {
        call.result = error.code;
        if (call.runs.length > 0) assert.equal(error.outcome, "unknown", `The outcome of call ${id}`);
      } else throw error;
    }
    call.endedAtMs = this.#nowMs;
    this.#sequence.log(`call ${id} ends with ${call.result}`);
  }

  /** Keeps its place until it returns, even if it is aborted. An outer method may call the inner service twice with one handle. */
  async #run(instance: Instance, context: ServiceContext, id: number): Promise<number> {
    const { sim } = this.#sequence;
    const call = this.#calls[id] ?? assert.fail(`Call ${id} was never made`);
    const run: Run = { call, instance, beganAtMs: this.#nowMs, returnedAtMs: NEVER, abortedAtMs: NEVER };
    this.#sequence.log(`call ${id} begins on instance ${this.#instances.indexOf(instance)}`);
    call.runs.push(run);
    instance.running += 1;
    check(instance.running <= instance.concurrency, `Call ${id} exceeds the concurrency`);
    context.signal.addEventListener("abort", () => {
      run.abortedAtMs = this.#nowMs;
    });
    const options = this.#pickOptions();
    const inner = context.service(define("inner"), options);
    await sim.sleep(sim.pick([10, 20, 20, 50, 120, 600]));
    const leftMs = Math.max(0, call.deadlineMs - this.#nowMs);
    check(
      isSameTime(context.remainingMs(), leftMs),
      `Call ${id} has ${context.remainingMs()} ms left instead of ${leftMs}`,
    );
    const nested = call.service === "outer" ? sim.pick([0, 0, 1, 2]) : 0;
    for (let made = 0; made < nested && !context.signal.aborted; made += 1)
      await this.#call(inner, { node: instance.node, service: "inner", options, parent: run }, context);
    instance.running -= 1;
    run.returnedAtMs = this.#nowMs;
    run.hasReturnedLate = context.signal.aborted;
    return id;
  }
}

/** An assertion for methods. A thrown error would only fail their call, while an unhandled rejection fails the seed. */
function check(isTrue: boolean, message: string): void {
  if (!isTrue) void Promise.reject(new Error(message));
}

function define(service: Service, run = async (_context: ServiceContext, id: number) => id) {
  return defineService(service, { calls: { write: run }, reads: { read: run } });
}

test("service calls end when and how their model says", () =>
  runSequences(
    Sequence,
    { seeds: 4, delayMs: [0, 0], options: { limits: { callMs: DEFAULT_TIMEOUT_MS } } },
    async (sequence) => {
      const { sim } = sequence;
      const model = new DeadlineModel(sequence);
      for (let step = 0; step < 120; step += 1) {
        await sequence.runOneOf(model.operations);
        await sim.sleep(sim.pick([0, 10, 50, 300]));
        const waiting = model.needlesslyWaiting();
        await sim.sleep(7);
        model.verifyRequests(sim.pick(sim.nodes));
        for (const call of model.needlesslyWaiting())
          assert(!waiting.includes(call), `Call ${call.id} waits although an instance has room`);
      }
      await sim.sleep(3_000);
      model.verify();
    },
  ));
