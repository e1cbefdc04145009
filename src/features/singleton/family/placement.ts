import { exponentialBackoff } from "../../../kernel/random.ts";
import { BACKOFF_MS, LOCAL_ATTEMPTS, STABLE_RUN_MS } from "../backoff.ts";

/** While a job is not settled, the plan is reviewed this often, and an order that had no effect is repeated this often. */
const REVIEW_MS = 250;
const REPEAT_MS = 1_000;
/** A move for balance that takes longer no longer holds up the next one. */
const MOVE_MS = 30_000;
/**
 * At most this many jobs are between two hosts, so that calls do not wait for all jobs of a draining node to start. A job counts for a
 * limited time, because its `stop` or `start` may be slow without using the CPU.
 */
const HANDOVERS = { max: 32, countsForMs: 1_000 } as const;
/** For this long after a move for balance, a failure of the job counts against its new host. */
const PROBATION_MS = 2 * MOVE_MS;
/** How long a host gets no jobs for balance after one of them has failed there. It doubles each time. */
const AVOID_MS = { first: 60_000, last: 3_600_000 } as const;

export interface HostView {
  readonly id: string;
  readonly node: string;
  /** An `impaired` host is suspect, or cannot get leases. */
  readonly state: "usable" | "impaired" | "leaving";
}

export interface CandidateView {
  readonly host: string;
  readonly phase: "waiting" | "starting" | "running" | "stopping" | "failed" | "leaving";
  /** How often the job has failed in a row, on any host. */
  readonly failures: number;
}

/** `add` makes the host a candidate. `release` withdraws it in favour of another candidate, and `remove` for good. */
export interface Order {
  readonly kind: "add" | "release" | "remove";
  readonly host: string;
  readonly key: string;
  readonly failures: number;
}

interface PlacementOptions {
  readonly strict: boolean;
  readonly rebalanceAfterMs: number;
  /** Returns the key's candidates on the current hosts. */
  candidatesOf(key: string): readonly CandidateView[];
}

interface Host {
  readonly id: string;
  state: HostView["state"];
  readonly keys: Set<string>;
  readonly node: string;
  /** The keys that have just moved here for balance, and when the last one did. */
  readonly arrivals: Set<string>;
  arrivedAtMs: number;
  /** A key that came here because it had failed elsewhere. It is the first to move for balance. */
  displaced?: string;
  failedMoves: number;
  avoidUntilMs: number;
}

/** A key that does not simply run on its owner yet. */
interface Unsettled {
  readonly sinceMs: number;
  /** Set during a move for balance. */
  movesFrom?: Host | undefined;
  /** The host whose `add` is not confirmed yet. */
  adding?: string | undefined;
  readonly orderedAtMs: Map<string, number>;
  releasedAtMs?: number;
  failures: number;
  failedAtMs: number;
  failedOn: readonly Host[];
  runsSinceMs?: number | undefined;
  /** True if the key does not count as load, because it keeps failing or its `start` hangs. */
  isStuck: boolean;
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
  #hosts = new Map<string, Host>();
  readonly #owners = new Map<string, Host>();
  readonly #unsettled = new Map<string, Unsettled>();
  #balancesAtMs = 0;
  #handovers = 0;
  #orders: Order[] = [];

  constructor(options: PlacementOptions) {
    this.#options = options;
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
      const { id, node } = view;
      const state = view.state === "impaired" && !hasUsable ? "usable" : view.state;
      const host = before.get(id) ?? {
        id,
        node,
        arrivals: new Set<string>(),
        arrivedAtMs: 0,
        state,
        keys: new Set<string>(),
        failedMoves: 0,
        avoidUntilMs: 0,
      };
      if (before.get(id)?.state === state) changed.delete(host);
      else changed.add(host);
      host.state = state;
      this.#hosts.set(id, host);
    }
    for (const host of changed) for (const key of host.keys) this.touch(key, nowMs);
    if (changed.size > 0) this.#balancesAtMs = nowMs + this.#options.rebalanceAfterMs;
    return changed.size > 0;
  }

  /** Has the next step look at a key, whose candidates may have changed. */
  touch(key: string, nowMs: number): void {
    if (!this.#unsettled.has(key)) this.#unsettled.set(key, newUnsettled(nowMs));
  }

  /** Called when the host has answered an order, or failed to. */
  answered({ host, key }: Order): void {
    const job = this.#unsettled.get(key);
    if (job?.adding === host) job.adding = undefined;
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
    for (const { candidates, job, key } of jobs) {
      const isSettled = this.#listed.has(key)
        ? this.#place(key, job, candidates, nowMs)
        : this.#remove(key, job, candidates, nowMs);
      if (isSettled) this.#unsettled.delete(key);
    }
    if (nowMs >= this.#balancesAtMs) this.#balance(nowMs);
    const times = [this.#balancesAtMs, ...Array.from(this.#hosts.values(), (host) => host.avoidUntilMs)];
    if (this.#unsettled.size > 0) times.push(nowMs + REVIEW_MS);
    return { orders: this.#orders, dueAtMs: Math.min(...times.filter((atMs) => atMs > nowMs)) };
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
    const candidateOn = (host: Host | undefined) =>
      candidates.find((each) => each.host === host?.id && each.phase !== "leaving");
    let owner = this.#owners.get(key);
    if (owner !== undefined) track(key, job, owner, candidateOn(owner), nowMs);
    // This comes before the owner's own next attempt.
    const leavesAtMs = job.failedAtMs + exponentialBackoff(BACKOFF_MS, job.failures - 1) / 2;
    if (
      owner !== undefined &&
      candidateOn(owner)?.phase === "failed" &&
      job.failures >= LOCAL_ATTEMPTS &&
      nowMs >= leavesAtMs
    ) {
      job.failedOn = job.failedOn.includes(owner) ? [owner] : [...job.failedOn, owner];
      owner = undefined;
    }
    owner ??= this.#replacementOf(candidates, job) ?? this.#choose(job.failedOn, nowMs);
    this.#setOwner(key, owner);
    const own = candidateOn(owner);
    if (owner !== undefined && own === undefined) this.#order("add", owner.id, key, job, nowMs);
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
    if (job.failures > 0 && nowMs - job.runsSinceMs < STABLE_RUN_MS) return false;
    // The job runs here, so a host that has failed it and runs nothing else is broken.
    for (const host of job.failedOn)
      if (host.keys.size === 0 && host.avoidUntilMs <= nowMs) avoid(host, nowMs);
    if (owner !== undefined && job.failedOn.length > 0) owner.displaced = key;
    return true;
  }

  /** After a hot reload, jobs stay on their node. */
  #replacementOf([only]: readonly CandidateView[], job: Unsettled): Host | undefined {
    const former = this.#hosts.get(only?.host ?? "");
    if (former?.state !== "leaving" || job.failedOn.length > 0) return undefined;
    return [...this.#hosts.values()].find(({ node, state }) => node === former.node && state === "usable");
  }

  /** Returns the host with the fewest jobs. Of equals it takes the youngest, which a rolling deploy will not replace next. */
  #choose(failedOn: readonly Host[], nowMs: number): Host | undefined {
    const costOf = (host: Host): number =>
      (2 * (failedOn.indexOf(host) + 1) + Number(host.avoidUntilMs > nowMs)) * (this.#owners.size + 1) +
      host.keys.size;
    let best: Host | undefined;
    for (const host of this.#hosts.values())
      if (host.state === "usable" && (best === undefined || costOf(host) <= costOf(best))) best = host;
    return best;
  }

  /** Starts moves from the fullest hosts to the emptiest. Each host takes part in one move at a time. */
  #balance(nowMs: number): void {
    // A key that is not settled counts only against getting more jobs, so that a restart moves no other job.
    const loads = new Map(
      Array.from(this.#hosts.values(), (host) => [
        host,
        { host, settled: host.keys.size, all: host.keys.size },
      ]),
    );
    const moving = new Set<Host>();
    for (const [key, { isStuck, movesFrom }] of this.#unsettled) {
      const load = loads.get(this.#owners.get(key) as Host);
      if (load === undefined) continue;
      load.settled -= 1;
      if (isStuck) load.all -= 1;
      if (movesFrom !== undefined) moving.add(movesFrom).add(load.host);
    }
    const usable = [...loads.values()].filter(
      ({ host }) => host.state === "usable" && host.avoidUntilMs <= nowMs,
    );
    const total = usable.reduce((sum, { all }) => sum + all, 0);
    // The fullest hosts keep the remainder, which takes the fewest moves.
    const free = usable
      .sort((a, b) => a.all - b.all)
      .map((load, rank) => ({ ...load, share: Math.floor((total + rank) / usable.length) }))
      .filter(({ host }) => !moving.has(host));
    const sources = free
      .filter(({ settled, share }) => settled > share)
      .sort((a, b) => b.settled - a.settled);
    const targets = free.filter(({ all, share }) => all < share);
    for (const [index, source] of sources.entries()) {
      const target = targets[index];
      if (target !== undefined && source.settled - target.all > 1)
        this.#moveOne(source.host, target.host, nowMs);
    }
  }

  #moveOne(from: Host, to: Host, nowMs: number): void {
    const { displaced = "" } = from;
    for (const key of from.keys.has(displaced) && !this.#unsettled.has(displaced) ? [displaced] : from.keys) {
      if (this.#unsettled.has(key)) continue;
      to.arrivals.add(key);
      to.arrivedAtMs = nowMs;
      const job = { ...newUnsettled(nowMs), movesFrom: from };
      this.#unsettled.set(key, job);
      this.#setOwner(key, to);
      this.#order("add", to.id, key, job, nowMs);
      return;
    }
  }

  #setOwner(key: string, owner: Host | undefined): void {
    if (this.#owners.get(key) === owner) return;
    this.#owners.get(key)?.keys.delete(key);
    owner?.keys.add(key);
    if (owner === undefined) this.#owners.delete(key);
    else this.#owners.set(key, owner);
  }

  #order(kind: Order["kind"], host: string, key: string, job: Unsettled, nowMs: number): void {
    for (const [id, atMs] of job.orderedAtMs) if (nowMs - atMs >= REPEAT_MS) job.orderedAtMs.delete(id);
    if (job.adding === host || job.orderedAtMs.has(kind + host)) return;
    job.orderedAtMs.set(kind + host, nowMs);
    if (kind === "add") job.adding = host;
    this.#orders.push({ kind, host, key, failures: job.failures });
  }
}

/** Records how the job fares on its owner. */
function track(
  key: string,
  job: Unsettled,
  owner: Host,
  own: CandidateView | undefined,
  nowMs: number,
): void {
  job.runsSinceMs = own?.phase === "running" ? (job.runsSinceMs ?? nowMs) : undefined;
  if (own?.phase === "failed" && own.failures !== job.failures) {
    job.failures = own.failures;
    job.failedAtMs = nowMs;
  }
  const isOverdue = nowMs - job.sinceMs >= MOVE_MS;
  job.isStuck = job.failures >= LOCAL_ATTEMPTS || (own?.phase === "starting" && isOverdue);
  if (own?.phase === "running" || job.isStuck || isOverdue) job.movesFrom = undefined;
  if (!owner.arrivals.has(key)) return;
  if (job.failures >= LOCAL_ATTEMPTS) avoid(owner, nowMs);
  else if (job.isStuck || own?.phase === "failed") {
    // No further job follows until this one has been retried, or its `start` has returned.
    owner.avoidUntilMs = Math.max(owner.avoidUntilMs, nowMs + 2 * REPEAT_MS);
    owner.arrivedAtMs = nowMs;
  }
}

function avoid(host: Host, nowMs: number): void {
  host.avoidUntilMs = nowMs + exponentialBackoff(AVOID_MS, host.failedMoves);
  host.failedMoves += 1;
  host.arrivals.clear();
}

function newUnsettled(sinceMs: number): Unsettled {
  return { sinceMs, orderedAtMs: new Map(), failures: 0, failedAtMs: 0, failedOn: [], isStuck: false };
}

function holds({ phase }: CandidateView): boolean {
  return phase === "starting" || phase === "running";
}
