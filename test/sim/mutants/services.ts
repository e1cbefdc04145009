import {
  ANSWERS_ARE_COMPLETE,
  CALLS_BEGIN_AT_MOST_ONCE,
  CONCURRENCY_IS_LIMITED,
  DRAINS_ARE_SHORT,
  GRACEFUL_REPLACEMENTS_FAIL_NOTHING,
  OUTCOME_NONE_NEVER_BEGINS,
  READS_SURVIVE_CRASHES,
  SIGNALS_FOLLOW_CALLERS,
  STREAM_VALUES_KEEP_ORDER,
} from "../../../tools/sim/services/invariants.ts";
import type { Mutant } from "./mutant.ts";

const CALL = "src/features/services/caller/service-call.ts";
const READER = "src/features/services/caller/stream-reader.ts";
const INSTANCE = "src/features/services/instance/instance.ts";
const WRITER = "src/features/services/instance/stream-writer.ts";

function defineMutant(
  name: string,
  detectedBy: readonly string[],
  seeds: number,
  file: string,
  find: string,
  replace: string,
): Mutant {
  return { name: `services: ${name}`, tier: "services", edits: [{ file, find, replace }], detectedBy, seeds };
}

/** Bugs in services, and in the outcomes of calls that they rely on. */
export const SERVICES: readonly Mutant[] = [
  defineMutant(
    "a call is repeated like a read",
    [CALLS_BEGIN_AT_MOST_ONCE],
    300,
    CALL,
    "this.#mayRepeat && this.route.isRead && this.#runs < MAX_RUNS",
    "this.#runs < MAX_RUNS",
  ),
  defineMutant(
    "a call that times out has the outcome none",
    [OUTCOME_NONE_NEVER_BEGINS],
    300,
    CALL,
    "const isUnknown = this.#hasBegun ||",
    "const isUnknown =",
  ),
  defineMutant(
    "calls to a node that goes down count as not begun",
    [CALLS_BEGIN_AT_MOST_ONCE, OUTCOME_NONE_NEVER_BEGINS],
    300,
    "src/runtime/calls.ts",
    "call.reject(call.id > lastReceived ? markNotStarted(error) : error);",
    "call.reject(markNotStarted(error));",
  ),
  defineMutant(
    "the refusal of a closing instance does not say that the call has not begun",
    [GRACEFUL_REPLACEMENTS_FAIL_NOTHING],
    300,
    "src/runtime/reply.ts",
    '{ cause: "noSuchProcess", isNotBegun: true }',
    '{ cause: "noSuchProcess" }',
  ),
  defineMutant(
    "a closing instance does not wait for its methods",
    [GRACEFUL_REPLACEMENTS_FAIL_NOTHING],
    300,
    INSTANCE,
    'void this.#leave("closing")',
    'void Promise.race([this.#leave("closing"), undefined])',
  ),
  defineMutant(
    "a closing instance waits for its deadline",
    [DRAINS_ARE_SHORT],
    300,
    INSTANCE,
    'if (this.#phase !== "open" && this.places.running === 0) this.#idle.resolve();',
    "",
  ),
  defineMutant(
    "a drain does not wait until the callers have heard of it",
    [GRACEFUL_REPLACEMENTS_FAIL_NOTHING],
    300,
    "src/node/drain.ts",
    "Promise.all([retired, finish()])",
    "pollUntilDone(shell.parts, isIdle, deadlineMs)",
  ),
  defineMutant(
    "a read is never repeated",
    [READS_SURVIVE_CRASHES],
    1_500,
    CALL,
    "const MAX_RUNS = 3;",
    "const MAX_RUNS = 1;",
  ),
  defineMutant(
    "a full instance takes more calls",
    [CONCURRENCY_IS_LIMITED],
    300,
    "src/features/services/instance/places.ts",
    "if (this.#free === 0) return false;",
    "",
  ),
  defineMutant(
    "a broken stream ends as if it were complete",
    [ANSWERS_ARE_COMPLETE],
    300,
    READER,
    'throw setOutcome(error, "unknown");',
    "if (this.#stopping.signal.aborted) throw error;\nreturn [[], true];",
  ),
  defineMutant(
    "the value that overflows a batch is sent twice",
    [STREAM_VALUES_KEEP_ORDER],
    300,
    WRITER,
    "values.splice(-1)",
    "values.slice(-1)",
  ),
  defineMutant(
    "a closed stream does not abort its generator",
    [SIGNALS_FOLLOW_CALLERS],
    300,
    WRITER,
    "abortInEmptyContext(this.#controller, error);",
    "",
  ),
];
