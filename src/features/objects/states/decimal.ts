import type { StepCounter, Steps } from "./steps.ts";

// A state can hold a bigint of 20 million digits. `BigInt()` and `toString()` would block the node for many seconds, so these
// conversions split the number until each operation is short.

/** The longest number that is converted at once. */
const DIRECT_DIGITS = 16_384;
/** The longest operands of one multiplication. A division takes several times as long, so its operands are shorter. */
const MULTIPLY_BITS = 2_097_152;
const DIVIDE_BITS = MULTIPLY_BITS / 4;
/** With this many more bits of the divisor than the quotient has, an estimate of the quotient is off by one at most. */
const GUARD_BITS = 64;
/** Arithmetic on this many bits takes about as long as one part of a value. */
const BITS_PER_PART = 32;

const bitsOf = (digits: number): number => Math.ceil(digits * Math.log2(10));

export class DecimalConverter {
  readonly #steps: StepCounter;
  readonly #powersOfTen = new Map<number, bigint>();

  constructor(steps: StepCounter) {
    this.#steps = steps;
  }

  /** @param digits without a sign */
  *parse(digits: string): Steps<bigint> {
    if (this.#isDue(bitsOf(Math.min(digits.length, DIRECT_DIGITS)))) yield;
    if (digits.length <= DIRECT_DIGITS) return BigInt(digits);
    const half = digits.length >> 1;
    const high = yield* this.parse(digits.slice(0, -half));
    const shifted = yield* this.#multiply(high, yield* this.#powerOfTen(half), bitsOf(half));
    return shifted + (yield* this.parse(digits.slice(-half)));
  }

  *format(value: bigint): Steps<string> {
    if (value < 0n) return `-${yield* this.format(-value)}`;
    const digits = yield* this.#padded(value, Math.ceil(value.toString(16).length * Math.log10(16)));
    return digits.replace(/^0+(?=\d)/, "");
  }

  *#padded(value: bigint, digits: number): Steps<string> {
    if (this.#isDue(bitsOf(Math.min(digits, DIRECT_DIGITS)))) yield;
    if (digits <= DIRECT_DIGITS) return value.toString().padStart(digits, "0");
    const half = digits >> 1;
    const divisor = yield* this.#powerOfTen(half);
    const [high, low] = yield* this.#divide(value, divisor, bitsOf(half), bitsOf(digits - half));
    return (yield* this.#padded(high, digits - half)) + (yield* this.#padded(low, half));
  }

  *#powerOfTen(exponent: number): Steps<bigint> {
    let power = this.#powersOfTen.get(exponent);
    if (power !== undefined) return power;
    if (exponent <= DIRECT_DIGITS) power = 10n ** BigInt(exponent);
    else {
      const root = yield* this.#powerOfTen(exponent >> 1);
      power = (yield* this.#multiply(root, root, bitsOf(exponent >> 1))) * 10n ** BigInt(exponent % 2);
    }
    this.#powersOfTen.set(exponent, power);
    return power;
  }

  /** Karatsuba's method. @param bits about the size of the larger factor */
  *#multiply(a: bigint, b: bigint, bits: number): Steps<bigint> {
    if (a === 0n || b === 0n) return 0n;
    if (this.#isDue(bits)) yield;
    if (bits <= MULTIPLY_BITS) return a * b;
    const half = bits >> 1;
    const shift = BigInt(half);
    const [aHigh, aLow] = [a >> shift, BigInt.asUintN(half, a)];
    const [bHigh, bLow] = [b >> shift, BigInt.asUintN(half, b)];
    const high = yield* this.#multiply(aHigh, bHigh, half);
    const low = yield* this.#multiply(aLow, bLow, half);
    const middle = (yield* this.#multiply(aHigh + aLow, bHigh + bLow, half)) - high - low;
    return (((high << shift) + middle) << shift) + low;
  }

  /** Finds each half of the quotient from the leading bits of the divisor, as in the method of Burnikel and Ziegler. */
  *#divide(
    value: bigint,
    divisor: bigint,
    divisorBits: number,
    quotientBits: number,
  ): Steps<readonly [quotient: bigint, rest: bigint]> {
    if (this.#isDue(divisorBits)) yield;
    if (divisorBits <= DIVIDE_BITS) {
      const quotient = value / divisor;
      return [quotient, value - quotient * divisor];
    }
    const leadingBits = quotientBits + GUARD_BITS;
    if (divisorBits > leadingBits) {
      const shift = BigInt(divisorBits - leadingBits);
      const [estimate] = yield* this.#divide(value >> shift, divisor >> shift, leadingBits, quotientBits);
      const rest = value - (yield* this.#multiply(estimate, divisor, divisorBits));
      return rest < 0n ? [estimate - 1n, rest + divisor] : [estimate, rest];
    }
    const half = quotientBits >> 1;
    const shift = BigInt(half);
    const [high, carry] = yield* this.#divide(value >> shift, divisor, divisorBits, quotientBits - half);
    const lower = (carry << shift) + BigInt.asUintN(half, value);
    const [low, rest] = yield* this.#divide(lower, divisor, divisorBits, half);
    return [(high << shift) + low, rest];
  }

  #isDue(bits: number): boolean {
    return this.#steps.isDue(bits / BITS_PER_PART);
  }
}
