// Pids and stamps are numbers in base 36, and each registration reads and writes several. These make no texts on the way.

const ZERO = 0x30;
const A = 0x61;

/** @param text digits and lower-case letters from `start` to `end` */
export function readBase36(text: string, start: number, end: number): number {
  let value = 0;
  for (let index = start; index < end; index += 1) {
    const unit = text.charCodeAt(index);
    value = value * 36 + (unit < A ? unit - ZERO : unit - A + 10);
  }
  return value;
}

/** The character code of one digit of a whole number below 2^31. @param place 0 for the last digit */
export function base36Digit(value: number, place: number): number {
  const digit = ((value / (PLACES[place] as number)) | 0) % 36;
  return digit < 10 ? ZERO + digit : A + digit - 10;
}

const PLACES = [1, 36, 36 ** 2, 36 ** 3, 36 ** 4];
