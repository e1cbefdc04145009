import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { checkBoolean } from "../../kernel/validation/options.ts";
import type { SingletonOptions } from "./types.ts";

/** The checked options that `node.singleton` and `node.singletons` share. */
export interface JobSettings {
  readonly strict: boolean;
  readonly replace: boolean;
  readonly abandonStartMs: number | undefined;
}

/** @throws InvalidArgumentError */
export function jobSettingsOf(options: SingletonOptions): JobSettings {
  const { abandonStartMs } = options;
  const strict = options.strict ?? false;
  const replace = options.replace ?? false;
  checkBoolean("strict", strict);
  checkBoolean("replace", replace);
  if (abandonStartMs !== undefined) checkDuration("abandonStartMs", abandonStartMs, 0);
  return { strict, replace, abandonStartMs };
}

export function checkDuration(path: string, value: unknown, minMs: number): void {
  if (typeof value !== "number" || !(value >= minMs))
    throw new InvalidArgumentError(path, value, `a number of milliseconds of at least ${minMs}, or Infinity`);
}
