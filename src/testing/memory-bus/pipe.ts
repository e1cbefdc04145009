import { BoundedQueue } from "../../kernel/collections/bounded-queue.ts";
import type { Cancel, Clock } from "../../kernel/time/clock.ts";

export interface PipeShape {
  /** The one-way latency. Default: 0. */
  readonly delayMs?: number | undefined;
  /** The bandwidth in each direction. Default: unlimited. */
  readonly bytesPerSecond?: number | undefined;
}

interface Queued {
  /** The arrival time on the pipe's own clock, which does not advance during a stall. */
  readonly dueMs: number;
  readonly done: (isLost: boolean) => void;
}

/** A full pipe loses everything in it, as a NATS server closes a connection that has too much pending. */
const MAX_QUEUED_FRAMES = 4_194_304;

/** One direction of a socket: a FIFO queue that all its frames share, with a bandwidth and a latency. */
export class Pipe {
  readonly #clock: Clock;
  readonly #delayMs: number;
  readonly #msPerByte: number;
  readonly #queue = new BoundedQueue<Queued>(MAX_QUEUED_FRAMES);
  #busyUntilMs = 0;
  #stalls = 0;
  #stalledAtMs = 0;
  #totalStalledMs = 0;
  #cancelTimer: Cancel | undefined;

  constructor(clock: Clock, { delayMs = 0, bytesPerSecond = Number.POSITIVE_INFINITY }: PipeShape) {
    this.#clock = clock;
    this.#delayMs = delayMs;
    this.#msPerByte = 1_000 / bytesPerSecond;
  }

  /** Calls `done` once, when the bytes have arrived or are lost. */
  send(bytes: number, done: (isLost: boolean) => void): void {
    this.#busyUntilMs = Math.max(this.#busyUntilMs, this.#nowMs) + bytes * this.#msPerByte;
    if (this.#queue.push({ dueMs: this.#busyUntilMs + this.#delayMs, done })) this.#schedule();
    else {
      this.reset();
      done(true);
    }
  }

  /** Holds everything until `resume` has been called once for each stall. */
  stall(): void {
    this.#stalls += 1;
    if (this.#stalls === 1) this.#stalledAtMs = this.#clock.now().monotonicMs;
    this.#stopTimer();
  }

  resume(): void {
    this.#stalls -= 1;
    if (this.#stalls === 0) this.#totalStalledMs += this.#clock.now().monotonicMs - this.#stalledAtMs;
    this.#schedule();
  }

  /** Loses everything that is queued or in flight. */
  reset(): void {
    const lost = [...this.#queue];
    this.#queue.clear();
    this.#busyUntilMs = 0;
    this.#stopTimer();
    for (const { done } of lost) done(true);
  }

  get #nowMs(): number {
    return (this.#stalls > 0 ? this.#stalledAtMs : this.#clock.now().monotonicMs) - this.#totalStalledMs;
  }

  #schedule(): void {
    const next = this.#queue.peek();
    if (next === undefined || this.#stalls > 0 || this.#cancelTimer !== undefined) return;
    this.#cancelTimer = this.#clock.after(next.dueMs - this.#nowMs, () => {
      this.#cancelTimer = undefined;
      this.#queue.shift();
      this.#schedule();
      next.done(false);
    });
  }

  #stopTimer(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }
}

/** Sends through the pipe. Without one, the bytes arrive at once. */
export function through(
  pipe: Pick<Pipe, "send"> | undefined,
  bytes: number,
  done: (isLost: boolean) => void,
): void {
  if (pipe === undefined) done(false);
  else pipe.send(bytes, done);
}
