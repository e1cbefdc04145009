import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { retryDelayMs } from "../../kernel/time/retry-delay.ts";
import type { NameContext } from "../context.ts";
import { MAX_CONTENDED_NAMES, STARVED_UPDATE } from "../limits.ts";

/** The consecutive conflicts of one node's updates. */
interface Conflicts {
  readonly sinceMs: number;
  count: number;
  /** A node that has not retried by then has given up. */
  untilMs: number;
}

interface Contention {
  /** The node that has waited longest is first. */
  readonly waiting: Map<NodeId, Conflicts>;
  /** Once set, a node gets a turn after one conflict, so that a queue of updates does not starve again for each. */
  hasStarved: boolean;
  turn: NodeId | undefined;
  turnEndedAtMs: number | undefined;
  /** When the turn times out, or else when the contention is forgotten. */
  untilMs: number;
}

/**
 * Reserves a name's next update for a node whose updates keep conflicting. An update needs a round trip without another write, so
 * a busy writer on the holder's node, or nearer to it, would otherwise win every time.
 */
export class UpdateTurns {
  readonly #context: NameContext;
  readonly #byName = new Map<string, Contention>();

  constructor(context: NameContext) {
    this.#context = context;
  }

  /** Returns the only node that may update the name now, if there is one. */
  reservedFor(name: string): NodeId | undefined {
    return this.#byName.get(name)?.turn;
  }

  recordConflict(name: string, from: NodeId): void {
    const { node, nowMs } = this.#context;
    if (from === node.self || (this.#byName.size >= MAX_CONTENDED_NAMES && !this.#byName.has(name))) return;
    const contention = getOrCreate(this.#byName, name, newContention);
    if (contention.turn !== undefined) return;
    const conflicts = getOrCreate(contention.waiting, from, () => ({ sinceMs: nowMs, count: 0, untilMs: 0 }));
    conflicts.count += 1;
    conflicts.untilMs = nowMs + retryDelayMs(node.roundTripMs(from), 1);
    contention.untilMs = Math.max(contention.untilMs, conflicts.untilMs);
    contention.hasStarved ||=
      conflicts.count >= STARVED_UPDATE.conflicts && nowMs - conflicts.sinceMs >= STARVED_UPDATE.ms;
    // An update that the last turn delayed does not begin the next, so that this node's own callers can write in between.
    if (!contention.hasStarved || contention.turnEndedAtMs === nowMs) return;
    if (contention.waiting.keys().next().value !== from) return;
    contention.turn = from;
    contention.untilMs = nowMs + retryDelayMs(node.roundTripMs(from), 0);
  }

  /** Called when an update has ended without a conflict. */
  recordEnd(name: string, from: NodeId): void {
    const contention = this.#byName.get(name);
    contention?.waiting.delete(from);
    if (contention?.turn !== from) return;
    const { node, nowMs } = this.#context;
    contention.turn = undefined;
    contention.turnEndedAtMs = nowMs;
    contention.untilMs = nowMs + retryDelayMs(node.roundTripMs(from), 1);
  }

  /** Forgets the nodes that have stopped retrying. Returns the names whose turn has timed out. */
  expire(): readonly string[] {
    const { nowMs } = this.#context;
    const timedOut: string[] = [];
    for (const [name, { turn, untilMs, waiting }] of this.#byName) {
      for (const [node, conflicts] of waiting) if (conflicts.untilMs <= nowMs) waiting.delete(node);
      if (untilMs > nowMs) continue;
      this.#byName.delete(name);
      if (turn !== undefined) timedOut.push(name);
    }
    return timedOut;
  }
}

function newContention(): Contention {
  return { waiting: new Map(), hasStarved: false, turn: undefined, turnEndedAtMs: undefined, untilMs: 0 };
}
