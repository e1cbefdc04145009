import type { QuorumCore } from "./core.ts";
import type { ServerLink } from "./server-link.ts";
import type { Quorum } from "./types.ts";

/** Returns the quorum status when `reached` servers are usable. */
export function quorumOf(core: QuorumCore, links: readonly ServerLink[], reached: number): Quorum {
  // Waiting does not help a server that is too slow or fails, so it does not count as being in a guard period.
  const quick = links.filter((link) => !link.isTooSlow);
  const ends = guardEndTimes(quick.filter((link) => link.failure === undefined));
  const lastMs = ends.at(-1) ?? core.now.monotonicMs;
  const keptOutMs = Math.max(0, lastMs - core.now.monotonicMs);
  const refusing = refusingOf(quick, links.length - reached - ends.length);
  const unexplained = links.length - reached - ends.length - (refusing?.servers ?? 0);
  const slowServers = Math.min(links.length - quick.length, unexplained);
  const slow = slowServers > 0 ? core.latency.describeSlow(slowServers) : undefined;
  const connecting = links.filter((link) => link.connectAttempt.isPending).length || undefined;
  const connectFailures = links.flatMap((link) => link.connectFailure ?? []).join(" ") || undefined;
  const needed = core.majority;
  return { reached, needed, keptOut: ends.length, keptOutMs, refusing, slow, connecting, connectFailures };
}

function refusingOf(links: readonly ServerLink[], maxServers: number): Quorum["refusing"] {
  const reasons = links.flatMap(({ failure }) => failure ?? []);
  const servers = Math.min(reasons.length, maxServers);
  return servers <= 0 ? undefined : { servers, reason: [...new Set(reasons)].join("; ") };
}

/** Returns when `missing` more servers are expected to have ended their guard period. Infinity if waiting will not be enough. */
export function quorumExpectedAtMs(links: readonly ServerLink[], missing: number): number {
  return guardEndTimes(links)[missing - 1] ?? Number.POSITIVE_INFINITY;
}

/**
 * Returns when the last of the connection attempts that began by `latestMs` succeeded, or Infinity if one is pending. Returns
 * -Infinity if there are none, or if a majority would be missing even with them.
 */
export function connectedAtMs(core: QuorumCore, links: readonly ServerLink[], latestMs: number): number {
  const possible = links.filter(
    (link) => link.connectAttempt.isPending || (link.isConnected && link.failure === undefined),
  );
  if (possible.length < core.majority) return Number.NEGATIVE_INFINITY;
  return Math.max(...possible.map((link) => link.connectAttempt.connectedMsIfBegunBy(latestMs)));
}

function guardEndTimes(links: readonly ServerLink[]): readonly number[] {
  const ends = links.flatMap(({ guardedUntilMs }) => (guardedUntilMs === undefined ? [] : [guardedUntilMs]));
  return ends.sort((left, right) => left - right);
}
