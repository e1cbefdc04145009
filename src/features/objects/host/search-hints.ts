import type { Clock } from "../../../kernel/clock.ts";
import { SHARDS } from "../shards.ts";
import type { ObjectStore } from "../store.ts";
import { NEAR_MS } from "./activation/alarm.ts";

/** How often each shard is searched. Shorter than `NEAR_MS`, so that every alarm is found before it is due. */
export const SEARCH_INTERVAL_MS = 30_000;

/** More alarms than one shard of a simulation can hold. */
const ALL_ALARMS = 1_000_000;

/** A stored alarm has no timer, so a simulation that skips quiet time must be told when the hosts have to search for it. */
export interface SearchHints {
  /** Lets all hosts poll once at this time of their wall clocks, even if the calling node has ended by then. */
  searchAt(wallMs: number): void;
  searchNow(): void;
  beforeNextSkip(prepare: () => void): void;
}

export interface HintedClock extends Clock {
  /** Only in `simulate`. */
  readonly searchHints?: SearchHints;
}

/** Asks for a search at the latest time at which the regular ones would find this alarm. */
export function hintAlarm(clock: HintedClock, atMs: number | undefined): void {
  if (atMs === undefined) return;
  clock.searchHints?.searchAt(Math.max(atMs - NEAR_MS, clock.now().wallMs) + SEARCH_INTERVAL_MS);
}

/** Covers the alarms that were saved before the simulation began. */
export function hintStoredAlarms(
  clock: HintedClock,
  store: ObjectStore,
  type: string,
  signal: AbortSignal,
): void {
  const hintShard = async (shard: number): Promise<void> => {
    for (const { atMs } of await store.due(type, shard, Number.MAX_SAFE_INTEGER, ALL_ALARMS))
      hintAlarm(clock, atMs);
  };
  const hintAll = async (): Promise<void> => {
    const shards = await store.dueShards?.(type, Number.MAX_SAFE_INTEGER);
    await Promise.all(Array.from(shards ?? Array(SHARDS).keys(), hintShard));
  };
  clock.searchHints?.beforeNextSkip(() => {
    if (!signal.aborted) hintAll().catch(() => hintStoredAlarms(clock, store, type, signal));
  });
}
