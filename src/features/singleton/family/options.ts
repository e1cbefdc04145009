import { InvalidArgumentError } from "../../../kernel/errors/errors.ts";
import { checkWholeNumber } from "../../../kernel/validation/options.ts";
import { checkText } from "../../../kernel/validation/text.ts";
import { looseFields } from "../../../kernel/validation/unknown-fields.ts";
import { checkMethodOptions, keysOf } from "../../../runtime/waiting/wait-options.ts";
import { checkDuration, type JobSettings, jobSettingsOf } from "../job-settings.ts";
import type { SingletonsOptions } from "./types.ts";

const OPTION_KEYS = keysOf<SingletonsOptions>({
  keys: true,
  strict: true,
  replace: true,
  refreshMs: true,
  rebalanceAfterMs: true,
  maxJobsPerNode: true,
  concurrentMoves: true,
  abandonStartMs: true,
});
const DEFAULT_MS = 30_000;
/** The name leaves about as much room for a key. */
const MAX_FAMILY_BYTES = 256;

export interface FamilySettings extends JobSettings {
  readonly family: string;
  readonly keys: SingletonsOptions["keys"];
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
  } = options;
  const job = jobSettingsOf(options);
  checkDuration("refreshMs", refreshMs, 1);
  checkDuration("rebalanceAfterMs", rebalanceAfterMs, 0);
  return {
    family: checkText(name, "family", MAX_FAMILY_BYTES),
    keys,
    ...job,
    refreshMs,
    rebalanceAfterMs,
    maxJobsPerNode: checkCount("maxJobsPerNode", maxJobsPerNode),
    concurrentMoves: checkCount("concurrentMoves", concurrentMoves),
  };
}

function checkCount(path: string, value: unknown): number {
  return value === Number.POSITIVE_INFINITY ? value : checkWholeNumber(path, value);
}
