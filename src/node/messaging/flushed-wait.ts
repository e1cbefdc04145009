import { capTimeout, FOREVER_MS, monotonicNow } from "../../kernel/time/clock.ts";
import { Wait, type WaitOptions } from "../../runtime/waiting/waits.ts";
import type { Shell } from "../shell.ts";

/** Waits until the bus has accepted everything sent so far, across any number of reconnects. */
export class FlushedWait extends Wait<void> {
  readonly #shell: Shell;
  #cancelRetry: (() => void) | undefined;

  /** @param held resolves when the messages that wait for a holder have reached the outbox */
  constructor(shell: Shell, options: WaitOptions, held: Promise<unknown> | undefined) {
    super(shell.parts.core.waits, options);
    this.#shell = shell;
    if (held === undefined) this.#attempt();
    else void held.then(() => this.settled || this.#attempt());
  }

  protected override onSettled(): void {
    this.#cancelRetry?.();
  }

  readonly #attempt = (): void => {
    const { outbox } = this.#shell.parts.core;
    const { epoch } = this.#shell.connection;
    outbox.confirm().then(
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
 */
export async function flushAfterHeld(
  shell: Shell,
  options: WaitOptions,
  held: Promise<unknown>,
): Promise<void> {
  const { clock, waits } = shell.parts.core;
  const beganAtMs = monotonicNow(clock);
  const wait = new Wait<void>(waits, { ...options, timeoutMs: FOREVER_MS });
  void held.then(() => wait.resolve());
  await wait.promise;
  const timeoutMs = capTimeout(options.timeoutMs + Math.round(monotonicNow(clock) - beganAtMs));
  await new FlushedWait(shell, { ...options, timeoutMs }, undefined).promise;
}
