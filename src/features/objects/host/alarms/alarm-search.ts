import type { Pid } from "../../../../kernel/ids.ts";
import { WarningFilter } from "../../../../kernel/logging/warning-filter.ts";
import { backgroundOf, monotonicNow, pause } from "../../../../kernel/time/clock.ts";
import type { Key, StoreRequest } from "../../store.ts";
import { readDue, readDueShards, readStored } from "../../stores/client/replies.ts";
import type { StoreClient } from "../../stores/client/store-client.ts";
import { asRoutineSearch } from "../../stores/request.ts";
import { NEAR_MS } from "../activation/alarm.ts";
import { isRemnant } from "../activation/remnant.ts";
import type { Ownership } from "../shards/ownership.ts";
import {
  type HintedClock,
  hintStoredAlarms,
  REMNANT_SEARCH_INTERVAL_MS,
  searchIntervalOf,
} from "./search-hints.ts";

const ALARMS_PER_REQUEST = 1_000;
const POLL_MS = 1_000;

/**
 * Each polling round starts a few requests, and only a success starts more. So a healthy store soon has `max` in flight (1,024
 * shards take 1 s at 50 ms each), and a store that is down gets one per round.
 */
const REQUESTS = { perPoll: 4, perPollWhileFailing: 1, perSuccess: 4, max: 64 } as const;

/** Failures are reported at most this often. */
const REPORT_MS = 30_000;

/** The services that the alarm search needs from its host. */
export interface AlarmSearchOwner {
  readonly clock: HintedClock;
  readonly ownership: Pick<Ownership, "assigned">;
  /** If false, the search only deletes remnants, which can wait. */
  readonly hasOnAlarm: boolean;
  ownerOf(shard: number): Pid | undefined;
  wake(shard: number, keys: readonly Key[]): void;
  /** Called every second, before the search decides which shards are due. */
  checkRejoins?(): void;
  onAlarmSearchFailed(error: unknown): void;
}

/** When the last search of a shard began, and its owner at that time. */
interface LastSearch {
  readonly atMs: number;
  readonly owner: Pid | undefined;
  /** True if only time has passed since the search before. */
  readonly isRoutine: boolean;
}

/** Polls the store for inactive objects of one type whose alarm is due soon. */
export class AlarmSearch {
  readonly #owner: AlarmSearchOwner;
  readonly #type: string;
  readonly #client: StoreClient;
  readonly #lastSearches = new Map<number, LastSearch>();
  /** Shards that are waiting for a `due` request. */
  readonly #queued = new Set<number>();
  /** Shards whose last `due` failed, oldest failure first, each with its number of timeouts. */
  readonly #failed = new Map<number, number>();
  /** Failed shards that may still be retried in this polling round, after the queued ones. */
  #retries: number[] = [];
  readonly #running = new Set<number>();
  #isListing = false;
  #isFailing = false;
  readonly #failures = new WarningFilter(REPORT_MS);
  readonly #remnantFailures = new WarningFilter(REMNANT_SEARCH_INTERVAL_MS);

  constructor(owner: AlarmSearchOwner, type: string, client: StoreClient) {
    this.#owner = owner;
    this.#type = type;
    this.#client = client;
  }

  /** Polls until the signal aborts. Never rejects. */
  async run(signal: AbortSignal): Promise<void> {
    hintStoredAlarms(this.#owner, this.#client.store, this.#type, signal);
    while (!signal.aborted) {
      await pause(backgroundOf(this.#owner.clock), POLL_MS, signal);
      if (!signal.aborted) this.#poll(signal);
    }
  }

  /** Searches the shard again within a second: another node may have set an alarm in it, as during a network split. */
  invalidate(shard: number): void {
    this.#lastSearches.delete(shard);
    this.#owner.clock.searchHints?.searchNow();
  }

  /** Searches all shards again within a second. */
  invalidateAll(): void {
    this.#lastSearches.clear();
    this.#owner.clock.searchHints?.searchNow();
  }

  #poll(signal: AbortSignal): void {
    this.#owner.checkRejoins?.();
    const { assigned } = this.#owner.ownership;
    for (const shards of [this.#lastSearches, this.#queued, this.#failed])
      for (const shard of shards.keys()) if (!assigned.has(shard)) shards.delete(shard);
    const stale = this.#isListing ? [] : this.#takeStale();
    if (stale.length > 1 && typeof this.#client.store.dueShards === "function")
      void this.#list(stale, signal);
    else for (const shard of stale) this.#queued.add(shard);
    this.#retries = [...this.#failed.keys()].filter((shard) => !this.#running.has(shard));
    this.#start(this.#isFailing ? REQUESTS.perPollWhileFailing : REQUESTS.perPoll, signal);
  }

  /**
   * Returns the shards that need a search. Their time is recorded before the request, as its reply may miss alarms set meanwhile.
   */
  #takeStale(): readonly number[] {
    const atMs = monotonicNow(this.#owner.clock);
    const searchIntervalMs = searchIntervalOf(this.#owner);
    const stale: number[] = [];
    for (const shard of this.#owner.ownership.assigned) {
      const seen = this.#lastSearches.get(shard);
      const owner = this.#owner.ownerOf(shard);
      // The previous owner may have set more alarms.
      const isFresh = seen !== undefined && seen.owner === owner && atMs - seen.atMs < searchIntervalMs;
      if (isFresh || this.#running.has(shard) || this.#failed.has(shard)) continue;
      this.#lastSearches.set(shard, { atMs, owner, isRoutine: seen !== undefined && seen.owner === owner });
      stale.push(shard);
    }
    return stale;
  }

  /** Queues the shards that have due alarms. If `dueShards` fails, queues all of them, since the cause may be one damaged shard. */
  async #list(shards: readonly number[], signal: AbortSignal): Promise<void> {
    this.#isListing = true;
    const isRoutine = shards.every((shard) => this.#lastSearches.get(shard)?.isRoutine);
    const result = await this.#client.search(
      (request) =>
        this.#client.store.dueShards?.(
          this.#type,
          this.#beforeMs,
          isRoutine ? asRoutineSearch(request) : request,
        ),
      readDueShards,
      () => !signal.aborted,
    );
    this.#isListing = false;
    if (result === undefined || signal.aborted) return;
    for (const shard of shards) if ("failure" in result || result.answer.has(shard)) this.#queued.add(shard);
    this.#isFailing = "failure" in result;
    if ("failure" in result && this.#owner.hasOnAlarm) this.#report(result.failure);
    this.#start(this.#isFailing ? REQUESTS.perPollWhileFailing : REQUESTS.max, signal);
  }

  #start(count: number, signal: AbortSignal): void {
    for (let started = 0; started < count && this.#running.size < REQUESTS.max; started += 1) {
      const [queued] = this.#queued;
      const shard = queued ?? this.#retries.shift();
      if (shard === undefined) return;
      this.#queued.delete(shard);
      void this.#search(shard, signal);
    }
  }

  /** Never rejects. */
  async #search(shard: number, signal: AbortSignal): Promise<void> {
    const timeouts = this.#failed.get(shard) ?? 0;
    this.#running.add(shard);
    const result = await this.#client.search(
      (request) => this.#client.store.due(this.#type, shard, this.#beforeMs, ALARMS_PER_REQUEST, request),
      readDue,
      () => !signal.aborted,
      timeouts,
    );
    this.#running.delete(shard);
    this.#failed.delete(shard);
    if (result === undefined || signal.aborted) return;
    this.#isFailing = "failure" in result;
    if ("failure" in result) {
      this.#onFailed(shard, result.late === undefined ? timeouts : timeouts + 1, result.failure);
      return;
    }
    const { error, keys: due } = result.answer;
    if (error !== undefined) this.#onFailed(shard, 0, error);
    const keys = this.#owner.hasOnAlarm ? due : await this.#remnantsAmong(shard, due, signal);
    if (signal.aborted) return;
    if (due.length >= ALARMS_PER_REQUEST && keys.length > 0) this.invalidate(shard);
    try {
      if (keys.length > 0 && this.#owner.ownership.assigned.has(shard)) this.#owner.wake(shard, keys);
    } catch (failure) {
      this.#report(failure);
    }
    this.#start(REQUESTS.perSuccess, signal);
  }

  /** Leaves out the objects that still have an alarm from an earlier definition, or each search would start them for nothing. */
  async #remnantsAmong(shard: number, keys: readonly Key[], signal: AbortSignal): Promise<readonly Key[]> {
    const { store } = this.#client;
    if (typeof store.read !== "function") return keys;
    const mayBeRemnant = async (key: Key): Promise<boolean> => {
      const read = (request: StoreRequest) => store.read?.({ type: this.#type, key, shard }, request);
      const result = await this.#client.search(read, readStored, () => !signal.aborted);
      return result === undefined || "failure" in result || isRemnant(result.answer);
    };
    const verdicts = await Promise.all(keys.map(mayBeRemnant));
    return keys.filter((_, index) => verdicts[index]);
  }

  /** Remnants wait for the next search. A host's first failure is not reported, because its store may still be starting. */
  #onFailed(shard: number, timeouts: number, error: unknown): void {
    if (this.#owner.hasOnAlarm) {
      this.#failed.set(shard, timeouts);
      this.#report(error);
    } else if (
      this.#lastSearches.get(shard)?.isRoutine === true &&
      this.#remnantFailures.allows("failed", monotonicNow(this.#owner.clock))
    )
      this.#owner.onAlarmSearchFailed(error);
  }

  get #beforeMs(): number {
    return this.#owner.clock.now().wallMs + NEAR_MS;
  }

  #report(error: unknown): void {
    this.#owner.clock.searchHints?.searchNow();
    if (this.#failures.allows("failed", monotonicNow(this.#owner.clock)))
      this.#owner.onAlarmSearchFailed(error);
  }
}
