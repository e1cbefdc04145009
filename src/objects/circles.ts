import type { Cancel, Clock } from "../kernel/clock.ts";
import { type Answer, CIRCLE, type CircleSearch, type Link } from "./messages.ts";

/** Deadlock detection starts when a call from another object has been queued for this long. */
const LOOK_MS = 250;
/** Longest call cycle that is detected. Calls in longer cycles time out. */
const MOST_STEPS = 16;

/** Continues a cycle search on the node that owns the given object. */
export type Probe = (type: string, key: string, search: CircleSearch) => Promise<readonly Link[] | undefined>;

export interface QueuedCall {
  readonly chain: readonly Link[];
  refuse(answer: Answer): void;
}

/** A running or starting object, as seen by deadlock detection. */
export interface Waiting {
  /** Queued calls, oldest first. */
  readonly turns: QueuedCall[];
  /** Outgoing calls to other objects that the running call is waiting for. */
  readonly asked: ReadonlyMap<Link, readonly [type: string, key: string]> | undefined;
}

/**
 * Detects deadlocks between separate call chains: one caller makes A call B, another makes B call A, and both wait. No call can
 * see this on arrival, so queued calls search for the cycle. They all find the same one, and only the call with the highest pid
 * and call number is refused.
 */
export class CircleWatch {
  readonly #clock: Clock;
  readonly #waiting: Waiting;
  readonly #probe: Probe;
  #cancel: Cancel | undefined;
  #isStopped = false;

  constructor(clock: Clock, waiting: Waiting, probe: Probe) {
    this.#clock = clock;
    this.#waiting = waiting;
    this.#probe = probe;
  }

  /** Schedules a search. Called when a call from another object is queued. */
  watch(): void {
    this.#cancel ??= this.#clock.after(LOOK_MS, () => {
      this.#cancel = undefined;
      void this.#look();
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancel?.();
    this.#cancel = undefined;
  }

  async #look(): Promise<void> {
    const { asked, turns } = this.#waiting;
    const nested = turns.filter(({ chain }) => chain.length > 0);
    if (nested.length === 0) return;
    // An object without outgoing calls is merely busy, so it cannot be part of a deadlock.
    if (asked !== undefined) await Promise.all(nested.map((turn) => this.#lookFor(turn)));
    if (!this.#isStopped) this.watch();
  }

  async #lookFor(turn: QueuedCall): Promise<void> {
    const goal = turn.chain.at(-1);
    if (goal === undefined) return;
    const others = await follow(this.#waiting, goal, 0, this.#probe);
    const place = this.#waiting.turns.indexOf(turn);
    if (others === undefined || place === -1 || others.some((other) => nameOf(other) > nameOf(goal))) return;
    this.#waiting.turns.splice(place, 1);
    turn.refuse([CIRCLE, [goal, ...others]]);
  }
}

/** Follows an object's outgoing calls in search of `goal`. @returns the queued calls of the cycle, or undefined if there is none */
export async function follow(
  { asked }: Waiting,
  goal: Link,
  steps: number,
  probe: Probe,
): Promise<readonly Link[] | undefined> {
  if (steps >= MOST_STEPS) return undefined;
  for (const [by, [type, key]] of asked ?? []) {
    if (nameOf(by) === nameOf(goal)) return [];
    const rest = await probe(type, key, { by, goal, steps: steps + 1 }).catch(() => undefined);
    if (rest !== undefined) return rest;
  }
  return undefined;
}

/** Handles a probe from another node by continuing the cycle search from a local object. */
export async function followFrom(
  waiting: Waiting,
  { by, goal, steps }: CircleSearch,
  probe: Probe,
): Promise<readonly Link[] | undefined> {
  const rest = await follow(waiting, goal, steps, probe);
  const waits = waiting.turns.some(({ chain }) => {
    const last = chain.at(-1);
    return last !== undefined && nameOf(last) === nameOf(by);
  });
  return rest !== undefined && waits ? [by, ...rest] : rest;
}

function nameOf([, , pid, call]: Link): string {
  return `${pid} ${call}`;
}
