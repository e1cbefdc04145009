import { waitAtMost } from "../../../kernel/clock.ts";
import { TimeoutError } from "../../../kernel/errors.ts";
import { getOrCreate } from "../../../kernel/get-or-create.ts";
import type { NodeId, Pid } from "../../../kernel/ids.ts";
import { abortInEmptyContext, isThenable } from "../../../kernel/user-code.ts";
import type { NodeEvent } from "../../../monitor/types.ts";
import { spawnProcess } from "../../../node/core.ts";
import type { NodeParts } from "../../../node/parts.ts";
import type { Groups } from "../../../node/types.ts";
import { Deadline } from "../../../runtime/deadlines.ts";
import type { Delivery } from "../../../runtime/delivery.ts";
import type { Watcher } from "../../../runtime/event-streams.ts";
import { callOf } from "../../../runtime/handler-context.ts";
import { codeOf } from "../../../runtime/metrics.ts";
import type { LocalProcess } from "../../../runtime/process.ts";
import { NO_SUCH_PROCESS, type ReplyTo } from "../../../runtime/reply.ts";
import type { HandlerContext } from "../../../runtime/types.ts";
import { deferred } from "../../../runtime/waits.ts";
import type { ServiceMetrics } from "../metrics.ts";
import {
  AWAITED,
  BUSY,
  CLOSE,
  CLOSING,
  type Control,
  decodeRequest,
  groupOf,
  type InstanceMeta,
  KEEP,
  METHOD_KINDS,
  ONE_WAY,
  PULL,
  RELEASE,
  RESERVE,
  type Request,
} from "../protocol.ts";
import type { AnyServiceType, ServiceContext } from "../types.ts";
import { type ContextHost, MethodContext, type RunLimits } from "./context.ts";
import { Places } from "./places.ts";
import { StreamWriter } from "./stream-writer.ts";

/** Reserved places are freed after this long, because the node that asked for them may hang. */
const RESERVATION = { minMs: 250, roundTrips: 4 } as const;

/** How long a leaving instance waits for other nodes and the bus. One that takes longer is stalled. */
const PEER_WAIT = { minMs: 1_000, roundTrips: 4 } as const;
/** It waits this much longer for a stalled node that has called it. By default, a suspect node is down after both waits. */
const CALLER_WAIT = { minMs: 4_000, roundTrips: 4 } as const;

/** Both processes admit everything. `Places` limits the methods, and callers send no more calls than it allows. */
const UNLIMITED = {
  concurrency: Number.MAX_SAFE_INTEGER,
  mailbox: 10_000_000,
  isPrivate: true,
  onError: "continue",
} as const;

const CLOSED_MESSAGE = "This instance of the service has closed.";

type Method = (context: ServiceContext, ...args: unknown[]) => unknown;

export interface InstanceOptions {
  readonly parts: NodeParts;
  readonly groups: Groups;
  readonly contexts: ContextHost;
  readonly metrics: ServiceMetrics;
  readonly type: AnyServiceType;
  readonly concurrency: number;
  /** True while a call that this node made before its drain is open. */
  hasEarlyCalls(): boolean;
}

/** One instance of a service: a member of its group that runs the methods, and a process for reservations and streams. */
export class Instance {
  readonly places: Places;
  readonly member: { readonly pid: Pid; readonly meta: InstanceMeta };
  readonly #options: InstanceOptions;
  readonly #methods = new Map<string, Method>();
  readonly #worker: LocalProcess;
  readonly #control: LocalProcess;
  readonly #streams = new Map<NodeId, Map<number, StreamWriter>>();
  /** The signals of one-way messages whose method still runs. */
  readonly #oneWay = new Set<AbortController>();
  readonly #reservationTimers = new Map<NodeId, Deadline>();
  /** The other nodes that have sent a request, and are not down. */
  readonly #callers = new Set<NodeId>();
  readonly #closed = deferred<void>();
  readonly #exitTimer: Deadline;
  /** While its node drains, an instance still serves that node, whose running work may need it. */
  #phase: "open" | "draining" | "closing" = "open";
  /** The running methods that began during the drain. */
  #lateRuns = 0;
  #idle = deferred<void>();

  /** @throws LimitExceededError, BusClosedError */
  constructor(options: InstanceOptions) {
    const { concurrency, groups, parts, type } = options;
    const { core } = parts;
    this.#options = options;
    this.places = new Places(concurrency);
    this.#exitTimer = new Deadline(parts.deadlines, () => this.#worker.exit());
    const names = { calls: [] as string[], reads: [] as string[], streams: [] as string[] };
    for (const kind of METHOD_KINDS)
      for (const [name, method] of Object.entries(type.definition[kind])) {
        this.#methods.set(name, (method as Method).bind(type.definition[kind]));
        names[kind].push(name);
      }
    this.#control = spawnProcess(core, {
      ...UNLIMITED,
      describe: "internal",
      onNotice: undefined,
      handler: this.#onControl,
    });
    try {
      this.#worker = spawnProcess(core, {
        ...UNLIMITED,
        describe: "dispatcher",
        hasMutableCalls: true,
        handler: this.#onRequest,
        onNotice: (notice) => notice.kind === "draining" && this.#leave("draining"),
      });
    } catch (error) {
      this.#control.exit();
      throw error;
    }
    parts.nodes.add(undefined, () => this.#nodeWatcher);
    // The rest runs user code, which must wait until the exit has been reported.
    this.#worker.onEnd(() => void Promise.resolve().then(() => this.#onExit()));
    const meta = { ...names, concurrency, control: this.#control.pid };
    this.member = { pid: this.#worker.pid, meta };
    try {
      groups.join(groupOf(type.name), this.#worker.pid, { meta });
    } catch (error) {
      this.#worker.exit();
      throw error;
    }
  }

  get closed(): Promise<void> {
    return this.#closed.promise;
  }

  get hasEarlyRuns(): boolean {
    return this.places.running > this.#lateRuns;
  }

  /** True while a method runs, or a request is about to start one. */
  get isBusy(): boolean {
    return this.places.running > 0 || !this.#worker.idle;
  }

  get definition(): object {
    return this.#options.type.definition;
  }

  get isOpen(): boolean {
    return this.#phase === "open";
  }

  get isDraining(): boolean {
    return this.#phase === "draining";
  }

  /** Leaves the group, refuses what still arrives, and exits when nothing runs or at the deadline. Never rejects. */
  async close(deadlineMs: number): Promise<void> {
    const { clock, outbox, roundTrips } = this.#options.parts.core;
    if (this.#worker.alive) this.#exitWithin(deadlineMs);
    if (this.#phase !== "closing" && this.#worker.alive)
      void this.#leave("closing")
        .then(() => this.waitForCallers())
        .then(() => this.#worker.alive && this.#exitWithin(0));
    await this.closed;
    await waitAtMost(clock, roundTrips.waitMs(PEER_WAIT), outbox.confirm());
  }

  /**
   * Waits until other nodes have seen the leave, even suspect ones. The program may exit next, and a call that is still on its way
   * would then fail as one that may have run. Never rejects.
   */
  async waitForCallers(): Promise<void> {
    const { requests, roundTrips } = this.#options.parts.core;
    for (const limit of [PEER_WAIT, CALLER_WAIT]) {
      const wait = { operation: "close", timeoutMs: roundTrips.waitMs(limit) };
      try {
        if (this.#worker.alive) await requests.submit(wait, (request) => ({ kind: "settle", request }));
        return;
      } catch (error) {
        if (!(error instanceof TimeoutError && error.lagging.some((node) => this.#callers.has(node)))) return;
      }
    }
  }

  /** Resolves when nothing runs any more. */
  #leave(phase: "draining" | "closing"): Promise<void> {
    const { groups, parts, type } = this.#options;
    if (this.#phase === "closing") return this.#idle.promise;
    this.#phase = phase;
    const earlier = this.#idle;
    this.#idle = deferred();
    void this.#idle.promise.then(earlier.resolve);
    groups.leave(groupOf(type.name), this.#worker.pid);
    this.places.dismiss(CLOSING, this.#nowMs(), phase === "draining" ? parts.core.self : undefined);
    if (this.places.running === 0) this.#idle.resolve();
    return this.#idle.promise;
  }

  #refuses(reply: ReplyTo): boolean {
    return this.#phase === "closing" || (this.isDraining && reply.node !== undefined);
  }

  /** Always uses the timer, so that the last method's answer is sent first. */
  #exitWithin(delayMs: number): void {
    const timer = this.#exitTimer;
    if (!timer.isSet || this.#nowMs() + delayMs < timer.dueAtMs) timer.set(delayMs);
  }

  #onExit(): void {
    this.#phase = "closing";
    this.#idle.resolve();
    this.#exitTimer.cancel();
    for (const timer of this.#reservationTimers.values()) timer.cancel();
    this.places.dismiss(CLOSING, this.#nowMs());
    this.#control.exit();
    this.#options.parts.nodes.remove(this.#nodeWatcher, undefined);
    for (const node of this.#streams.keys()) this.#closeStreams(node, CLOSED_MESSAGE);
    for (const controller of this.#oneWay)
      abortInEmptyContext(controller, new DOMException(CLOSED_MESSAGE, "AbortError"));
    this.#closed.resolve();
  }

  readonly #nodeWatcher: Watcher<NodeEvent> = {
    push: (event) => {
      if (event.kind !== "down") return;
      this.#callers.delete(event.node.id);
      this.#options.parts.core.pump.whenIdle(() =>
        this.#closeStreams(event.node.id, "The node of the reader is down."),
      );
    },
    end: () => undefined,
  };

  #closeStreams(node: NodeId, why: string): void {
    for (const stream of [...(this.#streams.get(node)?.values() ?? [])]) stream.close(why);
  }

  #nowMs(): number {
    return this.#options.contexts.nowMs();
  }

  #nodeOf(reply: ReplyTo): NodeId {
    return reply.node ?? this.#options.parts.core.self;
  }

  readonly #onRequest = (message: unknown, context: HandlerContext): unknown => {
    const delivery = callOf(context);
    const request = decodeRequest(message);
    const reply = delivery?.reply;
    if (delivery === undefined || reply === undefined) return undefined;
    if (reply.node !== undefined) this.#callers.add(reply.node);
    if (this.#refuses(reply) || !this.#methods.has(request.method)) return reply.fail(NO_SUCH_PROCESS);
    if (!this.places.take(this.#nodeOf(reply))) {
      this.#options.metrics.busy += 1;
      return reply.fail({ cause: "mailboxFull", limit: BUSY, allowed: this.#options.concurrency });
    }
    // A one-way message from before the drain is no open call once it runs, so its run must count instead.
    const isLate = this.isDraining && !(request.mode === ONE_WAY && this.#options.hasEarlyCalls());
    const onEnded = isLate ? this.#countLateRun() : this.#givePlace;
    if (request.mode === AWAITED) return this.#run(request, delivery, reply, reply, onEnded);
    if (request.mode === ONE_WAY) return this.#runOneWay(request, delivery, onEnded);
    return this.#openStream(request, delivery, this.#nodeOf(reply), onEnded);
  };

  #countLateRun(): () => void {
    this.#lateRuns += 1;
    return () => {
      this.#lateRuns -= 1;
      this.#givePlace();
    };
  }

  readonly #givePlace = (): void => {
    this.places.give(this.#nowMs());
    if (this.#phase !== "open" && this.places.running === 0) this.#idle.resolve();
  };

  /**
   * Runs a method in its span, and measures it.
   *
   * @param read consumes the result of a stream's method
   */
  #run(
    { args, method }: Request,
    { trace }: Pick<Delivery, "trace">,
    limits: RunLimits,
    caller: ReplyTo | undefined,
    onEnded: (() => void) | undefined,
    read?: (iterable: unknown) => Promise<void>,
  ): unknown {
    const { contexts, metrics, parts, type } = this.#options;
    const { callbacks, tracer } = parts.core;
    const startMs = this.#nowMs();
    const measured = metrics.method(method);
    const span = trace && tracer?.start({ kind: "handleCall", service: type.name, method }, trace.context);
    const end = (): void => {
      measured.calls.increment();
      measured.latency.record(this.#nowMs() - startMs);
      span?.end();
      onEnded?.();
    };
    const fail = (error: unknown): void => {
      measured.failures.incrementFor(error);
      if (caller?.isAbandoned(this.#nowMs()) === true) metrics.lateFailures += 1;
      span?.fail(error, codeOf(error));
      end();
    };
    const invoke = (): unknown =>
      (this.#methods.get(method) as Method)(new MethodContext(contexts, limits), ...args);
    const begin = read === undefined ? invoke : async () => await read(await invoke());
    try {
      const result = span === undefined ? begin() : span.enter(begin);
      if (!isThenable(result)) {
        end();
        return result;
      }
      const promise = Promise.resolve(result);
      promise.then(end, fail);
      const name = () => ({
        callback: `${type.name}.${method}`,
        subject: "a service",
        details: { service: type.name },
      });
      // A stream may stay open for any time.
      if (read === undefined) callbacks.watch({ describe: name, caller }, promise);
      return promise;
    } catch (error) {
      fail(error);
      throw error;
    }
  }

  #runOneWay(request: Request, delivery: Delivery, givePlace: () => void): void {
    const { parts, type } = this.#options;
    const controller = new AbortController();
    const limits = { signal: controller.signal, expiresAtMs: Number.POSITIVE_INFINITY };
    const onEnded = (): void => {
      this.#oneWay.delete(controller);
      givePlace();
    };
    this.#oneWay.add(controller);
    const run = async (): Promise<unknown> => await this.#run(request, delivery, limits, undefined, onEnded);
    run().catch((error: unknown) => {
      parts.core.counts.messages.handlerErrors += 1;
      const details = { service: type.name, method: request.method, error };
      parts.log.warn(
        details,
        "A one-way message to a service failed.",
        parts.core.tracer?.at(delivery.trace?.context),
      );
    });
  }

  #openStream(request: Request, { trace }: Delivery, node: NodeId, givePlace: () => void): void {
    const { parts } = this.#options;
    const streams = getOrCreate(this.#streams, node, () => new Map<number, StreamWriter>());
    // The caller has given up on an earlier attempt to open this stream here, which has not started.
    streams.get(request.mode)?.close(CLOSED_MESSAGE);
    const writer = new StreamWriter(parts, {
      run: async (limits, read) =>
        await parts.core.callbacks.run(undefined, () =>
          this.#run(request, { trace }, limits, undefined, undefined, read),
        ),
      onEnded: () => {
        streams.delete(request.mode);
        if (streams.size === 0) this.#streams.delete(node);
        givePlace();
      },
    });
    this.#streams.set(node, streams.set(request.mode, writer));
  }

  readonly #onControl = (message: unknown, context: HandlerContext): unknown => {
    const reply = callOf(context)?.reply;
    if (reply === undefined) return undefined;
    const control = message as Control;
    const node = this.#nodeOf(reply);
    if (control[0] === RESERVE)
      return this.#refuses(reply) ? CLOSING : this.#reserve(node, control[1], reply);
    if (control[0] === RELEASE) return this.places.release(node, control[1], this.#nowMs());
    const stream = this.#streams.get(node)?.get(control[1]);
    if (control[0] === KEEP) return stream?.keep();
    if (control[0] === CLOSE) return stream?.close("The reader has left this stream.");
    if (control[0] === PULL && stream !== undefined) return stream.pull(control[2]);
    throw new Error("The instance has ended this stream, because it had lost contact with the reader.");
  };

  #reserve(node: NodeId, wanted: number, reply: ReplyTo): Promise<number> {
    const { core, deadlines } = this.#options.parts;
    const expire = (): void => {
      this.#reservationTimers.delete(node);
      this.places.release(node, Number.POSITIVE_INFINITY, this.#nowMs());
    };
    return new Promise((resolve) => {
      const grant = (places: number): void => {
        if (places > 0)
          getOrCreate(this.#reservationTimers, node, () => new Deadline(deadlines, expire)).set(
            core.roundTrips.waitMs(RESERVATION),
          );
        resolve(places);
      };
      this.places.wait(
        node,
        { wanted, grant, isAbandoned: (nowMs) => reply.isAbandoned(nowMs) },
        this.#nowMs(),
      );
    });
  }
}
