import { fraction, type Random } from "../../src/kernel/random.ts";

/** Picks random values from a seeded random stream. */
export class RandomPicker {
  readonly #random: Random;

  constructor(random: Random) {
    this.#random = random;
  }

  fraction(): number {
    return fraction(this.#random);
  }

  withProbability(probability: number): boolean {
    return this.fraction() < probability;
  }

  /** Returns a random integer in the range, including both ends. */
  between(min: number, max: number): number {
    return min + Math.floor(this.fraction() * (max - min + 1));
  }

  pick<T>(list: readonly T[]): T {
    return list[Math.floor(this.fraction() * list.length)] as T;
  }

  /** Returns a random time in whole milliseconds, which keeps plans readable. */
  timeInRangeMs([min, max]: readonly [number, number]): number {
    return this.between(min, max);
  }
}
