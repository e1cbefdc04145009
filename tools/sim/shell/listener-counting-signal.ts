/** An abort signal that counts its listeners, to detect listener leaks on long-lived signals. */
export class ListenerCountingSignal {
  readonly signal: AbortSignal;
  readonly #controller = new AbortController();
  #listeners = 0;

  constructor() {
    const { signal } = this.#controller;
    this.signal = signal;
    const add = signal.addEventListener.bind(signal);
    const remove = signal.removeEventListener.bind(signal);
    signal.addEventListener = (...args: Parameters<typeof add>) => {
      this.#listeners += 1;
      add(...args);
    };
    signal.removeEventListener = (...args: Parameters<typeof remove>) => {
      this.#listeners -= 1;
      remove(...args);
    };
  }

  /** The number of listeners that were added and not yet removed. */
  get listeners(): number {
    return this.#listeners;
  }

  abort(reason?: unknown): void {
    this.#controller.abort(reason);
  }
}
