import { type Clock, pause } from "../../../kernel/clock.ts";
import type { StoreAnswer } from "./ask-store.ts";

/** Waits between and for the tries of one request, until a try that has timed out is answered after all. */
export class LateReply<T> {
  /** Set when it has come. */
  reply: { readonly answer: T } | undefined;
  #wake: ((reply: { readonly answer: T }) => void) | undefined;

  /** @param isValid whether the reply can still be used when it comes */
  expect(asked: StoreAnswer<T>, isValid = (): boolean => true): void {
    if ("answer" in asked) return;
    void asked.late?.then((reply) => {
      if (!isValid()) return;
      this.reply ??= reply;
      this.#wake?.(reply);
    });
  }

  async pause(clock: Clock, ms: number): Promise<void> {
    if (this.reply === undefined) await this.or(pause(clock, ms));
  }

  /** The result of the work, or the late reply if that comes first. */
  or<R>(work: Promise<R>): Promise<R | { readonly answer: T }> {
    return new Promise((resolve) => {
      this.#wake = resolve;
      void work.then(resolve);
    });
  }
}
