import { InvalidArgumentError } from "../../../kernel/errors/errors.ts";
import { checkBoolean, checkWholeNumber } from "../../../kernel/validation/options.ts";
import { checkText } from "../../../kernel/validation/text.ts";
import { looseFields } from "../../../kernel/validation/unknown-fields.ts";
import { checkMethodOptions, keysOf } from "../../../runtime/waiting/wait-options.ts";
import type { SingletonsOptions } from "./types.ts";

const OPTION_KEYS = keysOf<SingletonsOptions>({
  keys: true,
  strict: true,
  replace: true,
  refreshMs: true,
  rebalanceAfterMs: true,
  maxJobsPerNode: true,
  concurrentMoves: true,
});
const DEFAULT_MS = 30_000;
/** The name leaves about as much room for a key. */
const MAX_FAMILY_BYTES = 256;

export interface FamilySettings {
  readonly family: string;
  readonly keys: SingletonsOptions["keys"];
  readonly strict: boolean;
  readonly replace: boolean;
  readonly refreshMs: number;
  readonly rebalanceAfterMs: number;
  readonly maxJobsPerNode: number;
  readonly concurrentMoves: number;
}

/** Checks the arguments of `node.singletons`, except for the keys. @throws InvalidArgumentError */
export function familySettingsOf(family: unknown, options: SingletonsOptions): FamilySettings {
  const { kind, name } =
    typeof family === "string" ? { kind: "names", name: family } : looseFields<"kind" | "name">(family);
  if (kind !== "names")
    throw new InvalidArgumentError("family", family, "a string, or the result of defineNames()");
  if (checkMethodOptions(options, "singletons", OPTION_KEYS) === undefined)
    throw new InvalidArgumentError("options", options, "an object with the option keys");
  const {
    concurrentMoves = 1,
    keys,
    maxJobsPerNode = Number.POSITIVE_INFINITY,
    rebalanceAfterMs = DEFAULT_MS,
    refreshMs = DEFAULT_MS,
    replace = false,
    strict = false,
  } = options;
  checkBoolean("strict", strict);
  checkBoolean("replace", replace);
  checkDuration("refreshMs", refreshMs, 1);
  checkDuration("rebalanceAfterMs", rebalanceAfterMs, 0);
  return {
    family: checkText(name, "family", MAX_FAMILY_BYTES),
    keys,
    strict,
    replace,
    refreshMs,
    rebalanceAfterMs,
    maxJobsPerNode: checkCount("maxJobsPerNode", maxJobsPerNode),
    concurrentMoves: checkCount("concurrentMoves", concurrentMoves),
  };
}

function checkCount(path: string, value: unknown): number {
  return value === Number.POSITIVE_INFINITY ? value : checkWholeNumber(path, value);
}

function checkDuration(path: string, value: unknown, minMs: number): void {
  if (typeof value !== "number" || !(value >= minMs))
    throw new InvalidArgumentError(path, value, `a number of milliseconds of at least ${minMs}, or Infinity`);
}
