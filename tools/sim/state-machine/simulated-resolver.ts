import type { ResolverOutcome } from "../../../src/global/clash/clash-coordinator.ts";
import { type NameEntry, pidOf } from "../../../src/global/table/name-entry.ts";
import type { Pid } from "../../../src/kernel/ids.ts";
import { keepNewest, keepOldest } from "../../../src/resolve/resolvers.ts";
import type { Clash, Verdict } from "../../../src/resolve/types.ts";
import type { ConflictResolverBehaviour } from "../plans/plan.ts";

/** Returns the outcome of a clash resolver with the given behaviour, or undefined if it never answers. */
export function simulateConflictResolver(
  behaviour: ConflictResolverBehaviour,
  clash: Clash,
  roll: number,
): ResolverOutcome | undefined {
  switch (behaviour) {
    case "oldest":
      return convertVerdictToResolverOutcome(keepOldest(clash) as Verdict);
    case "newest":
      return convertVerdictToResolverOutcome(keepNewest(clash) as Verdict);
    case "notify":
      return chooseConflictWinner(clash, clash.contenders.length - 1, "notify");
    case "none":
      return { kind: "none", notify: roll < 0.5 };
    case "moody":
      if (roll < 0.1) return { kind: "none", notify: true };
      return chooseConflictWinner(
        clash,
        Math.floor(roll * clash.contenders.length),
        roll < 0.5 ? "notify" : "exit",
      );
    case "throws":
    case "junk":
      return { kind: "failed" };
    case "never":
      return undefined;
  }
}

/**
 * Returns the process that must keep the name, or undefined if the resolver failed. Without a chosen resolver, that is the
 * oldest of the contenders that did not come before the last `reregister`.
 */
export function winnerOf(
  outcome: ResolverOutcome | undefined,
  oldestFirst: readonly NameEntry[],
): Pid | "none" | undefined {
  if (outcome?.kind === "keep") return outcome.winner;
  if (outcome?.kind !== "default") return outcome?.kind === "none" ? "none" : undefined;
  const callOf = ({ takeover }: NameEntry) => takeover && `${takeover.stamp} ${takeover.caller}`;
  const lastCall =
    oldestFirst
      .flatMap((entry) => callOf(entry) ?? [])
      .sort()
      .at(-1) ?? "";
  const winner = oldestFirst.find((entry) => (callOf(entry) ?? `${entry.stamp}~`) >= lastCall);
  return winner && pidOf(winner);
}

function chooseConflictWinner(clash: Clash, index: number, losers: "exit" | "notify"): ResolverOutcome {
  const winner = clash.contenders[index]?.pid;
  return winner === undefined ? { kind: "failed" } : { kind: "keep", winner, meta: undefined, losers };
}

function convertVerdictToResolverOutcome(verdict: Verdict): ResolverOutcome {
  if (verdict.keep === "none") return { kind: "none", notify: "notify" in verdict && verdict.notify };
  return {
    kind: "keep",
    winner: verdict.keep,
    meta: undefined,
    losers: "losers" in verdict ? verdict.losers : "exit",
  };
}
