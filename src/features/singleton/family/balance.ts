import type { PlannedHost } from "./planned-host.ts";

/** A node that crashes within this many times `rebalanceAfterMs` of its start is taken to be in a crash loop. */
const CRASH_LOOP_PERIODS = 5;

export interface HostLoad {
  readonly host: PlannedHost;
  /** A key that is not settled counts only against getting more jobs, so that a restart moves no other job. */
  settled: number;
  all: number;
  /** How many moves the host takes part in. */
  moves: number;
}

/** Decides when jobs move for balance, and between which hosts. It is a pure state machine. */
export class JobBalance {
  readonly #afterMs: number;
  readonly #concurrentMoves: number;
  /** For each usable host, when it has been usable for long enough to take part. */
  readonly #steadyAtMs = new Map<PlannedHost, number>();
  #beginsAtMs: number | undefined;
  /** Until then, a host that joins is taken for the restart of one that did not last. */
  #expectsRestartUntilMs = 0;

  constructor(afterMs: number, concurrentMoves = 1) {
    this.#afterMs = afterMs;
    this.#concurrentMoves = concurrentMoves;
  }

  /** The times at which further moves may become possible. */
  get dueTimesMs(): number[] {
    const ofHosts = Array.from(this.#steadyAtMs, ([host, atMs]) => [
      atMs,
      host.avoidUntilMs,
      host.pausedUntilMs,
      host.failures.quarantinedUntilMs,
    ]);
    return [this.#beginsAtMs ?? 0, ...ofHosts.flat()];
  }

  /** Each change postpones the balance, so that a deploy moves no job twice. Those of a node in a crash loop do not. */
  hostsChanged(changed: Iterable<PlannedHost>, usable: readonly PlannedHost[], nowMs: number): void {
    const isFirstView = this.#beginsAtMs === undefined;
    const laterMs = nowMs + this.#afterMs;
    for (const host of changed) {
      const steadyAtMs = this.#steadyAtMs.get(host);
      this.#steadyAtMs.delete(host);
      if (usable.includes(host)) this.#steadyAtMs.set(host, isFirstView ? Number.NEGATIVE_INFINITY : laterMs);
      const probationMs = host.state === "leaving" ? 0 : (CRASH_LOOP_PERIODS - 1) * this.#afterMs;
      if (steadyAtMs !== undefined && nowMs < steadyAtMs + probationMs)
        this.#expectsRestartUntilMs = laterMs + this.#afterMs;
      else if (steadyAtMs !== undefined || nowMs >= this.#expectsRestartUntilMs) this.#beginsAtMs = laterMs;
    }
  }

  /** Yields moves from the fullest hosts to the emptiest, and updates `loads`. The caller starts each before it takes the next. */
  *moves(loads: readonly HostLoad[], nowMs: number): Iterable<[from: PlannedHost, to: PlannedHost]> {
    if (nowMs < (this.#beginsAtMs ?? 0)) return;
    const shares = sharesOf(this.#participants(loads, nowMs));
    for (;;) {
      const free = shares.filter(
        ({ load }) => load.moves < this.#concurrentMoves && load.host.pausedUntilMs <= nowMs,
      );
      const [source] = free
        .flatMap(({ load, share }) => (load.settled > share ? load : []))
        .sort((a, b) => b.settled - a.settled);
      const [target] = free
        .flatMap(({ load, share }) => (load.all < share && load.host.room > 0 ? load : []))
        .sort((a, b) => a.all - b.all);
      if (source === undefined || target === undefined || source.settled - target.all <= 1) return;
      source.settled -= 1;
      source.moves += 1;
      target.all += 1;
      target.moves += 1;
      yield [source.host, target.host];
    }
  }

  #participants(loads: readonly HostLoad[], nowMs: number): HostLoad[] {
    const steady = loads.filter(
      ({ host }) =>
        Math.max(this.#steadyAtMs.get(host) ?? Number.POSITIVE_INFINITY, host.avoidUntilMs) <= nowMs,
    );
    const average = steady.reduce((sum, { all }) => sum + all, 0) / steady.length;
    // A host in quarantine may still give jobs away.
    return steady.filter(({ all, host }) => host.failures.quarantinedUntilMs <= nowMs || all > average);
  }
}

/** Divides the jobs as evenly as the hosts' limits allow. */
function sharesOf(loads: readonly HostLoad[]): { load: HostLoad; share: number }[] {
  let total = loads.reduce((sum, { all }) => sum + all, 0);
  const open = new Set(loads);
  const limited = [];
  for (const load of [...loads].sort((a, b) => a.host.maxJobs - b.host.maxJobs)) {
    if (load.host.maxJobs > total / open.size) break;
    open.delete(load);
    total -= load.host.maxJobs;
    limited.push({ load, share: load.host.maxJobs });
  }
  // The fullest hosts keep the remainder, which takes the fewest moves.
  return [...open]
    .sort((a, b) => a.all - b.all)
    .map((load, rank) => ({ load, share: Math.floor((total + rank) / open.size) }))
    .concat(limited);
}
