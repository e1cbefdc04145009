import {
  INVARIANT_CALLER_CANCELLATION_ABORTS_SERVICE_METHOD,
  INVARIANT_NO_REQUEST_FAILS_DURING_GRACEFUL_RESTART,
  INVARIANT_REQUEST_REPORTED_AS_NOT_EXECUTED_NEVER_RUNS,
  INVARIANT_SERVICE_CALLS_EXECUTE_AT_MOST_ONCE,
  INVARIANT_SERVICE_DRAIN_WAITS_ONLY_FOR_RUNNING_CALLS,
  INVARIANT_SERVICE_READS_SURVIVE_INSTANCE_CRASHES,
  INVARIANT_SERVICE_RESPECTS_CONCURRENCY_LIMIT,
  INVARIANT_SERVICE_RESPONSES_ARE_NEVER_PARTIAL,
  INVARIANT_SERVICE_STREAM_VALUES_KEEP_ORDER,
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
    [INVARIANT_SERVICE_CALLS_EXECUTE_AT_MOST_ONCE],
    300,
    CALL,
    "this.#mayRepeat && this.route.isRead && this.#runs < MAX_RUNS",
    "this.#runs < MAX_RUNS",
  ),
  defineMutant(
    "a call that times out has the outcome none",
    [INVARIANT_REQUEST_REPORTED_AS_NOT_EXECUTED_NEVER_RUNS],
    300,
    CALL,
    "const isUnknown = this.#hasBegun ||",
    "const isUnknown =",
  ),
  defineMutant(
    "calls to a node that goes down count as not begun",
    [INVARIANT_SERVICE_CALLS_EXECUTE_AT_MOST_ONCE, INVARIANT_REQUEST_REPORTED_AS_NOT_EXECUTED_NEVER_RUNS],
    300,
    "src/runtime/calls.ts",
    "call.reject(call.id > lastReceived ? markNotStarted(error) : error);",
    "call.reject(markNotStarted(error));",
  ),
  defineMutant(
    "the refusal of a closing instance does not say that the call has not begun",
    [INVARIANT_NO_REQUEST_FAILS_DURING_GRACEFUL_RESTART],
    300,
    "src/runtime/reply.ts",
    '{ cause: "noSuchProcess", isNotBegun: true }',
    '{ cause: "noSuchProcess" }',
  ),
  defineMutant(
    "a closing instance does not wait for its methods",
    [INVARIANT_NO_REQUEST_FAILS_DURING_GRACEFUL_RESTART],
    300,
    INSTANCE,
    'void this.#leave("closing")',
    'void Promise.race([this.#leave("closing"), undefined])',
  ),
  defineMutant(
    "a closing instance waits for its deadline",
    [INVARIANT_SERVICE_DRAIN_WAITS_ONLY_FOR_RUNNING_CALLS],
    300,
    INSTANCE,
    'if (this.#phase !== "open" && this.places.running === 0) this.#idle.resolve();',
    "",
  ),
  defineMutant(
    "a drain does not wait until the callers have heard of it",
    [INVARIANT_NO_REQUEST_FAILS_DURING_GRACEFUL_RESTART],
    300,
    "src/node/drain.ts",
    "Promise.all([retired, finish()])",
    "pollUntilDone(shell.parts, isIdle, deadlineMs)",
  ),
  defineMutant(
    "a read is never repeated",
    [INVARIANT_SERVICE_READS_SURVIVE_INSTANCE_CRASHES],
    1_500,
    CALL,
    "const MAX_RUNS = 3;",
    "const MAX_RUNS = 1;",
  ),
  defineMutant(
    "a full instance takes more calls",
    [INVARIANT_SERVICE_RESPECTS_CONCURRENCY_LIMIT],
    300,
    "src/features/services/instance/places.ts",
    "if (this.#free === 0) return false;",
    "",
  ),
  defineMutant(
    "a broken stream ends as if it were complete",
    [INVARIANT_SERVICE_RESPONSES_ARE_NEVER_PARTIAL],
    300,
    READER,
    'throw setOutcome(error, "unknown");',
    "if (this.#stopping.signal.aborted) throw error;\nreturn [[], true];",
  ),
  defineMutant(
    "the value that overflows a batch is sent twice",
    [INVARIANT_SERVICE_STREAM_VALUES_KEEP_ORDER],
    300,
    WRITER,
    "values.splice(-1)",
    "values.slice(-1)",
  ),
  defineMutant(
    "a closed stream does not abort its generator",
    [INVARIANT_CALLER_CANCELLATION_ABORTS_SERVICE_METHOD],
    300,
    WRITER,
    "abortInEmptyContext(this.#controller, error);",
    "",
  ),
];
