import { randomFillSync } from "node:crypto";
import type { Random } from "./random.ts";

/** How many random numbers are fetched from the operating system at once. */
const POOL_SIZE = 256;

/** Random numbers from the operating system, fetched in batches. Forks need no seed, because all draws are independent. */
export class SystemRandom implements Random {
  readonly #pool = new Uint32Array(POOL_SIZE);
  #next = POOL_SIZE;

  u32(): number {
    if (this.#next === POOL_SIZE) {
      randomFillSync(this.#pool);
      this.#next = 0;
    }
    const drawn = this.#pool[this.#next] as number;
    // Erase the number from the pool, because it may become part of an incarnation or a nonce.
    this.#pool[this.#next] = 0;
    this.#next += 1;
    return drawn;
  }

  fork(_label: string): Random {
    return new SystemRandom();
  }
}
