import { exponentialBackoff } from "../../../kernel/random.ts";

/** A job that fails three times on one host within this time moves, even if it ran for long enough to reset its backoff. */
export const RELAPSE_MS = 180_000;
/** How long a host gets no jobs after most have relapsed there. It is long, because each trial costs many jobs minutes. */
const QUARANTINE_MS = { first: 600_000, last: 3_600_000 } as const;
const NEVER = Number.NEGATIVE_INFINITY;

/** The recent failures of one host's jobs, which decide whether the host is in quarantine. */
export class HostFailures {
  readonly #keys: ReadonlySet<string>;
  /** The last three failures of each key, newest first. */
  readonly #timesMs = new Map<string, readonly number[]>();
  #hasNewFailures = false;
  /** The latest time since which at least half of its jobs have failed. It stays when those jobs move away. */
  #halfFailedSinceMs = NEVER;
  #hasJobsSinceMs: number | undefined;
  /** The first and the last failure of the relapse that led to the quarantine. */
  #cause: { readonly fromMs: number; readonly toMs: number } | undefined;
  #quarantines = 0;
  quarantinedUntilMs = 0;

  /** @param keys the live set of the host's keys */
  constructor(keys: ReadonlySet<string>) {
    this.#keys = keys;
  }

  /** Ends the recent quarantines if jobs have failed on all hosts, which says nothing about any of them. Called in each step. */
  static review(hosts: readonly HostFailures[], nowMs: number): void {
    for (const host of hosts) host.#update(nowMs);
    if (!hosts.some((host) => host.#failedWithAll(hosts, nowMs))) return;
    for (const host of hosts) {
      if (host.#cause === undefined || nowMs - host.#cause.toMs > RELAPSE_MS) continue;
      host.#cause = undefined;
      host.#quarantines -= 1;
      host.quarantinedUntilMs = nowMs;
    }
  }

  /** Returns true if the failure is a relapse. */
  record(key: string, nowMs: number): boolean {
    const [lastMs = NEVER, earlierMs = NEVER] = this.#timesMs.get(key) ?? [];
    this.#timesMs.set(key, [nowMs, lastMs, earlierMs]);
    this.#hasNewFailures = true;
    return nowMs - earlierMs < RELAPSE_MS;
  }

  forget(key: string): void {
    this.#timesMs.delete(key);
  }

  /** After a relapse of `key`, keeps the balance from refilling the host, if at least half of its jobs have failed recently. */
  quarantineIfFailing(key: string, nowMs: number): void {
    if (nowMs < this.quarantinedUntilMs) return;
    if (2 * this.#lastTimesMs().filter((atMs) => nowMs - atMs < RELAPSE_MS).length < this.#keys.size) return;
    if (nowMs - this.quarantinedUntilMs > QUARANTINE_MS.last) this.#quarantines = 0;
    this.quarantinedUntilMs = nowMs + exponentialBackoff(QUARANTINE_MS, this.#quarantines++);
    this.#cause = { fromMs: this.#timesMs.get(key)?.at(-1) ?? nowMs, toMs: nowMs };
  }

  #update(nowMs: number): void {
    this.#hasJobsSinceMs = this.#keys.size === 0 ? undefined : (this.#hasJobsSinceMs ?? nowMs);
    if (!this.#hasNewFailures) return;
    this.#hasNewFailures = false;
    const medianMs = this.#lastTimesMs().sort((a, b) => b - a)[Math.ceil(this.#keys.size / 2) - 1];
    this.#halfFailedSinceMs = Math.max(this.#halfFailedSinceMs, medianMs ?? NEVER);
  }

  /** True if the other hosts have failed too, around the time of the relapse that put this one in quarantine. */
  #failedWithAll(hosts: readonly HostFailures[], nowMs: number): boolean {
    if (this.#cause === undefined) return false;
    const { fromMs, toMs } = this.#cause;
    // The jobs that moved away get as long to fail as they took here. Later failures must not excuse a broken host.
    if (nowMs - toMs > toMs - fromMs) return false;
    const hasFailed = (host: HostFailures, sinceMs: number): boolean =>
      host.#halfFailedSinceMs >= sinceMs || host.quarantinedUntilMs > nowMs;
    const wasIdle = (host: HostFailures): boolean => (host.#hasJobsSinceMs ?? nowMs) > fromMs;
    const others = hosts.filter((host) => host !== this);
    // An idle host shows the outage too, if its jobs left it because they failed.
    return (
      others.some((host) => hasFailed(host, toMs - RELAPSE_MS)) &&
      others.every((host) => hasFailed(host, fromMs) || wasIdle(host))
    );
  }

  #lastTimesMs(): number[] {
    return Array.from(this.#timesMs.values(), ([lastMs = NEVER]) => lastMs);
  }
}
