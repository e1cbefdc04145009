import { INVARIANT_JOBS_ARE_HANDED_OVER } from "../../../tools/sim/families/invariants.ts";
import type { Mutant } from "./mutant.ts";

/** Bugs in families of singletons. */
export const FAMILIES: readonly Mutant[] = [
  {
    name: "families: a host that leaves does not wait for its jobs' successors",
    tier: "families",
    edits: [
      {
        file: "src/features/singleton/family/family-host.ts",
        find: "this.#candidates.size > 0",
        replace: "false",
      },
    ],
    detectedBy: [INVARIANT_JOBS_ARE_HANDED_OVER],
    seeds: 30,
  },
];
