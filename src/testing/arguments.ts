import { InvalidArgumentError } from "../kernel/errors.ts";

/** @throws InvalidArgumentError unless the value is a finite number of milliseconds, and at least `min` */
export function checkMs(path: string, value: number, min = 0): number {
  if (typeof value === "number" && Number.isFinite(value) && value >= min) return value;
  throw new InvalidArgumentError(path, value, `a number of milliseconds from ${min}`);
}

/** @throws InvalidArgumentError unless the value is an integer from 1 to `max` */
export function checkCount(path: string, value: number, max: number): number {
  if (Number.isInteger(value) && value >= 1 && value <= max) return value;
  throw new InvalidArgumentError(path, value, `a whole number from 1 to ${max}`);
}
