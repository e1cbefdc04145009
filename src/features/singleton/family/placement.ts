import { exponentialBackoff } from "../../../kernel/random.ts";
import { BACKOFF_MS, LOCAL_ATTEMPTS, STABLE_RUN_MS } from "../backoff.ts";
import { JobBalance } from "./balance.ts";
import { HostFailures, RELAPSE_MS } from "./host-failures.ts";
import { type HostView, PlannedHost } from "./planned-host.ts";
import {
  type CandidateView,
  hasRecovered,
  holds,
  MOVE_MS,
  newUnsettled,
  track,
  type Unsettled,
} from "./planned-job.ts";

/** While a job is not settled, the plan is reviewed this often, and an order that had no effect is repeated this often. */
const REVIEW_MS = 250;
const REPEAT_MS = 1_000;
/**
 * At most this many jobs are between two hosts, so that calls do not wait for all jobs of a draining node to start. A job counts for a
 * limited time, because its `stop` or `start` may be slow without using the CPU.
 */
const HANDOVERS = { max: 32, countsForMs: 1_000 } as const;
/** For this long after a move for balance, a failure of the job counts against its new host. */
const PROBATION_MS = 2 * MOVE_MS;
/**
 * `add` makes the host a candidate. `release` withdraws it in favour of another candidate, and `remove` for good. `keep` has the host
 * take over the state of a key that has no room.
 */
export interface Order {
  readonly kind: "add" | "release" | "remove" | "keep";
  readonly host: string;
  readonly key: string;
  readonly failures: number;
}

interface PlacementOptions {
  readonly strict: boolean;
  readonly rebalanceAfterMs: number;
  readonly concurrentMoves?: number;
  /** Returns the key's candidates on the current hosts. */
  candidatesOf(key: string): readonly CandidateView[];
}

/**
 * Decides which host is the candidate for each key: its owner. A job moves by getting a second candidate, and then losing the first.
 * The singleton's name decides who runs it, so a wrong plan cannot give a key two holders.
 *
 * It is a pure state machine. A step visits only the keys that are not settled.
 */
export class JobPlacement {
  readonly #options: PlacementOptions;
  #listed: ReadonlySet<string> = new Set();
  /** Oldest first. */
  #hosts = new Map<string, PlannedHost>();
  readonly #owners = new Map<string, PlannedHost>();
  readonly #unsettled = new Map<string, Unsettled>();
  /** The keys without room, and whether a state is kept for each. A step visits them only if there is room. */
  readonly #waiting = new Map<string, boolean>();
  readonly #balance: JobBalance;
  #handovers = 0;
  #orders: Order[] = [];

  constructor(options: PlacementOptions) {
    this.#options = options;
    this.#balance = new JobBalance(options.rebalanceAfterMs, options.concurrentMoves);
  }

  get waitingKeys(): number {
    return this.#waiting.size;
  }

  get #usable(): PlannedHost[] {
    return [...this.#hosts.values()].filter(({ state }) => state === "usable");
  }

  get unsettledKeys(): number {
    return this.#unsettled.size;
  }

  setKeys(keys: ReadonlySet<string>, nowMs: number): void {
    if (keys === this.#listed) return;
    for (const key of this.#listed) if (!keys.has(key)) this.touch(key, nowMs);
    for (const key of keys) if (!this.#listed.has(key)) this.touch(key, nowMs);
    this.#listed = keys;
  }

  /** @param views oldest first. Returns true if they have changed */
  setHosts(views: readonly HostView[], nowMs: number): boolean {
    const before = this.#hosts;
    const hasUsable = views.some(({ state }) => state === "usable");
    const changed = new Set(before.values());
    this.#hosts = new Map();
    for (const view of views) {
      const { id } = view;
      const state = view.state === "impaired" && !hasUsable ? "usable" : view.state;
      const host = before.get(id) ?? new PlannedHost(view);
      if (before.get(id)?.state === state) changed.delete(host);
      else changed.add(host);
      host.state = state;
      this.#hosts.set(id, host);
    }
    for (const host of changed) for (const key of host.keys) this.touch(key, nowMs);
    if (changed.size === 0) return false;
    const hosts = [...this.#hosts.values()];
    for (const host of hosts) host.siblings = hosts.filter(({ node }) => node === host.node);
    this.#balance.hostsChanged(changed, this.#usable, nowMs);
    return true;
  }

  /** Has the next step look at a key, whose candidates may have changed. */
  touch(key: string, nowMs: number): void {
    this.#waiting.delete(key);
    if (!this.#unsettled.has(key)) this.#unsettled.set(key, newUnsettled(nowMs));
  }

  /** Called when the host has answered an order, or failed to. */
  answered({ host, key }: Order): void {
    const job = this.#unsettled.get(key);
    if (job?.adding === host) job.adding = undefined;
    if (job?.keeping === host) job.keeping = undefined;
  }

  /** Returns the orders to send, and when the next step is due if nothing changes. */
  step(nowMs: number): { readonly orders: readonly Order[]; readonly dueAtMs: number } {
    this.#orders = [];
    for (const host of this.#hosts.values()) {
      if (host.arrivals.size === 0 || nowMs - host.arrivedAtMs < PROBATION_MS) continue;
      host.arrivals.clear();
      host.failedMoves = 0;
    }
    const jobs = Array.from(this.#unsettled, ([key, job]) => ({
      key,
      job,
      candidates: this.#options.candidatesOf(key),
    }));
    this.#handovers = jobs.filter(
      ({ candidates, job, key }) =>
        job.releasedAtMs !== undefined &&
        nowMs - job.releasedAtMs < HANDOVERS.countsForMs &&
        !candidates.some(({ host, phase }) => phase === "running" && host === this.#owners.get(key)?.id),
    ).length;
    // All running jobs must count before any new one is placed.
    for (const { candidates, job, key } of jobs) this.#adopt(key, job, candidates);
    for (const host of this.#hosts.values()) host.outgoing.clear();
    for (const { candidates, key } of jobs)
      for (const { host, keeps } of candidates)
        if (!keeps && host !== this.#owners.get(key)?.id) this.#hosts.get(host)?.outgoing.add(key);
    // Jobs that exist get room first, then the keys that have waited, and then new ones.
    const exists = (candidates: readonly CandidateView[]) => candidates.some(({ keeps }) => !keeps);
    for (const { candidates, job, key } of jobs)
      if (exists(candidates)) this.#visit(key, job, candidates, nowMs);
    for (const { candidates, job, key } of jobs)
      if (!exists(candidates) && candidates.length > 0) this.#visit(key, job, candidates, nowMs);
    this.#admitWaiting(nowMs);
    for (const { candidates, job, key } of jobs)
      if (candidates.length === 0) this.#visit(key, job, candidates, nowMs);
    const failures = this.#usable.map((host) => host.failures);
    HostFailures.review(failures, nowMs);
    this.#rebalance(nowMs);
    const times = this.#balance.dueTimesMs;
    if (this.#unsettled.size > 0) times.push(nowMs + REVIEW_MS);
    return { orders: this.#orders, dueAtMs: Math.min(...times.filter((atMs) => atMs > nowMs)) };
  }

  #visit(key: string, job: Unsettled, candidates: readonly CandidateView[], nowMs: number): void {
    const isSettled = this.#listed.has(key)
      ? this.#place(key, job, candidates, nowMs)
      : this.#remove(key, job, candidates, nowMs);
    if (isSettled) this.#unsettled.delete(key);
  }

  #admitWaiting(nowMs: number): void {
    const room = this.#usable.reduce((sum, host) => sum + Math.max(0, host.room), 0);
    if (room === 0) return;
    for (const [key] of [...this.#waiting].sort(([, a], [, b]) => Number(b) - Number(a)).slice(0, room)) {
      const job = newUnsettled(nowMs);
      this.#waiting.delete(key);
      this.#unsettled.set(key, job);
      this.#visit(key, job, this.#options.candidatesOf(key), nowMs);
    }
  }

  /** Sets a key without room aside, once its state is on a host that stays. Returns true if it has. */
  #wait(key: string, job: Unsettled, candidates: readonly CandidateView[], nowMs: number): boolean {
    const isLeaving = ({ host }: CandidateView) => this.#hosts.get(host)?.state === "leaving";
    const keeper = this.#usable.at(-1);
    if (
      keeper !== undefined &&
      candidates.some((each) => each.hands && each.phase === "leaving" && isLeaving(each))
    )
      this.#order("keep", keeper.id, key, job, nowMs);
    if (candidates.some((each) => !each.keeps || isLeaving(each))) return false;
    this.#waiting.set(key, candidates.length > 0);
    return true;
  }

  /** Makes the host that has the job its owner, unless the job is to leave it. */
  #adopt(key: string, job: Unsettled, candidates: readonly CandidateView[]): void {
    const stateOf = (id: string | undefined) => this.#hosts.get(id ?? "")?.state;
    const owner = this.#owners.get(key)?.id;
    if (stateOf(owner) !== "usable") job.movesFrom = undefined;
    // A lease can expire before its node is declared down, so a strict job needs another candidate by then.
    const mayKeep = (host: string): boolean =>
      stateOf(host) === "usable" || (stateOf(host) === "impaired" && !this.#options.strict);
    const holders = candidates.filter(
      (each) => holds(each) && mayKeep(each.host) && each.host !== job.movesFrom?.id,
    );
    const next =
      (holders.find(({ host }) => host === owner) ?? holders[0])?.host ??
      [owner, ...candidates.map(({ host, phase }) => (phase === "leaving" ? undefined : host))].find(
        (id) => stateOf(id) === "usable",
      );
    this.#setOwner(key, this.#listed.has(key) ? this.#hosts.get(next ?? "") : undefined);
  }

  #remove(key: string, job: Unsettled, candidates: readonly CandidateView[], nowMs: number): boolean {
    // A waiting candidate goes first, or it would start the job.
    const staying = candidates.filter(({ phase }) => phase !== "leaving");
    const idle = staying.filter((each) => !holds(each));
    for (const { host } of idle.length > 0 ? idle : staying) this.#order("remove", host, key, job, nowMs);
    return candidates.length === 0 && job.adding === undefined;
  }

  #place(key: string, job: Unsettled, candidates: readonly CandidateView[], nowMs: number): boolean {
    const candidateOn = (host: PlannedHost | undefined) =>
      candidates.find((each) => each.host === host?.id && each.phase !== "leaving");
    let owner = this.#owners.get(key);
    if (owner !== undefined) track(key, job, owner, candidateOn(owner), nowMs);
    // A job that started while its state is on the way to a keeper would not find it.
    if (job.keeping !== undefined && this.#hosts.has(job.keeping)) return false;
    // That may take longer than the order's timeout, or than its planner lasts.
    const isFetching = ({ hands, host, keeps }: CandidateView) =>
      keeps && !hands && this.#hosts.get(host)?.state !== "impaired";
    if (candidates.some(isFetching)) return false;
    if (owner !== undefined && job.failure !== undefined) owner = this.#afterFailure(key, job, owner, nowMs);
    // Another planner may have filled the host.
    if (candidateOn(owner) === undefined && owner?.hasRoomFor(key) === false) owner = undefined;
    owner ??= this.#replacementOf(key, candidates, job) ?? this.#choose(key, job.failedOn, nowMs);
    this.#setOwner(key, owner);
    if (owner === undefined) return this.#wait(key, job, candidates, nowMs);
    const own = candidateOn(owner);
    if (own === undefined) this.#order("add", owner.id, key, job, nowMs);
    if (own === undefined || own.phase === "stopping" || job.adding === own.host) return false;
    for (const other of candidates) {
      // The resolver ends one of two holders, and an impaired holder may recover.
      const stays = holds(other) && (holds(own) || this.#hosts.get(other.host)?.state === "impaired");
      if (other === own || other.phase === "leaving" || stays) continue;
      if (holds(other) && job.releasedAtMs === undefined) {
        if (this.#handovers >= HANDOVERS.max) continue;
        this.#handovers += 1;
        job.releasedAtMs = nowMs;
      }
      this.#order("release", other.host, key, job, nowMs);
    }
    if (job.runsSinceMs === undefined || candidates.length > 1) return false;
    if (job.failures > 0 && nowMs - job.runsSinceMs < (job.hasRelapsed ? RELAPSE_MS : STABLE_RUN_MS))
      return false;
    // The job runs here, so a host that has failed it and runs nothing else is broken.
    for (const host of job.failedOn)
      if (host.keys.size === 0 && host.avoidUntilMs <= nowMs) host.avoid(nowMs);
    if (job.failedOn.length > 0 && !job.hasRelapsed) owner.displaced = key;
    return true;
  }

  /** Returns the host for a failed job's next attempt. */
  #afterFailure(key: string, job: Unsettled, owner: PlannedHost, nowMs: number): PlannedHost {
    // This comes before the owner's own next attempt.
    const leavesAtMs = job.failedAtMs + exponentialBackoff(BACKOFF_MS, job.failures - 1) / 2;
    const failsQuickly = job.failures >= LOCAL_ATTEMPTS;
    if (nowMs < leavesAtMs || !(failsQuickly || job.failure === "relapse")) return owner;
    const isFirstHost = job.failedOn.length === 0;
    job.failedOn = job.failedOn.includes(owner) ? [owner] : [...job.failedOn, owner];
    const next = this.#choose(key, job.failedOn, nowMs) ?? owner;
    if (failsQuickly || next === owner) return next;
    // A job that has failed elsewhere too says nothing about this host.
    if (isFirstHost) owner.failures.quarantineIfFailing(key, nowMs);
    job.hasRelapsed = true;
    // On a slow network the owner restarts the job first, which must not call the move off.
    job.movesFrom = owner;
    job.sinceMs = nowMs;
    return next;
  }

  /** After a hot reload, jobs stay on their node. */
  #replacementOf(key: string, [only]: readonly CandidateView[], job: Unsettled): PlannedHost | undefined {
    const former = this.#hosts.get(only?.host ?? "");
    if (former?.state !== "leaving" || job.failedOn.length > 0) return undefined;
    return former.siblings.find((host) => host.state === "usable" && host.hasRoomFor(key));
  }

  /** Returns the host with the fewest jobs. Of equals it takes the youngest, which a rolling deploy will not replace next. */
  #choose(key: string, failedOn: readonly PlannedHost[], nowMs: number): PlannedHost | undefined {
    // When jobs fail everywhere, they must not pile up on the last host that is not in quarantine.
    const isAvoided = (host: PlannedHost): boolean =>
      Math.max(host.avoidUntilMs, host.pausedUntilMs) > nowMs ||
      (failedOn.length === 0 && host.failures.quarantinedUntilMs > nowMs);
    const costOf = (host: PlannedHost): number =>
      (2 * (failedOn.indexOf(host) + 1) + Number(isAvoided(host))) * (this.#owners.size + 1) + host.keys.size;
    let best: PlannedHost | undefined;
    for (const host of this.#hosts.values())
      if (
        host.state === "usable" &&
        host.hasRoomFor(key) &&
        (best === undefined || costOf(host) <= costOf(best))
      )
        best = host;
    return best;
  }

  #rebalance(nowMs: number): void {
    const loads = new Map(
      Array.from(this.#hosts.values(), (host) => [
        host,
        { host, settled: host.keys.size, all: host.keys.size, moves: 0 },
      ]),
    );
    for (const [key, job] of this.#unsettled) {
      const { isStuck, movesFrom } = job;
      const load = loads.get(this.#owners.get(key) as PlannedHost);
      if (load === undefined) continue;
      if (!hasRecovered(job, nowMs)) load.settled -= 1;
      if (isStuck) load.all -= 1;
      if (movesFrom === undefined) continue;
      for (const each of [load, loads.get(movesFrom)]) if (each !== undefined) each.moves += 1;
    }
    for (const [from, to] of this.#balance.moves([...loads.values()], nowMs)) this.#moveOne(from, to, nowMs);
  }

  #moveOne(from: PlannedHost, to: PlannedHost, nowMs: number): void {
    const { displaced = "" } = from;
    for (const key of from.keys.has(displaced) && !this.#unsettled.has(displaced) ? [displaced] : from.keys) {
      const known = this.#unsettled.get(key);
      if (known !== undefined && (!hasRecovered(known, nowMs) || known.failedOn.includes(to))) continue;
      to.arrivals.add(key);
      to.arrivedAtMs = nowMs;
      const job = { ...newUnsettled(nowMs), movesFrom: from };
      this.#unsettled.set(key, job);
      this.#setOwner(key, to);
      this.#order("add", to.id, key, job, nowMs);
      return;
    }
  }

  #setOwner(key: string, owner: PlannedHost | undefined): void {
    const former = this.#owners.get(key);
    if (former === owner) return;
    former?.keys.delete(key);
    former?.slowStarts.delete(key);
    former?.failures.forget(key);
    if (this.#options.candidatesOf(key).some(({ host, keeps }) => host === former?.id && !keeps))
      former?.outgoing.add(key);
    owner?.outgoing.delete(key);
    owner?.keys.add(key);
    if (owner === undefined) this.#owners.delete(key);
    else this.#owners.set(key, owner);
  }

  #order(kind: Order["kind"], host: string, key: string, job: Unsettled, nowMs: number): void {
    for (const [id, atMs] of job.orderedAtMs) if (nowMs - atMs >= REPEAT_MS) job.orderedAtMs.delete(id);
    if (job.adding === host || job.orderedAtMs.has(kind + host)) return;
    job.orderedAtMs.set(kind + host, nowMs);
    if (kind === "add") job.adding = host;
    if (kind === "keep") job.keeping = host;
    this.#orders.push({ kind, host, key, failures: job.failures });
  }
}
