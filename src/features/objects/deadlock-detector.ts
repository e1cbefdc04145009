import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import { type Cancel, type Clock, monotonicNow } from "../../kernel/time/clock.ts";
import { type CallLink, CYCLE, type CycleSearch } from "./messages.ts";
import type { QueuedCall, TurnQueue } from "./turn-queue.ts";

/** Deadlock detection starts when a call from another object has been queued for this long. */
const CHECK_MS = 250;
/** Longest call cycle that is detected. Calls in longer cycles time out. */
export const MAX_CYCLE_LENGTH = 16;
/** How many searches a running call remembers. A forgotten search only repeats some probes. */
const MAX_REMEMBERED_SEARCHES = 10_000;

/** By the `outgoingCalls` of a running call: the searches that have reached it, with their fewest steps. */
const visits = new WeakMap<object, Map<string, number>>();

/** Continues a cycle search on the node that owns the given object. */
export type CycleProbe = (
  type: string,
  key: string,
  search: CycleSearch,
) => Promise<readonly CallLink[] | undefined>;

/** A running or starting object, as seen by deadlock detection. */
export interface WaitGraphNode {
  readonly turns: TurnQueue<QueuedCall>;
  /** Outgoing calls to other objects that the running call is waiting for. */
  readonly outgoingCalls: ReadonlyMap<CallLink, readonly [type: string, key: string]> | undefined;
}

/**
 * Detects deadlocks between separate call chains: one caller makes A call B, another makes B call A, and both wait. No call can
 * see this on arrival, so queued calls search for the cycle. They all find the same one, and only the call with the highest pid
 * and call number is refused.
 */
export class DeadlockDetector {
  readonly #clock: Clock;
  readonly #object: WaitGraphNode;
  readonly #probe: CycleProbe;
  #cancel: Cancel | undefined;
  #isStopped = false;

  constructor(clock: Clock, waiting: WaitGraphNode, probe: CycleProbe) {
    this.#clock = clock;
    this.#object = waiting;
    this.#probe = probe;
  }

  /** Schedules a search. Called when a call from another object is queued. */
  watch(): void {
    this.#cancel ??= this.#clock.after(CHECK_MS, () => {
      this.#cancel = undefined;
      void this.#check();
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancel?.();
    this.#cancel = undefined;
  }

  async #check(): Promise<void> {
    const nested = [...this.#object.turns].filter(({ chain }) => chain.length > 0);
    if (nested.length === 0) return;
    // An object without outgoing calls is merely busy, so it cannot be part of a deadlock.
    if (this.#object.outgoingCalls !== undefined) await this.#checkCalls(nested);
    if (!this.#isStopped) this.watch();
  }

  /** A backlog shares one search. Its calls search on their own only if the object is in a cycle, because there may be several. */
  async #checkCalls(turns: readonly QueuedCall[]): Promise<void> {
    if (turns.length > 1) {
      const cycle = await this.#findOwnCycle();
      if (cycle === undefined) return;
      const last = cycle.at(-1);
      const turn = last && turns.find((each) => isCall(each, last));
      if (last && turn) this.#refuseIfHighest(turn, last, cycle.slice(0, -1));
    }
    const queued = new Set(this.#object.turns);
    await Promise.all(turns.filter((turn) => queued.has(turn)).map((turn) => this.#checkCall(turn)));
  }

  /** Searches for an outgoing call that waits for itself. @returns the queued calls of its cycle, ending with the one queued here */
  async #findOwnCycle(): Promise<readonly CallLink[] | undefined> {
    const { outgoingCalls } = this.#object;
    for (const [by, [type, key]] of outgoingCalls ?? []) {
      const id = this.#searchId("outgoing", by);
      // The first step is not counted, because this search takes one more to get back here.
      const cycle = await this.#probe(type, key, { by, goal: by, id, steps: 0 }).catch(() => undefined);
      if (cycle !== undefined && outgoingCalls?.has(by) === true) return cycle;
    }
    return undefined;
  }

  async #checkCall(turn: QueuedCall): Promise<void> {
    const goal = turn.chain.at(-1);
    if (goal === undefined) return;
    const others = await findCycle(this.#object, goal, 0, this.#probe, this.#searchId("queued", goal));
    if (others !== undefined) this.#refuseIfHighest(turn, goal, others);
  }

  #searchId(kind: "outgoing" | "queued", goal: CallLink): string {
    return `${kind} ${nameOf(goal)} ${monotonicNow(this.#clock)}`;
  }

  #refuseIfHighest(turn: QueuedCall, goal: CallLink, others: readonly CallLink[]): void {
    if (others.some((other) => nameOf(other) > nameOf(goal))) return;
    this.#object.turns.refuse(turn, [CYCLE, [goal, ...others]]);
  }
}

/** Follows an object's outgoing calls in search of `goal`. @returns the queued calls of the cycle, or undefined if there is none */
export async function findCycle(
  { outgoingCalls }: Pick<WaitGraphNode, "outgoingCalls">,
  goal: CallLink,
  steps: number,
  probe: CycleProbe,
  id?: string,
): Promise<readonly CallLink[] | undefined> {
  if (outgoingCalls === undefined || steps >= MAX_CYCLE_LENGTH) return undefined;
  if (id !== undefined && !visit(outgoingCalls, id, steps)) return undefined;
  // This comes first, because each probe of another call costs a round trip.
  for (const by of outgoingCalls.keys()) if (nameOf(by) === nameOf(goal)) return [];
  for (const [by, [type, key]] of outgoingCalls) {
    const rest = await probe(type, key, { by, goal, id, steps: steps + 1 }).catch(() => undefined);
    // A call that has ended meanwhile shows that the cycle is already broken.
    if (rest !== undefined && outgoingCalls.has(by)) return rest;
  }
  return undefined;
}

/** Handles a probe from another node by continuing the cycle search from a local object. */
export async function continueCycleSearch(
  waiting: WaitGraphNode,
  { by, goal, id, steps }: CycleSearch,
  probe: CycleProbe,
): Promise<readonly CallLink[] | undefined> {
  const isQueued = (): boolean => waiting.turns.some((turn) => isCall(turn, by));
  const wasQueued = isQueued();
  const rest = await findCycle(waiting, goal, steps, probe, id);
  if (rest !== undefined && isQueued()) return [by, ...rest];
  // The call was refused or has started. Without it in the list, a second call of the cycle would be refused.
  return wasQueued ? undefined : rest;
}

/**
 * Returns false if the search has been here with as many steps left. Without this check, a search among objects that all call each
 * other follows every path, and their number grows exponentially.
 */
function visit(outgoingCalls: object, id: string, steps: number): boolean {
  const searches = visits.get(outgoingCalls) ?? new Map<string, number>();
  if (steps >= (searches.get(id) ?? MAX_CYCLE_LENGTH)) return false;
  visits.set(outgoingCalls, searches);
  evictOldest(searches.set(id, steps), MAX_REMEMBERED_SEARCHES);
  return true;
}

function isCall({ chain }: QueuedCall, link: CallLink): boolean {
  const last = chain.at(-1);
  return last !== undefined && nameOf(last) === nameOf(link);
}

function nameOf([, , pid, call]: CallLink): string {
  return `${pid} ${call}`;
}
