/**
 * Multiplexes this node's abort callbacks onto one listener per signal. Node.js warns of a leak above ten listeners, but it is
 * normal for many calls to share a signal.
 */
export class AbortListeners {
  readonly #bySignal = new Map<AbortSignal, SignalListeners>();

  get size(): number {
    return this.#bySignal.size;
  }

  /** @param onAbort called once, if the signal aborts before `remove` */
  add(signal: AbortSignal, onAbort: () => void): void {
    const listening = this.#bySignal.get(signal) ?? this.#listen(signal);
    listening.callbacks.add(onAbort);
  }

  remove(signal: AbortSignal, onAbort: () => void): void {
    const listening = this.#bySignal.get(signal);
    if (listening === undefined || !listening.callbacks.delete(onAbort) || listening.callbacks.size > 0)
      return;
    this.#bySignal.delete(signal);
    signal.removeEventListener("abort", listening.run);
  }

  #listen(signal: AbortSignal): SignalListeners {
    const callbacks = new Set<() => void>();
    const run = (): void => {
      this.#bySignal.delete(signal);
      for (const callback of [...callbacks]) callback();
    };
    const listening = { callbacks, run };
    this.#bySignal.set(signal, listening);
    signal.addEventListener("abort", run, { once: true });
    return listening;
  }
}

interface SignalListeners {
  readonly callbacks: Set<() => void>;
  readonly run: () => void;
}
