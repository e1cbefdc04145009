import { compareText, type NodeId, type Pid } from "../../kernel/ids.ts";
import { MAX_AHEAD_MS, wallMsOf } from "../../kernel/time/hybrid-logical-clock.ts";
import { type NameEntry, pidOf } from "./name-entry.ts";
import type { Takeover } from "./name-ops.ts";

/** A holder whose registration stems from a `reregister`. */
export interface Taker {
  readonly pid: Pid;
  readonly takeover: Takeover;
}

function compare(left: Takeover, right: Takeover): number {
  return compareText(left.stamp, right.stamp) || compareText(left.caller, right.caller);
}

export function laterOf(left: Taker | undefined, right: Taker | undefined): Taker | undefined {
  return left === undefined || (right !== undefined && compare(right.takeover, left.takeover) > 0)
    ? right
    : left;
}

/** Returns the holder with the latest call, of `known` and these entries. */
export function latestTaker(entries: readonly NameEntry[], known?: Taker): Taker | undefined {
  let latest = known;
  for (const entry of entries) {
    const { takeover } = entry;
    if (takeover !== undefined) latest = laterOf(latest, { pid: pidOf(entry), takeover });
  }
  return latest;
}

/** Returns the contenders of a clash that a `reregister` among them would have replaced, had its node seen them. */
export function replacedContenders(contenders: readonly NameEntry[]): readonly NameEntry[] {
  const latest = latestTaker(contenders)?.takeover;
  if (latest === undefined) return [];
  return contenders.filter(({ stamp, takeover }) =>
    takeover === undefined ? stamp < latest.stamp : compare(takeover, latest) < 0,
  );
}

/**
 * True if `held` was called after `call`, which has waited for `waitedMs` and is about to take effect on the node `self`.
 *
 * Stamps of two nodes say nothing within a millisecond. And a later call can lead only by as long as this one has waited, so a much
 * greater lead comes from a clock that is ahead. In both cases `call` counts as the later one, or that clock would pin the name.
 */
export function isOvertaken(call: Takeover, held: Takeover, waitedMs: number, self: NodeId): boolean {
  const leadMs = wallMsOf(held.stamp) - wallMsOf(call.stamp);
  // The time that a command has spent on its way from another node is unknown.
  const transitMs = call.caller === self ? 0 : MAX_AHEAD_MS;
  const seemsLater = held.caller === call.caller ? held.stamp > call.stamp : leadMs > 0;
  return seemsLater && leadMs <= 2 * Math.ceil(waitedMs) + transitMs;
}
