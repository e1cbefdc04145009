import { whenAborted } from "../../../../kernel/abort-listeners.ts";
import type { Cancel, Clock } from "../../../../kernel/time/clock.ts";
import { SHARDS } from "../../shards.ts";
import type { ObjectRecord, ObjectStore } from "../../store.ts";
import { NEAR_MS } from "../activation/alarm.ts";
import { isRemnant } from "../activation/remnant.ts";

/** How often each shard is searched. Shorter than `NEAR_MS`, so that every alarm is found before it is due. */
export const SEARCH_INTERVAL_MS = 30_000;

/** How often each shard of a type without `onAlarm` is searched, only to delete remnants. On S3, each search costs money. */
export const REMNANT_SEARCH_INTERVAL_MS = 3_600_000;

export function searchIntervalOf({ hasOnAlarm }: { readonly hasOnAlarm: boolean }): number {
  return hasOnAlarm ? SEARCH_INTERVAL_MS : REMNANT_SEARCH_INTERVAL_MS;
}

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

/** Asks for the searches that find the alarm of a record that is being saved. */
export function hintAlarm(clock: HintedClock, record: ObjectRecord | undefined): void {
  if (record?.alarmMs === undefined) return;
  hintSearch(clock, record.alarmMs, SEARCH_INTERVAL_MS);
  if (isRemnant(record)) hintSearch(clock, record.alarmMs, REMNANT_SEARCH_INTERVAL_MS);
}

/** Asks for a search at the latest time at which the regular ones would find this alarm. */
function hintSearch(clock: HintedClock, atMs: number, intervalMs: number): void {
  clock.searchHints?.searchAt(Math.max(atMs - NEAR_MS, clock.now().wallMs) + intervalMs);
}

/** Covers the alarms that no host has saved: those from before the simulation, and those that a test writes into the store. */
export function hintStoredAlarms(
  host: { readonly clock: HintedClock; readonly hasOnAlarm: boolean },
  store: ObjectStore,
  type: string,
  signal: AbortSignal,
): void {
  const { clock } = host;
  const { searchHints } = clock;
  if (searchHints === undefined) return;
  // An alarm stays in the store while `onAlarm` runs, and must not end every skip meanwhile.
  let hinted = new Set<string>();
  let readUntilMs = Number.NEGATIVE_INFINITY;
  const read = async (aheadMs: number): Promise<void> => {
    const intervalMs = searchIntervalOf(host);
    let beforeMs = Math.ceil(clock.now().wallMs + aheadMs + NEAR_MS);
    // Skips share a read for `SEARCH_INTERVAL_MS`. A host that searches less often reads further ahead instead.
    if (!host.hasOnAlarm) {
      if (beforeMs <= readUntilMs) return;
      beforeMs += intervalMs;
    }
    const found = new Set<string>();
    const readShard = async (shard: number): Promise<void> => {
      for (const { atMs, key } of await store.due(type, shard, beforeMs, ALL_ALARMS)) {
        const alarm = `${atMs} ${key}`;
        found.add(alarm);
        if (!hinted.has(alarm)) hintSearch(clock, atMs, intervalMs);
      }
    };
    const shards = await store.dueShards?.(type, beforeMs);
    await Promise.all(Array.from(shards ?? Array(SHARDS).keys(), readShard));
    hinted = found;
    readUntilMs = beforeMs;
  };
  whenAborted(
    signal,
    searchHints.beforeSkips(clock, (aheadMs) => read(aheadMs).catch(() => searchHints.searchNow())),
  );
}
