import { INVARIANT_JOBS_ARE_HANDED_OVER } from "../../../tools/sim/families/invariants.ts";
import type { Mutant } from "./mutant.ts";

/** Bugs in families of singletons. */
export const FAMILIES: readonly Mutant[] = [
  {
    name: "families: a start that fails drops the state that it received",
    tier: "families",
    edits: [
      {
        file: "src/features/singleton/singleton.ts",
        find: "if (!lost.aborted) await this.#handover.offer(state);",
        replace: "",
      },
    ],
    detectedBy: [INVARIANT_JOBS_ARE_HANDED_OVER],
    seeds: 60,
  },
  {
    name: "families: a job that keeps failing starts without its state",
    tier: "families",
    edits: [
      {
        file: "src/features/singleton/singleton.ts",
        find: "handed: state?.mutableCopy() as T | undefined,",
        replace: "handed: this.#failures > 2 ? undefined : (state?.mutableCopy() as T | undefined),",
      },
    ],
    detectedBy: [INVARIANT_JOBS_ARE_HANDED_OVER],
    seeds: 60,
  },
];
