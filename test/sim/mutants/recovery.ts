import type { Mutant } from "./mutant.ts";

/** Bugs that show only once a fault has caused a backlog. */
export const RECOVERY: readonly Mutant[] = [
  {
    name: "a release wakes the last waiter for a name instead of the first",
    tier: "recovery",
    edits: [
      {
        file: "src/node/scopes/waiting-registrations.ts",
        find: "this.waiters.oldest?.sleep?.wake();",
        replace: "this.waiters.newest?.sleep?.wake();",
      },
    ],
    detectedBy: ["the backlog returns to zero once the faults have ended"],
    seeds: 30,
  },
];
