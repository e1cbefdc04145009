import type { Cancel, Clock } from "../../kernel/clock.ts";

/** How long an attempt may show no progress before the next one starts in parallel. */
const HEAD_START_MS = 250;

export interface Attempt {
  /** Aborted when another attempt has succeeded, or the caller has aborted. */
  readonly signal: AbortSignal;
  /** Reports progress, so that the next attempt starts only if this one fails. */
  onProgress(): void;
}

/**
 * Tries the items in order, and resolves with the first success. The next attempt starts when one fails or shows no progress.
 *
 * @param discard disposes of the result of an attempt that succeeded too late
 * @throws AggregateError with all errors in order if every attempt fails, or the signal's reason if it aborts
 */
export function firstSuccessful<T, R>(
  items: readonly T[],
  attempt: (item: T, attempt: Attempt) => Promise<R>,
  discard: (late: R) => void,
  options: { readonly clock: Clock; readonly signal: AbortSignal },
): Promise<R> {
  const { clock, signal } = options;
  return new Promise((resolve, reject) => {
    const controller = new AbortController();
    const failures: unknown[] = [];
    let started = 0;
    let failed = 0;
    let cancel: Cancel = () => undefined;
    const finish = (settle: () => void): void => {
      cancel();
      signal.removeEventListener("abort", onAbort);
      settle();
      controller.abort();
    };
    const onAbort = (): void => finish(() => reject(signal.reason));
    const beginNext = (): void => {
      cancel();
      const index = started;
      const item = items[index];
      if (item === undefined || controller.signal.aborted) return;
      started += 1;
      cancel = clock.after(HEAD_START_MS, beginNext);
      attempt(item, { signal: controller.signal, onProgress: () => cancel() }).then(
        (result) => {
          if (controller.signal.aborted) discard(result);
          else finish(() => resolve(result));
        },
        (error: unknown) => {
          if (controller.signal.aborted) return;
          failures[index] = error;
          failed += 1;
          if (failed === items.length) finish(() => reject(new AggregateError(failures)));
          else beginNext();
        },
      );
    };
    signal.addEventListener("abort", onAbort, { once: true });
    if (signal.aborted) onAbort();
    else beginNext();
  });
}
