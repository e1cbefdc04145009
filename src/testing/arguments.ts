import { InvalidArgumentError } from "../kernel/errors.ts";

/** @throws InvalidArgumentError unless the value is a finite number of milliseconds, and at least `least` */
export function checkMs(path: string, value: number, least = 0): number {
  if (typeof value === "number" && Number.isFinite(value) && value >= least) return value;
  throw new InvalidArgumentError(path, value, `a number of milliseconds from ${least}`);
}

/** @throws InvalidArgumentError unless the value is an integer from 1 to `most` */
export function checkCount(path: string, value: number, most: number): number {
  if (Number.isInteger(value) && value >= 1 && value <= most) return value;
  throw new InvalidArgumentError(path, value, `a whole number from 1 to ${most}`);
}
