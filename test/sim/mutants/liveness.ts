import { INVARIANT_SETTLES, INVARIANT_SHOWS } from "../../../tools/sim/liveness/invariants.ts";
import type { Mutant } from "./mutant.ts";

const LOST_CALLS = "src/runtime/calls/lost-calls.ts";

/** Bugs that show only on a busy node, or if frames vanish without a reconnect. */
export const LIVENESS: readonly Mutant[] = [
  {
    name: "silent loss: a lost call is found only after a reconnect",
    tier: "liveness",
    edits: [{ file: LOST_CALLS, find: "this.ask(readers, calls);", replace: "" }],
    detectedBy: [INVARIANT_SETTLES],
    seeds: 40,
  },
  {
    name: "silent loss: a lost cancellation is not repeated",
    tier: "liveness",
    edits: [{ file: LOST_CALLS, find: "this.#repeatCancellations(new Set(readers));", replace: "" }],
    detectedBy: [INVARIANT_SHOWS],
    seeds: 400,
  },
];
