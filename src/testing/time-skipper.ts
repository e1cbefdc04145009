import type { ClusterNode } from "../api/cluster-node.ts";
import { partsOf } from "../api/running-node.ts";
import { SEARCH_INTERVAL_MS, type SearchHints } from "../features/objects/host/alarms/search-hints.ts";
import type { Cancel, Clock } from "../kernel/time/clock.ts";
import { TaskSchedule } from "../kernel/time/task-schedule.ts";
import type { NodeSettings } from "../node/options.ts";
import { SkippingClock } from "./skipping-clock.ts";

/** No skip ends before this time, so a shorter simulation plays every heartbeat. */
const SHORT_RUN_MS = 600_000;

/** A shorter skip would save less than its checks cost. */
const MIN_SKIP_MS = 400;

/** How long the background runs without a skip after each kind of event. */
const PLAY_MS = {
  /** Longer than any fixed interval of repairs. The configured timeouts are added. */
  fault: 40_000,
  /** Longer than a lease and a guard period of the simulated servers. */
  leaseChange: 20_000,
  /** Longer than the polls that follow names, groups and stored alarms. */
  poll: 1_200,
} as const;

/** A skip ends this long before a deadline while calls are pending, so that a blocked call learns the reason before it times out. */
const CALL_LEAD_MS = 1_000;

/** A workload without a timer may be waiting for real I/O, such as an `import()`. Playing this much gives it time to finish. */
const AWAIT_IO_MS = 3_600_000;

interface SkippedNode {
  readonly node: ClusterNode | undefined;
  readonly clock: Clock & { readonly isPaused: boolean; readonly isBusy: boolean };
}

/**
 * Skips the stretches of a long simulation in which only heartbeats, lease renewals and empty polls would run. Those protocols
 * stand still meanwhile, so they must first have finished reacting to the last fault or change.
 */
export class TimeSkipper implements SearchHints {
  readonly clock = new SkippingClock();
  #faultMs = 0;
  /** Nodes' wall clocks may differ, so each search by the wall clock is scheduled for each offset from virtual time. */
  readonly #wall = { searches: new Set<number>(), offsets: new Set<number>() };
  readonly #searches = new TaskSchedule();
  readonly #storeReaders = new Map<(aheadMs: number) => void, Clock>();
  /** When the stores were last read, and for a skip to which time. */
  #lastRead: { readonly atMs: number; readonly toMs: number } | undefined;
  #playUntilMs = 0;
  readonly #lastSeen = { poll: "", leaseChange: "" };

  /** Adds the members through which a node takes part in skips. */
  extend(nodeClock: Clock, { failureDetection, limits }: NodeSettings): void {
    const { arbiterTimeoutMs, busGraceMs, deadAfterMs, disconnectGraceMs } = failureDetection;
    const timeoutsMs = deadAfterMs + busGraceMs + disconnectGraceMs + arbiterTimeoutMs + limits.resolverMs;
    this.#faultMs = Math.max(this.#faultMs, PLAY_MS.fault + timeoutsMs);
    Object.assign(nodeClock, { skipping: this.clock.viewsOf(nodeClock), searchHints: this });
  }

  /** Called when a fault begins or ends, and when a node comes or goes. */
  onFault(): void {
    this.searchNow();
    this.#play(this.#faultMs);
  }

  readonly searchNow = (): void => {
    this.#lastRead = undefined;
    this.#play(PLAY_MS.poll);
  };

  searchAt(wallMs: number): void {
    const { offsets, searches } = this.#wall;
    if (searches.has(wallMs)) return;
    searches.add(wallMs);
    for (const offsetMs of offsets) this.#searches.at(wallMs - offsetMs, this.searchNow);
  }

  beforeSkips(nodeClock: Clock, read: (aheadMs: number) => void): Cancel {
    this.#storeReaders.set(read, nodeClock);
    this.#lastRead = undefined;
    return () => this.#storeReaders.delete(read);
  }

  /** Called between events. Skips ahead if the cluster is quiet, but not beyond `limitMs`. */
  trySkip(nodes: Iterable<SkippedNode>, limitMs: number): void {
    const { clock } = this;
    const nowMs = this.#nowMs;
    this.#searches.runDue(nowMs);
    if (nowMs < this.#playUntilMs || clock.isTurnOpen || clock.nextAtMs === nowMs) return;
    const minMs = Math.max(nowMs + MIN_SKIP_MS, SHORT_RUN_MS);
    const timerMs = Math.min(clock.nextTimerMs, this.#searches.nextMs, limitMs);
    // A large or slow network always has heartbeats in transit. Skips from one arrival to the next empty it.
    if (timerMs < minMs || clock.nextArrivalMs < SHORT_RUN_MS) return;
    const present = [...nodes];
    if (present.some((each) => each.clock.isBusy || this.#addWallClock(each.clock))) return;
    const running = present.filter((each) => !each.clock.isPaused).map(({ node }) => node);
    if (!running.every((node) => node !== undefined)) return;
    const hasCalls = running.some((node) => partsOf(node).core.calls.size > 0);
    const toMs = Math.min(timerMs, clock.nextPollMs() - (hasCalls ? CALL_LEAD_MS : 0));
    const mayAwaitIo = toMs === limitMs && nowMs - clock.skippedMs < AWAIT_IO_MS;
    if (toMs < minMs || mayAwaitIo) this.#play(Math.min(toMs - nowMs, PLAY_MS.poll));
    else if (this.#isSteady(running) && this.#hasReadStores(present, toMs))
      clock.skipTo(Math.min(toMs, clock.nextArrivalMs));
  }

  get #nowMs(): number {
    return this.clock.now().monotonicMs;
  }

  #play(ms: number): void {
    this.#playUntilMs = Math.max(this.#playUntilMs, this.#nowMs + ms);
  }

  /** Returns false if the clock's offset is already known. */
  #addWallClock(clock: Clock): boolean {
    const { offsets, searches } = this.#wall;
    const offsetMs = Math.round(clock.now().wallMs - this.#nowMs);
    if (offsets.has(offsetMs)) return false;
    offsets.add(offsetMs);
    for (const wallMs of searches) this.#searches.at(wallMs - offsetMs, this.searchNow);
    return true;
  }

  #isSteady(nodes: readonly ClusterNode[]): boolean {
    const seen = { poll: "", leaseChange: "" };
    for (const node of nodes) {
      const { core, leases } = partsOf(node);
      const { granted, lost, reached, released, waiting = 0 } = leases?.stats() ?? {};
      const { logs, tables } = core.machine.budgets;
      // A request may depend on a retry in the background, unless it waits for the holder of a name.
      if (core.waits.size > core.counts.awaitingNames + waiting) return false;
      seen.poll += `${[tables.used, logs.tails.used, core.counts.awaitingNames]};`;
      seen.leaseChange += `${[granted, lost, reached, released, waiting]};`;
    }
    for (const kind of ["poll", "leaseChange"] as const)
      if (seen[kind] !== this.#lastSeen[kind]) this.#play(PLAY_MS[kind]);
    Object.assign(this.#lastSeen, seen);
    return this.#playUntilMs <= this.#nowMs;
  }

  /** Starts the reads if they are missing. Short skips share one, so that a store is not read more often than without skips. */
  #hasReadStores(nodes: readonly SkippedNode[], toMs: number): boolean {
    const last = this.#lastRead;
    if (last !== undefined && (toMs === last.toMs || toMs < last.atMs + SEARCH_INTERVAL_MS)) return true;
    this.#lastRead = { atMs: this.#nowMs, toMs };
    for (const [read, nodeClock] of this.#storeReaders)
      if (nodes.some(({ clock }) => clock === nodeClock && !clock.isPaused)) read(toMs - this.#nowMs);
    return this.#storeReaders.size === 0;
  }
}
