import type { Clash, Verdict } from "./types.ts";

/**
 * Returns a copy of a resolver's result if it is a valid verdict for this clash, and otherwise undefined. Never throws. Each
 * property is read once, so a getter cannot return a different value after validation.
 *
 * An undefined `meta` counts as omitted, so the winner keeps its metadata.
 */
export function checkVerdict(value: unknown, clash: Clash): Verdict | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  try {
    return readVerdict(value, clash);
  } catch {
    return undefined;
  }
}

function readVerdict(
  value: Partial<Record<"keep" | "meta" | "losers" | "notify", unknown>>,
  clash: Clash,
): Verdict | undefined {
  const keep = value.keep;
  if (keep === "none") {
    const notify = value.notify;
    return typeof notify === "boolean" ? { keep, notify } : undefined;
  }
  const winner = clash.contenders.find((contender) => contender.pid === keep)?.pid;
  const losers = value.losers;
  if (winner === undefined || (losers !== "exit" && losers !== "notify")) return undefined;
  const meta = value.meta;
  return meta === undefined ? { keep: winner, losers } : { keep: winner, meta, losers };
}
