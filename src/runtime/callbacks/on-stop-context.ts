import { AsyncLocalStorage } from "node:async_hooks";
import type { Clock } from "../../kernel/time/clock.ts";
import { withStore } from "../../kernel/user-code.ts";
import { FINISH_MS } from "../waiting/stop-times.ts";

/** Shared by all nodes of the process, because a hook may call through another node than its own. */
const storage = new AsyncLocalStorage<OnStopContext>();
const open = new Set<OnStopContext>();

/**
 * The async context of an object's `onStop`, or of a callback that an `onStop` waits for. It identifies their calls through the
 * node, which name no caller. Timers and connections that inherit it stop counting once it is closed.
 */
export class OnStopContext {
  readonly #onWaiting: ((isWaiting: boolean) => void) | undefined;
  #calls = 0;

  /** @param onWaiting called when the first call of the context is sent, and when none is left */
  constructor(onWaiting?: (isWaiting: boolean) => void) {
    this.#onWaiting = onWaiting;
  }

  run(callback: () => unknown): unknown {
    open.add(this);
    return withStore(storage, this, callback);
  }

  /** Counts a call that was made in this context, until it settles. */
  track(call: Promise<unknown>): void {
    if (this.#onWaiting === undefined) return;
    this.#count(1);
    const settled = (): void => this.#count(-1);
    call.then(settled, settled);
  }

  close(): void {
    if (!open.delete(this)) return;
    this.#onWaiting?.(false);
    // Up to Node.js 22, an enabled `AsyncLocalStorage` slows down every promise of the process.
    if (open.size === 0) storage.disable();
  }

  #count(change: number): void {
    const wasWaiting = this.#calls > 0;
    this.#calls += change;
    if (open.has(this) && wasWaiting !== this.#calls > 0) this.#onWaiting?.(!wasWaiting);
  }
}

export function currentOnStopContext(): OnStopContext | undefined {
  const context = open.size === 0 ? undefined : storage.getStore();
  return context !== undefined && open.has(context) ? context : undefined;
}

/** Runs a handler or read that an `onStop` waits for, in a context that closes when it has finished. */
export function runForOnStop(clock: Clock, callback: () => unknown): unknown {
  const context = new OnStopContext();
  // No `onStop` is awaited for longer, and a callback that never settles must not keep its context open.
  const cancel = clock.after(FINISH_MS, () => context.close());
  const close = (): void => {
    cancel();
    context.close();
  };
  let result: unknown;
  try {
    result = context.run(callback);
    return result;
  } finally {
    if (result instanceof Promise) result.then(close, close);
    else close();
  }
}
