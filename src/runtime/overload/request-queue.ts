import { HashTable } from "../../kernel/collections/hash-table.ts";
import type { Gauges } from "../../kernel/telemetry/gauges.ts";
import { type Clock, monotonicNow } from "../../kernel/time/clock.ts";
import { Deadline, type Deadlines } from "../scheduling/deadlines.ts";

/** The weight of a request without metadata. Metadata adds its encoded size. */
export const REQUEST_WEIGHT = 1_024;

/**
 * The maximum weight of the requests in flight, and of those that start in one event-loop turn: about 50 ms of work. With more,
 * replies would arrive so late that every request is resent.
 */
export const WINDOW_WEIGHT = 4_096 * REQUEST_WEIGHT;

/** If the window is full and no request ends for this long, they are waiting for a stalled node. A new window then opens. */
const STUCK_MS = 250;

/** The queue's rate is unknown until it has been measured for `least` ms. After `most` ms, older measurements decay. */
const MEASURED_MS = { least: 100, most: 1_000 } as const;

export interface Queueable {
  readonly id: number;
  /** 0 for a request that only has to keep its place in the order. */
  readonly weight: number;
  /** The number of the window that the request counts in, or 0 if it has not started. Only `RequestQueue` writes it. */
  window: number;
  /** Called when the request leaves the queue and may start. */
  dequeued(nowMs: number): void;
}

/** Admission control for requests: starts them in order, as fast as the cluster answers them. */
export class RequestQueue {
  readonly #clock: Clock;
  readonly #queued = new HashTable<number, Queueable>();
  readonly #stallTimer: Deadline;
  #window = 1;
  #inFlightWeight = 0;
  #startedInTurn = 0;
  #isScheduled = false;
  /** How many requests have left the queue since `sinceMs`. Undefined if none has left since the queue was last empty. */
  #rate: { sinceMs: number; atMs: number; count: number } | undefined;

  constructor(clock: Clock, deadlines: Deadlines) {
    this.#clock = clock;
    this.#stallTimer = new Deadline(deadlines, () => {
      this.#window += 1;
      this.#inFlightWeight = 0;
      this.#schedule();
    });
  }

  /** The estimated queueing time of a new request. 0 while it is not known. */
  get expectedWaitMs(): number {
    const rate = this.#rate;
    if (rate === undefined || rate.atMs - rate.sinceMs < MEASURED_MS.least) return 0;
    return (this.#queued.size * (rate.atMs - rate.sinceMs)) / Math.max(1, rate.count);
  }

  /** @returns true if the request may start immediately. Otherwise it is queued */
  admit(request: Queueable): boolean {
    if (this.#queued.size === 0 && (request.weight === 0 || this.#hasRoom())) {
      this.#count(request);
      return true;
    }
    this.#queued.set(request.id, request);
    this.#schedule();
    return false;
  }

  /** Removes a request that has ended, whether or not it had started. */
  remove(request: Queueable): void {
    if (request.window === 0) this.#queued.delete(request.id);
    else if (request.window === this.#window) {
      this.#inFlightWeight -= request.weight;
      this.#stallTimer.cancel();
    }
    if (this.#queued.size > 0) this.#schedule();
    else this.#rate = undefined;
  }

  readGauges(gauges: Gauges): void {
    gauges.releases({ queuedRequests: this.#queued.size, requestWeight: this.#inFlightWeight });
  }

  #hasRoom(): boolean {
    return this.#inFlightWeight < WINDOW_WEIGHT && this.#startedInTurn < WINDOW_WEIGHT;
  }

  #count(request: Queueable): void {
    request.window = this.#window;
    this.#inFlightWeight += request.weight;
    this.#startedInTurn += request.weight;
    // Do not schedule after every request, which would cost one `setImmediate` each.
    if (this.#startedInTurn >= WINDOW_WEIGHT / 2) this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.endOfTurn(this.#drain);
  }

  readonly #drain = (): void => {
    this.#isScheduled = false;
    this.#startedInTurn = 0;
    if (this.#queued.size === 0) return;
    const nowMs = monotonicNow(this.#clock);
    let count = 0;
    for (; this.#hasRoom(); count += 1) {
      const request = this.#queued.get(this.#queued.firstKey() ?? 0);
      if (request === undefined) break;
      this.#queued.delete(request.id);
      this.#count(request);
      request.dequeued(nowMs);
    }
    this.#measure(count, nowMs);
    if (this.#queued.size > 0 && !this.#stallTimer.isSet) this.#stallTimer.set(STUCK_MS);
  };

  #measure(count: number, nowMs: number): void {
    const rate = this.#rate;
    if (this.#queued.size === 0) this.#rate = undefined;
    else if (rate === undefined) this.#rate = { sinceMs: nowMs, atMs: nowMs, count };
    else {
      rate.atMs = nowMs;
      rate.count += count;
      if (nowMs - rate.sinceMs < MEASURED_MS.most) return;
      rate.sinceMs = (rate.sinceMs + nowMs) / 2;
      rate.count /= 2;
    }
  }
}
