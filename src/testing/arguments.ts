import { InvalidArgumentError } from "../kernel/errors/errors.ts";

/** @throws InvalidArgumentError unless the value is a finite number of milliseconds, and at least `min` */
export function checkMs(path: string, value: number, min = 0): number {
  if (typeof value === "number" && Number.isFinite(value) && value >= min) return value;
  throw new InvalidArgumentError(path, value, `a number of milliseconds from ${min}`);
}
