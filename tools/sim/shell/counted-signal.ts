/** A signal that may never abort, and so must not be kept by those who do not need it any more. */
export class CountedSignal {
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

  /** How many have begun to listen and not ended that. */
  get listeners(): number {
    return this.#listeners;
  }

  abort(reason?: unknown): void {
    this.#controller.abort(reason);
  }
}
