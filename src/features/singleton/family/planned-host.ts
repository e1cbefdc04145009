import { exponentialBackoff } from "../../../kernel/random.ts";
import { HostFailures } from "./host-failures.ts";

/** How long a host gets no jobs for balance after one of them has failed there. It doubles each time. */
const AVOID_MS = { first: 60_000, last: 3_600_000 } as const;
/** A job that has not started this long after its move began is taken to hang. */
const HANG_MS = 120_000;
/** A pause for a slow `start` ends this long after the last step that has renewed it. */
const PAUSE_MS = 2_000;

export interface HostView {
  readonly id: string;
  readonly node: string;
  /** An `impaired` host is suspect, or cannot get leases. */
  readonly state: "usable" | "impaired" | "leaving";
  readonly maxJobs?: number | undefined;
}

/** What the planner knows about one host. */
export class PlannedHost {
  readonly id: string;
  readonly node: string;
  readonly maxJobs: number;
  state: HostView["state"];
  /** The hosts of its node, including this one. There are two during a hot reload. */
  siblings: readonly PlannedHost[] = [];
  /** The keys that it owns. */
  readonly keys = new Set<string>();
  /** Other keys that still have a candidate here, and so take up room. */
  readonly outgoing = new Set<string>();
  readonly failures = new HostFailures(this.keys);
  /** The keys that have just moved here for balance, and when the last one did. */
  readonly arrivals = new Set<string>();
  arrivedAtMs = 0;
  /** The keys that moved here for balance, and whose `start` is overdue. */
  readonly slowStarts = new Set<string>();
  /** Until then it gets no further jobs, but keeps its share of the balance. */
  pausedUntilMs = 0;
  /** A key that came here because it had failed to start elsewhere. It is the first to move for balance. */
  displaced: string | undefined;
  failedMoves = 0;
  avoidUntilMs = 0;

  constructor({ id, maxJobs = Number.POSITIVE_INFINITY, node, state }: HostView) {
    this.id = id;
    this.node = node;
    this.maxJobs = maxJobs;
    this.state = state;
  }

  /** How many more jobs its node can take. */
  get room(): number {
    return this.siblings.reduce((room, { keys, outgoing }) => room - keys.size - outgoing.size, this.maxJobs);
  }

  /** A key that is on the node already needs no further room there. */
  hasRoomFor(key: string): boolean {
    const own = Number(this.keys.has(key));
    if (this.room + own > 0) return true;
    return this.keys.size - own < this.maxJobs && this.siblings.some(({ outgoing }) => outgoing.has(key));
  }

  /** Holds further jobs back while an arrival starts. One `start` that hangs may be the key's fault, but two are the host's. */
  awaitStart(key: string, sinceMs: number, nowMs: number): void {
    this.slowStarts.add(key);
    const hangsForMs = nowMs - sinceMs - HANG_MS;
    if (hangsForMs >= AVOID_MS.first && this.slowStarts.size === 1) return;
    this.arrivedAtMs = nowMs;
    this.pausedUntilMs = nowMs + PAUSE_MS;
    if (hangsForMs >= 0) this.avoidUntilMs = Math.max(this.avoidUntilMs, this.pausedUntilMs);
  }

  avoid(nowMs: number): void {
    this.avoidUntilMs = nowMs + exponentialBackoff(AVOID_MS, this.failedMoves);
    this.failedMoves += 1;
    this.arrivals.clear();
  }
}
