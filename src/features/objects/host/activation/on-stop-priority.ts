import { monotonicNow } from "../../../../kernel/time/clock.ts";
import type { BlockedCall } from "../../../../runtime/callbacks/callbacks.ts";
import type { Cluster } from "../../cluster.ts";
import { isForOnStop, type Turn } from "../../turn.ts";

/** How long a hook's message keeps its place on a last host that leaves, where the drain's deadline may be near. */
const LEAVING_WAIT_MS = 1_000;

/**
 * Lets the calls that an `onStop` waits for overtake overdue sends in one object's queue, because a hook cannot try again later.
 * Up to 0.5.0 those sends were dropped, so no program relies on that order.
 */
export class OnStopPriority {
  readonly #cluster: Cluster;
  readonly #turns: Turn[];
  /** Describe the hooks' messages that have not moved ahead. They save scans of the queue, which the messages may have left. */
  #arrivedAtMs = Number.POSITIVE_INFINITY;
  #hasCall = false;

  constructor(cluster: Cluster, turns: Turn[]) {
    this.#cluster = cluster;
    this.#turns = turns;
  }

  add({ caller, isSend }: Turn): void {
    if (caller === undefined) return;
    this.#arrivedAtMs = Math.min(this.#arrivedAtMs, caller.expiresAtMs - caller.timeoutMs);
    this.#hasCall ||= isSend !== true;
  }

  /** Called before the first turn of the queue starts. */
  reorder(isLastHostLeaving: boolean): void {
    if (!this.#isDue(isLastHostLeaving)) return;
    const turns = this.#turns;
    const waiting = new Set(turns.filter((turn) => isForOnStop(turn) && turn.isAwaited()));
    this.#clear();
    for (const turn of waiting) this.add(turn);
    if (!this.#isDue(isLastHostLeaving)) return;
    this.#clear();
    const urgent = urgentAmong(turns, waiting);
    // The end of a last host's backlog may be dropped, so a hook's send moves ahead too, with the other messages of its node.
    const nodes = new Set(isLastHostLeaving ? Array.from(waiting, nodeOf) : []);
    const rankOf = (turn: Turn): number => (urgent.has(turn) ? 0 : nodes.has(nodeOf(turn)) ? 1 : 2);
    turns.sort((one, other) => rankOf(one) - rankOf(other));
  }

  #isDue(isLastHostLeaving: boolean): boolean {
    const { caller, overdueAtMs } = this.#turns[0] ?? {};
    if (overdueAtMs === undefined) return false;
    const nowMs = monotonicNow(this.#cluster.clock);
    if (isLastHostLeaving && nowMs >= this.#arrivedAtMs + LEAVING_WAIT_MS) return true;
    return this.#hasCall && (nowMs >= overdueAtMs || !this.#cluster.isUp(caller?.node ?? this.#cluster.id));
  }

  #clear(): void {
    this.#arrivedAtMs = Number.POSITIVE_INFINITY;
    this.#hasCall = false;
  }
}

/** Returns the hooks' calls, and those of their sends that would overtake no message from the same node. */
function urgentAmong(turns: readonly Turn[], ofHooks: ReadonlySet<Turn>): ReadonlySet<Turn> {
  const urgent = new Set<Turn>();
  const overtaken = new Set<BlockedCall["node"]>();
  for (const turn of turns) {
    if (ofHooks.has(turn) && (turn.isSend !== true || !overtaken.has(nodeOf(turn)))) urgent.add(turn);
    else if (turn.caller !== undefined) overtaken.add(nodeOf(turn));
  }
  return urgent;
}

function nodeOf({ caller }: Turn): BlockedCall["node"] {
  return caller?.node;
}
