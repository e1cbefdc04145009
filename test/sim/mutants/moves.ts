import {
  INVARIANT_GRACEFUL_MOVE_LOSES_NOTHING,
  INVARIANT_HOLDER_GETS_MESSAGES_IN_ORDER,
  INVARIANT_MESSAGES_REACH_NEW_HOLDER,
} from "../../../tools/sim/moves/invariants.ts";
import type { Mutant } from "./mutant.ts";

/** Bugs in the routes of messages to singletons and strict names. */
export const MOVES: readonly Mutant[] = [
  {
    name: "moves: a sender does not wait for a singleton's next holder",
    tier: "moves",
    edits: [
      {
        file: "src/node/routes/sender-machine.ts",
        find: "if (facts.job?.hasCandidate === true)",
        replace: "if (false)",
      },
    ],
    detectedBy: [INVARIANT_GRACEFUL_MOVE_LOSES_NOTHING],
    seeds: 100,
  },
  {
    name: "moves: returned messages queue behind later ones",
    tier: "moves",
    edits: [
      {
        file: "src/node/routes/held-messages.ts",
        find: "(isReturned ? this.#returned : this.#unsent)",
        replace: "this.#unsent",
      },
    ],
    detectedBy: [INVARIANT_HOLDER_GETS_MESSAGES_IN_ORDER],
    seeds: 100,
  },
  {
    name: "moves: a former holder of a strict name drops sends",
    tier: "moves",
    edits: [
      {
        file: "src/node/routes/route-receiver.ts",
        find: "if (origin === undefined) return;",
        replace: "if (origin === undefined || (strictKey !== undefined && reply === undefined)) return;",
      },
    ],
    detectedBy: [INVARIANT_MESSAGES_REACH_NEW_HOLDER],
    seeds: 150,
  },
];
