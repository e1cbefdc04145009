import type { AbortListeners } from "../../kernel/abort-listeners.ts";
import { HashTable } from "../../kernel/collections/hash-table.ts";
import { BusClosedError, LimitExceededError, TimeoutError } from "../../kernel/errors/errors.ts";
import type { ByteBudget } from "../../kernel/memory/byte-budget.ts";
import { type Clock, countdown } from "../../kernel/time/clock.ts";
import type { DeadlineEntry, Deadlines } from "../scheduling/deadlines.ts";

/** How long a caller waits, and what may end the wait early. */
export interface WaitOptions {
  /** The operation's name in a timeout message, before "timed out after 5000 ms". */
  readonly operation: string;
  /** The operation's argument, shown in parentheses after its name. */
  readonly subject?: string | undefined;
  readonly timeoutMs: number;
  /** If this wait is one step of an operation: the timeout that the caller set, which a `TimeoutError` names. */
  readonly totalMs?: number;
  readonly signal?: AbortSignal | undefined;
}

/** The memory of one wait, with its promise and its table entries. */
export const WAIT_BYTES = 512;

/** A pending operation. Its promise settles on a result, on its timeout, when the caller's signal aborts, or when the node stops. */
export class Wait<T> implements DeadlineEntry {
  dueAtMs = 0;
  heapIndex = -1;
  readonly #waits: Waits;
  readonly #options: WaitOptions;
  readonly #outcome = deferred<T>();
  /** Counts from 1 in its `Waits`. */
  readonly serial: number;
  /** The memory that this wait counts against `limits.pendingBytes`. */
  #bytes: number;
  #settled = false;
  #abort: (() => void) | undefined;

  /**
   * @param bytes additional memory that is held until the wait ends
   * @throws the signal's reason if it has already aborted
   * @throws LimitExceededError if too many waits are pending
   * @throws BusClosedError if the node has stopped
   */
  constructor(waits: Waits, options: WaitOptions, bytes = 0) {
    this.#bytes = WAIT_BYTES + bytes;
    waits.checkCapacity(options, this.#bytes);
    waits.budget.take(this.#bytes);
    this.#waits = waits;
    this.#options = options;
    if (options.signal !== undefined) {
      this.#abort = () => this.#aborted();
      waits.aborts.add(options.signal, this.#abort);
    }
    this.serial = waits.add(this, options.timeoutMs);
  }

  get promise(): Promise<T> {
    return this.#outcome.promise;
  }

  get settled(): boolean {
    return this.#settled;
  }

  /** Counts more memory against `limits.pendingBytes` until the wait ends, whether or not there is room. */
  chargeBytes(bytes: number): this {
    if (this.#settled) return this;
    this.#bytes += bytes;
    this.#waits.budget.take(bytes);
    return this;
  }

  /** Ends the wait as `work` ends, unless it has ended before. Returns the wait's promise. */
  follow(work: Promise<T>): Promise<T> {
    work.then(this.resolve.bind(this), this.reject.bind(this));
    return this.promise;
  }

  resolve(value: T): void {
    if (this.#settle()) this.#outcome.resolve(value);
  }

  reject(error: unknown): void {
    if (this.#settle()) this.#outcome.reject(error);
  }

  expire(): void {
    if (this.#settled) return;
    const error = this.timeoutError(formatOperation(this.#options), callerTimeoutMs(this.#options));
    this.onAbandoned();
    this.reject(error);
  }

  /** Subclasses add what they know about the cause. */
  protected timeoutError(operation: string, timeoutMs: number): TimeoutError {
    return new TimeoutError(operation, timeoutMs);
  }

  /** A cleanup hook, called once however the wait ends. */
  protected onSettled(): void {}

  /** Called when the caller times out or aborts before there is a result. */
  protected onAbandoned(): void {}

  #aborted(): void {
    if (this.#settled) return;
    this.onAbandoned();
    this.reject(this.#options.signal?.reason);
  }

  #settle(): boolean {
    if (this.#settled) return false;
    this.#settled = true;
    const { signal } = this.#options;
    if (signal !== undefined && this.#abort !== undefined) this.#waits.aborts.remove(signal, this.#abort);
    this.#waits.remove(this, this.serial);
    this.#waits.budget.release(this.#bytes);
    this.onSettled();
    return true;
  }
}

/** Formats an operation for an error message, as `register("x")`. Called only on failure, since most waits never need the text. */
export function formatOperation({ operation, subject }: Pick<WaitOptions, "operation" | "subject">): string {
  return `${operation}(${subject === undefined ? "" : JSON.stringify(subject)})`;
}

export function callerTimeoutMs(wait: WaitOptions): number {
  return wait.totalMs ?? wait.timeoutMs;
}

/** Returns the options for one step of an operation, which has only `timeoutMs` of the operation's time. */
export function stepOf(wait: WaitOptions, timeoutMs: number): WaitOptions {
  return { ...wait, timeoutMs, totalMs: callerTimeoutMs(wait) };
}

/** For an operation with several steps. The returned function gives the next step the time that is left, or throws `TimeoutError`. */
export function remainderOf(clock: Clock, wait: WaitOptions): () => WaitOptions {
  const leftMs = countdown(clock, wait.timeoutMs);
  return () => {
    const timeoutMs = leftMs();
    if (timeoutMs <= 0) throw new TimeoutError(formatOperation(wait), callerTimeoutMs(wait));
    return stepOf(wait, timeoutMs);
  };
}

/** Any wait, whatever it resolves with. */
type AnyWait = Pick<Wait<never>, "reject"> & DeadlineEntry;

/** The pending operations of a node. It limits their number and memory, and rejects all of them when the node stops. */
export class Waits {
  readonly aborts: AbortListeners;
  readonly budget: ByteBudget;
  readonly #deadlines: Deadlines;
  readonly #limit: string;
  readonly #allowed: number;
  /** By serial number, oldest first. */
  readonly open = new HashTable<number, AnyWait>();
  #lastId = 0;
  #closed: (() => BusClosedError) | undefined;

  /** @param limit the name of the option under `limits` that sets `allowed`, the maximum number of pending waits */
  constructor(
    deadlines: Deadlines,
    aborts: AbortListeners,
    limit: string,
    allowed: number,
    budget: ByteBudget,
  ) {
    this.aborts = aborts;
    this.budget = budget;
    this.#deadlines = deadlines;
    this.#limit = limit;
    this.#allowed = allowed;
  }

  get size(): number {
    return this.open.size;
  }

  checkCapacity(options: WaitOptions, bytes = WAIT_BYTES): void {
    if (this.#closed !== undefined) throw this.#closed();
    options.signal?.throwIfAborted();
    if (!this.hasRoom(bytes)) throw this.limitError();
  }

  hasRoom(bytes = WAIT_BYTES, share = 1): boolean {
    return !this.#isFull() && this.budget.hasRoom(bytes, share);
  }

  /** Returns the error for the limit that has been reached. */
  limitError(): LimitExceededError {
    if (!this.#isFull()) return this.budget.error("Waiting requests take too much memory");
    return new LimitExceededError(this.#limit, this.#allowed, "Too many requests are waiting");
  }

  #isFull(): boolean {
    return this.open.size >= this.#allowed;
  }

  /** @returns the id to pass to `remove` */
  add(wait: AnyWait, timeoutMs: number): number {
    this.#lastId += 1;
    this.open.set(this.#lastId, wait);
    this.#deadlines.add(wait, timeoutMs);
    return this.#lastId;
  }

  remove(wait: AnyWait, number: number): void {
    this.open.delete(number);
    this.#deadlines.remove(wait);
  }

  /** Rejects all pending and future waits. Each gets an error of its own, which can then show its caller's stack. */
  close(newError = () => new BusClosedError()): void {
    this.#closed ??= newError;
    for (const wait of this.open.values()) wait.reject(newError());
  }
}

/** A promise with its resolve and reject functions. */
export interface Deferred<T> {
  readonly promise: Promise<T>;
  readonly resolve: (value: T) => void;
  readonly reject: (error: unknown) => void;
}

export function deferred<T>(): Deferred<T> {
  let resolve: (value: T) => void = unset;
  let reject: (error: unknown) => void = unset;
  const promise = new Promise<T>((onValue, onError) => {
    resolve = onValue;
    reject = onError;
  });
  return { promise, resolve, reject };
}

function unset(): never {
  throw new Error("a promise runs its executor at once");
}
