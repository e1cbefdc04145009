import { NodeDownError, TimeoutError } from "../../kernel/errors/errors.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { type Cancel, capTimeout, FOREVER_MS, monotonicNow } from "../../kernel/time/clock.ts";
import { formatOperation, Wait, type WaitOptions } from "../../runtime/waiting/waits.ts";
import type { Shell } from "../shell.ts";

const DROPPED_HINT = " Messages that waited for a name to move were dropped. The log has the name.";

interface FlushedOptions {
  /** Resolves when the messages that wait for a holder have reached the outbox. */
  readonly held?: Promise<unknown> | undefined;
  /** True to wait only until the bus has the messages, as a check of the bus does. */
  readonly isOnlyBus?: boolean;
  /** True if the caller gave no timeout. The default must leave a silent receiver the time to return or to be declared down. */
  readonly outlastsSilence?: boolean;
}

/** Waits until the receivers' nodes have everything sent so far or are down, across any number of reconnects. */
export class FlushedWait extends Wait<void> {
  readonly #shell: Shell;
  readonly #isOnlyBus: boolean;
  readonly #outlastsSilence: boolean;
  #cancelRetry: Cancel | undefined;
  #cancelExtension: Cancel | undefined;

  constructor(shell: Shell, wait: WaitOptions, options: FlushedOptions = {}) {
    super(shell.parts.core.waits, wait);
    const { held, isOnlyBus = false, outlastsSilence = false } = options;
    this.#shell = shell;
    this.#isOnlyBus = isOnlyBus;
    this.#outlastsSilence = outlastsSilence;
    if (held === undefined) this.#attempt();
    else
      held.then(
        () => this.settled || this.#attempt(),
        (error: unknown) => this.reject(error),
      );
  }

  override expire(): void {
    const { clock, failureDetection } = this.#shell.parts.core;
    if (this.#outlastsSilence && this.#overdue.length > 0)
      this.#cancelExtension = clock.after(failureDetection.deadAfterMs, () => super.expire());
    else super.expire();
  }

  protected override timeoutError(operation: string, timeoutMs: number): TimeoutError {
    const extensionMs =
      this.#cancelExtension === undefined ? 0 : this.#shell.parts.core.failureDetection.deadAfterMs;
    return new TimeoutError(operation, timeoutMs + extensionMs, this.#overdue);
  }

  protected override onSettled(): void {
    this.#cancelRetry?.();
    this.#cancelExtension?.();
  }

  /** Without the bus, no receiver is to blame. */
  get #overdue(): readonly NodeId[] {
    const { outbox } = this.#shell.parts.core;
    return this.#isOnlyBus || !outbox.isFlowing ? [] : outbox.flow.repair.receipts.overdue;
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
  await new FlushedWait(shell, { ...options, timeoutMs }, { outlastsSilence: true }).promise;
}

/**
 * Ends as `flushed` does, unless a receiver is lost meanwhile. That error waits for the other receivers, so that a caller who catches
 * it is still slowed down to their pace.
 *
 * @throws NodeDownError
 */
export async function rejectOnLoss(shell: Shell, flushed: Promise<unknown>): Promise<void> {
  let lost: NodeId | undefined;
  const cancel = shell.parts.core.outbox.flow.repair.receipts.onLoss((node) => (lost ??= node));
  try {
    await flushed;
  } finally {
    cancel();
  }
  if (lost !== undefined) throw new NodeDownError(lost, "unconfirmed");
}
