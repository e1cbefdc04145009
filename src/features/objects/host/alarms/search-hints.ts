import { whenAborted } from "../../../../kernel/abort-listeners.ts";
import type { Cancel, Clock } from "../../../../kernel/time/clock.ts";
import { SHARDS } from "../../shards.ts";
import type { ObjectStore } from "../../store.ts";
import { NEAR_MS } from "../activation/alarm.ts";

/** How often each shard is searched. Shorter than `NEAR_MS`, so that every alarm is found before it is due. */
export const SEARCH_INTERVAL_MS = 30_000;

/** More alarms than one shard of a simulation can hold. */
const ALL_ALARMS = 1_000_000;

/** A stored alarm has no timer, so a simulation that skips quiet time must be told when the hosts have to search for it. */
export interface SearchHints {
  /** Lets all hosts poll once at this time of their wall clocks, even if the calling node has ended by then. */
  searchAt(wallMs: number): void;
  searchNow(): void;
  /** Calls `read` with the length of each planned skip, while the node of this clock runs. */
  beforeSkips(clock: Clock, read: (aheadMs: number) => void): Cancel;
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

/** Covers the alarms that no host has saved: those from before the simulation, and those that a test writes into the store. */
export function hintStoredAlarms(
  clock: HintedClock,
  store: ObjectStore,
  type: string,
  signal: AbortSignal,
): void {
  const { searchHints } = clock;
  if (searchHints === undefined) return;
  // An alarm stays in the store while `onAlarm` runs, and must not end every skip meanwhile.
  let hinted = new Set<string>();
  const read = async (aheadMs: number): Promise<void> => {
    const beforeMs = Math.ceil(clock.now().wallMs + aheadMs + NEAR_MS);
    const found = new Set<string>();
    const readShard = async (shard: number): Promise<void> => {
      for (const { atMs, key } of await store.due(type, shard, beforeMs, ALL_ALARMS)) {
        const alarm = `${atMs} ${key}`;
        found.add(alarm);
        if (!hinted.has(alarm)) hintAlarm(clock, atMs);
      }
    };
    const shards = await store.dueShards?.(type, beforeMs);
    await Promise.all(Array.from(shards ?? Array(SHARDS).keys(), readShard));
    hinted = found;
  };
  whenAborted(
    signal,
    searchHints.beforeSkips(clock, (aheadMs) => read(aheadMs).catch(() => searchHints.searchNow())),
  );
}
