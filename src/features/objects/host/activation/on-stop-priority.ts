import { monotonicNow } from "../../../../kernel/time/clock.ts";
import type { BlockedCall } from "../../../../runtime/callbacks/callbacks.ts";
import type { Cluster } from "../../cluster.ts";
import { isForOnStop, type Turn } from "../../turn.ts";

/** A call keeps its place for this share of its timeout. It needs the rest for the running method, its own method and its save. */
const WAIT_SHARE = 4 / 5;
/** On a last host that leaves, it waits at most this long, because the drain's deadline may be closer than the timeout. */
const LEAVING_WAIT_MS = 1_000;

/**
 * Lets the calls that an `onStop` waits for overtake a backlog of sends in one object's queue, because a hook cannot try again later.
 * They keep their place until one of them is due, or the backlog is older than `limits.callMs`.
 */
export class OnStopPriority {
  readonly #cluster: Cluster;
  readonly #turns: Turn[];
  /** The first arrival and the first due time of the hooks' turns that have not moved ahead. They may have left the queue since. */
  #arrivedAtMs = Number.POSITIVE_INFINITY;
  #dueAtMs = Number.POSITIVE_INFINITY;

  constructor(cluster: Cluster, turns: Turn[]) {
    this.#cluster = cluster;
    this.#turns = turns;
  }

  add({ caller }: Turn): void {
    if (caller === undefined) return;
    this.#arrivedAtMs = Math.min(this.#arrivedAtMs, arrivalOf(caller));
    this.#dueAtMs = Math.min(this.#dueAtMs, arrivalOf(caller) + caller.timeoutMs * WAIT_SHARE);
  }

  /** Called before the first turn of the queue starts. */
  reorder(isLastHostLeaving: boolean): void {
    if (!this.#isDue(isLastHostLeaving)) return;
    const waiting = this.#turns.filter((turn) => isForOnStop(turn) && turn.isAwaited());
    this.#clear();
    for (const turn of waiting) this.add(turn);
    if (!this.#isDue(isLastHostLeaving)) return;
    this.#clear();
    // A call takes the hooks' earlier sends along.
    const urgent = new Set(waiting.slice(0, waiting.findLastIndex(({ isSend }) => isSend !== true) + 1));
    // The end of a last host's backlog may be dropped, so a hook's send moves ahead too, with the other messages of its node.
    const nodes = new Set(isLastHostLeaving ? waiting.map(({ caller }) => caller?.node) : []);
    if (urgent.size + nodes.size === 0) return;
    const rankOf = (turn: Turn): number => (urgent.has(turn) ? 0 : nodes.has(turn.caller?.node) ? 1 : 2);
    this.#turns.sort((one, other) => rankOf(one) - rankOf(other));
  }

  #isDue(isLastHostLeaving: boolean): boolean {
    const [first] = this.#turns;
    if (!Number.isFinite(this.#arrivedAtMs) || first?.isSend !== true || first.caller === undefined)
      return false;
    const { callMs, clock } = this.#cluster;
    const nowMs = monotonicNow(clock);
    if (isLastHostLeaving && nowMs >= this.#arrivedAtMs + LEAVING_WAIT_MS) return true;
    return nowMs >= Math.min(this.#dueAtMs, arrivalOf(first.caller) + callMs);
  }

  #clear(): void {
    this.#arrivedAtMs = Number.POSITIVE_INFINITY;
    this.#dueAtMs = Number.POSITIVE_INFINITY;
  }
}

function arrivalOf({ expiresAtMs, timeoutMs }: BlockedCall): number {
  return expiresAtMs - timeoutMs;
}
