import { type Clock, pause } from "../../../../kernel/time/clock.ts";
import type { StoreResult } from "./send-to-store.ts";

/** Catches a late reply to an attempt that has timed out. Such a reply cuts short the backoff, or the wait for the retry. */
export class LateReply<T> {
  /** The late reply, once it has arrived. */
  reply: { readonly answer: T } | undefined;
  #wake: ((reply: { readonly answer: T }) => void) | undefined;

  /** @param isValid checks on arrival whether the reply can still be used */
  expect(result: StoreResult<T>, isValid = (): boolean => true): void {
    if ("answer" in result) return;
    void result.late?.then((reply) => {
      if (!isValid()) return;
      this.reply ??= reply;
      this.#wake?.(reply);
    });
  }

  async pause(clock: Clock, ms: number, signal?: AbortSignal): Promise<void> {
    if (this.reply === undefined) await this.race(pause(clock, ms, signal));
  }

  /** The result of the work, or the late reply if that comes first. */
  race<R>(work: Promise<R>): Promise<R | { readonly answer: T }> {
    return new Promise((resolve) => {
      this.#wake = resolve;
      void work.then(resolve);
    });
  }
}
