import type { Cancel } from "../../../kernel/time/clock.ts";
import { isPlainObject } from "../../../kernel/validation/unknown-fields.ts";
import { monotonicMs, systemClock } from "../clock-and-random.ts";
import type { ClientMessage } from "../protocol/messages.ts";

/** An event that its connection has only just let through still gets this long to start. */
const MIN_WAIT_MS = 100;

/** The channel that a queue works for. Its functions must not throw or reject. */
interface Runner {
  /** While this is false, events wait. Call `resume` when it changes. */
  isReady(): boolean;
  /** The next event waits for the result, if that is a promise. */
  run(message: ClientMessage, waitedMs: number): Promise<void> | void;
  /** @param runningMs the age of the handler that is in the way, or 0 */
  expire(message: ClientMessage, runningMs: number): void;
}

/** Runs the events of one channel one at a time, in order. An event that cannot start within `waitMs` of reaching the server never does. */
export class EventQueue {
  readonly #runner: Runner;
  readonly #waitMs: number;
  readonly #waiting: { readonly message: ClientMessage; readonly arrivedAtMs: number }[] = [];
  #runningSinceMs: number | undefined;
  #cancelTimer: Cancel | undefined;

  constructor(waitMs: number, runner: Runner) {
    this.#waitMs = waitMs;
    this.#runner = runner;
  }

  /** Runs the event synchronously if nothing is in its way. */
  add(message: ClientMessage): void {
    this.#waiting.push({ message, arrivedAtMs: monotonicMs() });
    this.resume();
  }

  /** Removes and returns the events that have not started. */
  take(): ClientMessage[] {
    this.#disarm();
    return this.#waiting.splice(0).map(({ message }) => message);
  }

  resume(): void {
    for (let next = this.#waiting[0]; next !== undefined; next = this.#waiting[0]) {
      const nowMs = monotonicMs();
      const waitedMs = nowMs - next.arrivedAtMs;
      const leftMs = Math.max(MIN_WAIT_MS, this.#waitMs - (next.message.queuedMs ?? 0)) - waitedMs;
      const isLate = leftMs <= 0;
      if (!isLate && (this.#runningSinceMs !== undefined || !this.#runner.isReady())) {
        this.#cancelTimer ??= systemClock().after(leftMs, () => {
          this.#cancelTimer = undefined;
          this.resume();
        });
        return;
      }
      this.#waiting.shift();
      if (isLate) this.#runner.expire(next.message, nowMs - (this.#runningSinceMs ?? nowMs));
      else this.#run(next.message, waitedMs, nowMs);
    }
    this.#disarm();
  }

  #run(message: ClientMessage, waitedMs: number, nowMs: number): void {
    this.#runningSinceMs = nowMs;
    const result = this.#runner.run(message, waitedMs);
    if (result === undefined) this.#runningSinceMs = undefined;
    else
      void result.then(() => {
        this.#runningSinceMs = undefined;
        this.resume();
      });
  }

  #disarm(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }
}

/** Adds the time in the connection's frame queue to a repeated call. With too low an age, one that the object has forgotten would run again. */
export function withAge({ payload, queuedMs = 0 }: ClientMessage): unknown {
  if (!isPlainObject(payload) || typeof payload["ageMs"] !== "number" || payload["ageMs"] < 0) return payload;
  return { ...payload, ageMs: payload["ageMs"] + queuedMs };
}
