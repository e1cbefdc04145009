import { TimeoutError } from "../../kernel/errors/errors.ts";
import { capTimeout, FOREVER_MS, monotonicNow } from "../../kernel/time/clock.ts";
import { formatOperation, Wait, type WaitOptions } from "../../runtime/waiting/waits.ts";
import type { Shell } from "../shell.ts";

const DROPPED_HINT = " Messages that waited for a name to move were dropped. The log has the name.";

/** Waits until the receivers' nodes have everything sent so far, across any number of reconnects. */
export class FlushedWait extends Wait<void> {
  readonly #shell: Shell;
  readonly #isOnlyBus: boolean;
  #cancelRetry: (() => void) | undefined;

  /**
   * @param held resolves when the messages that wait for a holder have reached the outbox
   * @param isOnlyBus true to wait only until the bus has them, as a check of the bus does
   */
  constructor(shell: Shell, options: WaitOptions, held: Promise<unknown> | undefined, isOnlyBus = false) {
    super(shell.parts.core.waits, options);
    this.#shell = shell;
    this.#isOnlyBus = isOnlyBus;
    if (held === undefined) this.#attempt();
    else
      held.then(
        () => this.settled || this.#attempt(),
        (error: unknown) => this.reject(error),
      );
  }

  protected override onSettled(): void {
    this.#cancelRetry?.();
  }

  readonly #attempt = (): void => {
    const { outbox } = this.#shell.parts.core;
    const { epoch } = this.#shell.connection;
    (this.#isOnlyBus ? outbox.confirm() : outbox.confirmReceipt()).then(
      () => this.resolve(),
      () => {
        if (this.settled) return;
        // The bus may have reconnected already.
        if (outbox.isFlowing && this.#shell.connection.epoch !== epoch) this.#attempt();
        else this.#cancelRetry = this.#shell.onceResumed(this.#attempt);
      },
    );
  };
}

/**
 * Like `FlushedWait`, but the timeout starts when the held sends have left, because they have limits of their own. The bus then
 * also gets as much time for their backlog as that took to build up.
 *
 * @param held resolves with false if a send was dropped. The timeout then applies as usual, so that the caller learns of the loss
 */
export async function flushAfterHeld(
  shell: Shell,
  options: WaitOptions,
  held: Promise<boolean>,
): Promise<void> {
  const { clock, waits } = shell.parts.core;
  const beganAtMs = monotonicNow(clock);
  const isSent = await new Wait<boolean>(waits, { ...options, timeoutMs: FOREVER_MS }).follow(held);
  const waitedMs = Math.round(monotonicNow(clock) - beganAtMs);
  if (!isSent && waitedMs > options.timeoutMs)
    throw new TimeoutError(formatOperation(options), waitedMs, [], DROPPED_HINT);
  const timeoutMs = capTimeout(options.timeoutMs + waitedMs);
  await new FlushedWait(shell, { ...options, timeoutMs }, undefined).promise;
}
