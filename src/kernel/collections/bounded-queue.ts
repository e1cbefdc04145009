import { invariant } from "../errors/errors.ts";

/** Minimum size of the ring buffer. Shrinking it further would save too little. */
const MIN_RING_SIZE = 16;
/** A ring buffer of up to this size shrinks only when the queue is empty. */
const SMALL_RING_SIZE = 1_024;

/**
 * A FIFO queue with a maximum length and amortized constant-time operations. Memory allocated for a burst is released as the
 * queue drains.
 */
export class BoundedQueue<T> {
  readonly capacity: number;
  // Ring buffer: `#length` items starting at `#head`, wrapping around. Its size is a power of two, so a bit mask replaces modulo.
  #ring: (T | undefined)[] = new Array<T | undefined>(MIN_RING_SIZE);
  #head = 0;
  #length = 0;

  /** @param capacity omit it if the owner limits the queue by other means, such as a budget of bytes */
  constructor(capacity = Number.MAX_SAFE_INTEGER) {
    invariant(Number.isInteger(capacity) && capacity >= 1, "a queue's capacity is a whole number from 1");
    this.capacity = capacity;
  }

  get length(): number {
    return this.#length;
  }

  /** Appends the item. Returns false, without adding it, if the queue is full. */
  push(item: T): boolean {
    const length = this.#length;
    if (length === this.capacity) return false;
    if (length === this.#ring.length) this.#resize(length * 2);
    const ring = this.#ring;
    ring[(this.#head + length) & (ring.length - 1)] = item;
    this.#length = length + 1;
    return true;
  }

  /** Returns the oldest item without removing it. */
  peek(): T | undefined {
    return this.#ring[this.#head];
  }

  /** Removes and returns the oldest item, or undefined if the queue is empty. */
  shift(): T | undefined {
    if (this.#length === 0) return undefined;
    const ring = this.#ring;
    const head = this.#head;
    const item = ring[head];
    ring[head] = undefined;
    this.#head = (head + 1) & (ring.length - 1);
    // Shrink at a quarter full, not at half, so that a queue whose length oscillates is not resized on every operation.
    const length = --this.#length;
    if (length === 0 && ring.length > MIN_RING_SIZE) this.clear();
    else if (ring.length > SMALL_RING_SIZE && 4 * length <= ring.length) this.#resize(ring.length / 2);
    return item;
  }

  /** Iterates from the oldest item to the newest. */
  *[Symbol.iterator](): IterableIterator<T> {
    for (let index = 0; index < this.#length; index += 1)
      yield this.#ring[(this.#head + index) & (this.#ring.length - 1)] as T;
  }

  clear(): void {
    this.#ring = new Array<T | undefined>(MIN_RING_SIZE);
    this.#head = 0;
    this.#length = 0;
  }

  #resize(ringSize: number): void {
    const ring = new Array<T | undefined>(ringSize);
    for (let index = 0; index < this.#length; index += 1) {
      ring[index] = this.#ring[(this.#head + index) & (this.#ring.length - 1)];
    }
    this.#ring = ring;
    this.#head = 0;
  }
}
