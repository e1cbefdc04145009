interface SignalListeners {
  readonly callbacks: Set<() => void>;
  readonly run: () => void;
}

/** Shared by all nodes of an OS process, because they may all get the same signal. */
const bySignal = new WeakMap<AbortSignal, SignalListeners>();

/**
 * Multiplexes abort callbacks onto one listener per signal. Node.js warns of a leak above ten listeners, but it is normal for many
 * calls to share a signal. Each instance counts its own callbacks, so that a leak shows in its node's gauges.
 */
export class AbortListeners {
  size = 0;

  /** @param onAbort called once if the signal aborts, but never after `remove`, even during the abort. It must be removed in either case */
  add(signal: AbortSignal, onAbort: () => void): void {
    (bySignal.get(signal) ?? listen(signal)).callbacks.add(onAbort);
    this.size += 1;
  }

  remove(signal: AbortSignal, onAbort: () => void): void {
    const listening = bySignal.get(signal);
    if (listening === undefined || !listening.callbacks.delete(onAbort)) return;
    this.size -= 1;
    if (listening.callbacks.size > 0) return;
    bySignal.delete(signal);
    signal.removeEventListener("abort", listening.run);
  }
}

function listen(signal: AbortSignal): SignalListeners {
  const callbacks = new Set<() => void>();
  const run = (): void => {
    for (const callback of [...callbacks]) if (callbacks.has(callback)) callback();
  };
  const listening = { callbacks, run };
  bySignal.set(signal, listening);
  signal.addEventListener("abort", run, { once: true });
  return listening;
}

const withoutNode = new AbortListeners();

/** Like `AbortListeners.add`, for code that has no node at hand. Returns the function that removes the callback. */
export function whenAborted(signal: AbortSignal | undefined, onAbort: () => void): (() => void) | undefined {
  if (signal === undefined) return undefined;
  withoutNode.add(signal, onAbort);
  return () => withoutNode.remove(signal, onAbort);
}
