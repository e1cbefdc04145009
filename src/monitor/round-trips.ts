import { MAX_ROUND_TRIP_MS, REMEASURE_AFTER_MS, REMEASURE_FROM_MS } from "./limits.ts";
import type { Peer } from "./peer.ts";
import type { Hello } from "./protocol.ts";

/** Records the round trip to a peer, if its hello echoes this node's clock. */
export function measureRoundTrip(peer: Peer, { echoClockMs }: Hello, nowMs: number): void {
  if (echoClockMs === undefined) return;
  const roundTripMs = Math.max(1, Math.min(Math.ceil(nowMs) - echoClockMs, MAX_ROUND_TRIP_MS));
  // A long round trip may come from a stall, so it is checked at once. One that repeats is distance, and changes rarely.
  const isConfirmed = roundTripMs <= 2 * peer.roundTripMs;
  peer.remeasureAtMs = nowMs + (isConfirmed ? REMEASURE_AFTER_MS : 0);
  peer.roundTripMs = roundTripMs;
}

/** Returns a peer whose round trip is long and should be measured again, and postpones its next turn. */
export function nextToRemeasure(peers: readonly Peer[], nowMs: number): Peer | undefined {
  const due = peers.find((peer) => peer.roundTripMs > REMEASURE_FROM_MS && nowMs >= peer.remeasureAtMs);
  if (due !== undefined) due.remeasureAtMs = nowMs + REMEASURE_AFTER_MS;
  return due;
}
