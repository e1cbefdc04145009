import type { ResolverOutcome } from "../../../src/global/clash-coordinator.ts";
import { keepNewest, keepOldest } from "../../../src/resolve/resolvers.ts";
import type { Clash, Verdict } from "../../../src/resolve/types.ts";
import type { ResolverBehaviour } from "../plan.ts";

/** Returns the outcome of a clash resolver with the given behaviour, or undefined if it never answers. */
export function simulateResolver(
  behaviour: ResolverBehaviour,
  clash: Clash,
  roll: number,
): ResolverOutcome | undefined {
  switch (behaviour) {
    case "oldest":
      return resolverOutcomeOf(keepOldest(clash) as Verdict);
    case "newest":
      return resolverOutcomeOf(keepNewest(clash) as Verdict);
    case "notify":
      return keepContender(clash, clash.contenders.length - 1, "notify");
    case "none":
      return { kind: "none", notify: roll < 0.5 };
    case "moody":
      if (roll < 0.1) return { kind: "none", notify: true };
      return keepContender(clash, Math.floor(roll * clash.contenders.length), roll < 0.5 ? "notify" : "exit");
    case "throws":
    case "junk":
      return { kind: "failed" };
    case "never":
      return undefined;
  }
}

function keepContender(clash: Clash, index: number, losers: "exit" | "notify"): ResolverOutcome {
  const winner = clash.contenders[index]?.pid;
  return winner === undefined ? { kind: "failed" } : { kind: "keep", winner, meta: undefined, losers };
}

function resolverOutcomeOf(verdict: Verdict): ResolverOutcome {
  if (verdict.keep === "none") return { kind: "none", notify: "notify" in verdict && verdict.notify };
  return {
    kind: "keep",
    winner: verdict.keep,
    meta: undefined,
    losers: "losers" in verdict ? verdict.losers : "exit",
  };
}
