// Each frame and each registration reads and writes timestamps in base 36. With `toString(36)` and `parseInt`, which leave optimized
// code and allocate strings, a remote call takes several percent longer.

const ZERO = 0x30;
const A = 0x61;

/** True if the text has only digits and lower-case letters. A loop, because entering a regular expression takes longer. */
export function isBase36(text: string): boolean {
  for (let index = 0; index < text.length; index += 1) {
    const unit = text.charCodeAt(index);
    if (unit < ZERO || unit >= A + 26 || (unit >= ZERO + 10 && unit < A)) return false;
  }
  return true;
}

/**
 * Parses a base-36 number.
 *
 * @param text has only digits and lower-case letters from `start` to `end`
 */
export function readBase36(text: string, start: number, end: number): number {
  let value = 0;
  for (let index = start; index < end; index += 1) {
    const unit = text.charCodeAt(index);
    value = value * 36 + (unit < A ? unit - ZERO : unit - A + 10);
  }
  return value;
}

/** Fills `units` from `start` to `end` with the character codes of the last digits of a number below 2^31, rounded down. */
export function writeBase36(value: number, units: number[], start: number, end: number): void {
  for (let index = end - 1, rest = value | 0; index >= start; index -= 1, rest = (rest / 36) | 0) {
    const digit = rest % 36;
    units[index] = digit < 10 ? ZERO + digit : A + digit - 10;
  }
}
