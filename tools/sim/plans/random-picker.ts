import { fraction, type Random } from "../../../src/kernel/random.ts";

/** Picks random values from a seeded random stream. */
export class RandomPicker {
  readonly #random: Random;

  constructor(random: Random) {
    this.#random = random;
  }

  nextFloat(): number {
    return fraction(this.#random);
  }

  trueWithProbability(probability: number): boolean {
    return this.nextFloat() < probability;
  }

  /** Returns a random integer in the range, including both ends. */
  integerBetween(min: number, max: number): number {
    return min + Math.floor(this.nextFloat() * (max - min + 1));
  }

  /** Like `integerBetween`, but each order of magnitude is equally likely. @param min at least 1 */
  integerOnLogScale(min: number, max: number): number {
    return Math.floor(min * ((max + 1) / min) ** this.nextFloat());
  }

  pickOneOf<T>(list: readonly T[]): T {
    return list[Math.floor(this.nextFloat() * list.length)] as T;
  }

  /** Returns a random time in whole milliseconds, which keeps plans readable. */
  randomMsInRange([min, max]: readonly [number, number]): number {
    return this.integerBetween(min, max);
  }
}
