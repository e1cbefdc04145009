/** The size that states are expected to have before the first one is loaded. */
const FIRST_ESTIMATE_BYTES = 1_048_576;
/** How much of the estimate is left after each load of a smaller state. */
const DECAY = 0.95;
const MOST_LOADS = 1_024;

/** Limits the bytes of the states that one type loads at once. A size is known only after the load, so recent loads give an estimate. */
export class LoadWindow {
  readonly #allowedBytes: number;
  #estimateBytes = FIRST_ESTIMATE_BYTES;
  #loads = 0;
  /** A queue as two stacks. */
  #arriving: (() => void)[] = [];
  #leaving: (() => void)[] = [];

  constructor(allowedBytes: number) {
    this.#allowedBytes = allowedBytes;
  }

  /** Undefined: the load may begin at once. */
  enter(): Promise<void> | undefined {
    if (!this.#hasRoom) return new Promise((resolve) => this.#arriving.push(resolve));
    this.#loads += 1;
    return undefined;
  }

  /** @param bytes of the loaded state. Undefined: nothing was loaded */
  leave(bytes: number | undefined): void {
    this.#loads -= 1;
    if (bytes !== undefined) this.#estimateBytes = Math.max(bytes, this.#estimateBytes * DECAY);
    while (this.#hasRoom && this.#leaving.length + this.#arriving.length > 0) {
      if (this.#leaving.length === 0) [this.#leaving, this.#arriving] = [this.#arriving.reverse(), []];
      this.#loads += 1;
      this.#leaving.pop()?.();
    }
  }

  get #hasRoom(): boolean {
    return this.#loads < MOST_LOADS && this.#loads * this.#estimateBytes < this.#allowedBytes;
  }
}
