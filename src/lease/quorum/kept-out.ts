import type { QuorumCore } from "./core.ts";
import type { ServerLink } from "./server-link.ts";
import type { Quorum, Refusing } from "./types.ts";

/** Returns the quorum status when `reached` servers are usable. */
export function quorumOf(core: QuorumCore, links: readonly ServerLink[], reached: number): Quorum {
  const ends = endsOf(links);
  const lastMs = ends.at(-1) ?? core.now.monotonicMs;
  const keptOutMs = Math.max(0, lastMs - core.now.monotonicMs);
  const refusing = refusingOf(links, links.length - reached - ends.length);
  return { reached, needed: core.needed, keptOut: ends.length, keptOutMs, refusing };
}

function refusingOf(links: readonly ServerLink[], most: number): Refusing | undefined {
  const reasons = links.flatMap(({ failure }) => failure ?? []);
  const servers = Math.min(reasons.length, most);
  return reasons[0] === undefined || servers <= 0 ? undefined : { servers, reason: reasons[0] };
}

/** Returns when `missing` more servers are expected to have ended their guard period. Infinity if waiting will not be enough. */
export function enoughAtMs(links: readonly ServerLink[], missing: number): number {
  return endsOf(links)[missing - 1] ?? Number.POSITIVE_INFINITY;
}

function endsOf(links: readonly ServerLink[]): readonly number[] {
  const ends = links.flatMap(({ keepsOutUntilMs }) =>
    keepsOutUntilMs === undefined ? [] : [keepsOutUntilMs],
  );
  return ends.sort((left, right) => left - right);
}
