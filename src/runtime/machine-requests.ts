import { InvariantError, LimitExceededError, TimeoutError } from "../kernel/errors/errors.ts";
import type { Gauges } from "../kernel/telemetry/gauges.ts";
import { type Clock, monotonicNow } from "../kernel/time/clock.ts";
import { Value } from "../kernel/values/value.ts";
import type { NodeMachine } from "../machine/node-machine.ts";
import type { Answer, NodeEffect, NodeInput, RequestId } from "../machine/types.ts";
import type { Registration } from "../resolve/types.ts";
import type { MachineDriver } from "./machine-driver.ts";
import type { LimitErrorCache } from "./overload/limit-error-cache.ts";
import { MissedDeadlines } from "./overload/missed-deadlines.ts";
import { type Queueable, REQUEST_WEIGHT, type RequestQueue } from "./overload/request-queue.ts";
import { WAIT_BYTES, Wait, type WaitOptions, type Waits } from "./waiting/waits.ts";

/** Any answer except an error, which rejects the request instead. */
export type SuccessAnswer = Exclude<Answer, { kind: "error" }>;

/** A request's memory in addition to its `Wait`: the caller's suspended function while queued, then the machine's state too. */
const QUEUED_BYTES = 768;
const STARTED_BYTES = 1_024;

/** While the queue is overloaded, a command is refused if it would be queued for more than this fraction of its timeout. */
const MAX_QUEUED_FRACTION = 1 / 3;

/** A queued command then starts only if it has this fraction of its timeout left, or this many milliseconds, whichever is less. */
const MIN_REMAINING = { part: 1 / 4, ms: 2_000 } as const;

/** The fraction of `limits.pendingBytes` that is reserved for calls, so that a burst of name operations cannot use it. */
const RESERVED_FRACTION = 1 / 16;

const TOO_SLOW =
  "Too many name operations are queued for this one to finish in time, so it has not begun. Start fewer at once, or give it a longer timeoutMs";

/**
 * Returns the memory that a pending name operation counts against `limits.pendingBytes`, including the caller's original
 * metadata.
 */
export function memoryOfRequest(name: string, meta = Value.undefined): number {
  return QUEUED_BYTES + 2 * name.length + meta.size + meta.metaBytes;
}

/** A pending request to the state machine. */
class Request extends Wait<SuccessAnswer> implements Queueable {
  readonly id: RequestId;
  readonly weight: number;
  window = 0;
  readonly #context: RequestContext;
  readonly #input: NodeInput;
  readonly #timeoutMs: number;
  #hasBegun = false;
  /** True if the request was queued for so long that little of its time was left. */
  #isLate = false;

  constructor(context: RequestContext, options: WaitOptions, inputOf: (request: RequestId) => NodeInput) {
    super(context.waits, options);
    this.id = this.serial;
    const input = inputOf(this.id);
    this.#context = context;
    this.#input = input;
    this.#timeoutMs = options.timeoutMs;
    const meta = "meta" in input ? input.meta : undefined;
    this.weight = "name" in input ? REQUEST_WEIGHT + (meta?.size ?? 0) : 0;
    if ("name" in input) this.chargeBytes(memoryOfRequest(input.name, meta));
  }

  begin(): void {
    this.#hasBegun = true;
    if (this.weight > 0) this.chargeBytes(STARTED_BYTES);
    this.#context.machineDriver.feed(this.#input);
  }

  dequeued(nowMs: number): void {
    const neededMs = Math.min(MIN_REMAINING.ms, this.#timeoutMs * MIN_REMAINING.part);
    this.#isLate = this.weight > 0 && this.dueAtMs - nowMs < neededMs;
    if (this.#isLate && this.#context.missed.covers(this.#timeoutMs, nowMs)) this.expire();
    else this.begin();
  }

  override expire(): void {
    const { clock, missed, tooSlow } = this.#context;
    const isQueued = !this.#hasBegun && this.weight > 0;
    if (isQueued || this.#isLate)
      missed.record({ expiresAtMs: this.dueAtMs, timeoutMs: this.#timeoutMs }, monotonicNow(clock));
    if (isQueued) this.reject(tooSlow());
    else super.expire();
  }

  protected override onSettled(): void {
    this.#context.queue.remove(this);
  }

  protected override onAbandoned(): void {
    if (this.#hasBegun) this.#context.machineDriver.feed({ kind: "abandon", request: this.id });
  }

  protected override timeoutError(operation: string, timeoutMs: number): TimeoutError {
    return new TimeoutError(operation, timeoutMs, this.#context.machine.lagging(this.id));
  }
}

interface RequestOptions {
  readonly clock: Clock;
  readonly waits: Waits;
  readonly machine: NodeMachine;
  readonly machineDriver: MachineDriver<NodeInput, NodeEffect>;
  readonly queue: RequestQueue;
  readonly limitErrors: LimitErrorCache;
  readonly registerMs: number;
}

interface RequestContext extends RequestOptions {
  readonly missed: MissedDeadlines;
  tooSlow(): LimitExceededError;
}

/** Sends requests to this node's state machine, and matches the answers to their callers. */
export class MachineRequests {
  readonly #context: RequestContext;
  #refused: { readonly error: Error; readonly promise: Promise<never> } | undefined;

  constructor(options: RequestOptions) {
    // For a request that timed out in the queue, or would queue for too much of its timeout after an earlier one did.
    const make = () => new LimitExceededError("registerMs", options.registerMs, TOO_SLOW);
    const tooSlow = () => options.limitErrors.error("registerMs", make);
    this.#context = { ...options, missed: new MissedDeadlines(), tooSlow };
  }

  /**
   * Returns a rejected promise if no more requests are allowed now. It is cheap, so callers check before they encode anything.
   *
   * @param queued the options of a command, which is also refused if the queue is overloaded and too long for its timeout
   */
  rejectIfFull(queued?: WaitOptions): Promise<never> | undefined {
    const { clock, limitErrors, missed, queue, waits } = this.#context;
    if (!waits.hasRoom(WAIT_BYTES, 1 - RESERVED_FRACTION))
      return this.#rejected(limitErrors.error("waits", () => waits.limitError()));
    if (queued === undefined || queue.expectedWaitMs <= queued.timeoutMs * MAX_QUEUED_FRACTION)
      return undefined;
    const { timeoutMs } = queued;
    const nowMs = monotonicNow(clock);
    if (!missed.covers(timeoutMs, nowMs)) return undefined;
    missed.record({ expiresAtMs: nowMs + timeoutMs, timeoutMs }, nowMs);
    return this.#rejected(this.#context.tooSlow());
  }

  /**
   * Feeds a request to the state machine, after any queued requests, and waits for its answer.
   *
   * @param onFed called once the machine has received the input. If set, the request skips the queue
   * @throws the machine's error, TimeoutError, the signal's reason, LimitExceededError, BusClosedError
   */
  submit(
    options: WaitOptions,
    input: (request: RequestId) => NodeInput,
    onFed?: () => void,
  ): Promise<SuccessAnswer> {
    let request: Request;
    try {
      request = new Request(this.#context, options, input);
    } catch (error) {
      return Promise.reject(error);
    }
    if (onFed !== undefined || this.#context.queue.admit(request)) request.begin();
    onFed?.();
    return request.promise;
  }

  readGauges(gauges: Gauges): void {
    this.#context.queue.readGauges(gauges);
  }

  #rejected(error: Error): Promise<never> {
    if (this.#refused?.error !== error) this.#refused = { error, promise: Promise.reject(error) };
    return this.#refused.promise;
  }

  answer(id: RequestId, answer: Answer): void {
    const request = this.#context.waits.open.get(id) as Request | undefined;
    if (answer.kind === "error") request?.reject(answer.error);
    else request?.resolve(answer);
  }
}

export function expectRegistration(answer: SuccessAnswer): Registration {
  if (answer.kind === "registration") return answer.registration;
  throw unexpected(answer);
}

export function expectFlag(answer: SuccessAnswer): boolean {
  if (answer.kind === "flag") return answer.value;
  throw unexpected(answer);
}

function unexpected(answer: SuccessAnswer): InvariantError {
  return new InvariantError(`the answer to this request is not of kind ${answer.kind}`);
}
