/** An abort signal that counts its listeners, to detect listener leaks on long-lived signals. */
export class ListenerCountingSignal {
  readonly signal: AbortSignal;
  readonly #abortController = new AbortController();
  #listenerCount = 0;

  constructor() {
    const { signal } = this.#abortController;
    this.signal = signal;
    const add = signal.addEventListener.bind(signal);
    const remove = signal.removeEventListener.bind(signal);
    signal.addEventListener = (...args: Parameters<typeof add>) => {
      this.#listenerCount += 1;
      add(...args);
    };
    signal.removeEventListener = (...args: Parameters<typeof remove>) => {
      this.#listenerCount -= 1;
      remove(...args);
    };
  }

  /** The number of listeners that were added and not yet removed. */
  get listenerCount(): number {
    return this.#listenerCount;
  }

  abort(reason?: unknown): void {
    this.#abortController.abort(reason);
  }
}
