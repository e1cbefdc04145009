import { type Cancel, type Clock, MAX_TIMER_MS } from "../../../kernel/time/clock.ts";
import { textOfKey } from "../shards.ts";
import type { ObjectId } from "../store.ts";

/** A call needs the rest of its timeout for its own method. */
const WAIT_SHARE = 1 / 10;

type Callee = Pick<ObjectId, "key" | "type">;

/** A call's place among the calls to one object. */
export interface Place {
  readonly lane: Lane;
  readonly isSend: boolean;
  /** Undefined while the call waits for its caller's save. */
  submit: (() => void) | undefined;
  cancelTimer: Cancel | undefined;
}

interface Lane {
  readonly name: string;
  readonly places: Set<Place>;
  sends: number;
}

/**
 * A call through `self.object` leaves only once its caller's state is saved. A later send to the same object waits behind it, and
 * later calls wait behind that send. All of them count against `limits.pendingBytes` meanwhile.
 *
 * They may come from unrelated code, which the caller's store must not cut off from a healthy object. So they are released if the
 * save fails, if one of them has waited for `WAIT_SHARE` of its timeout, or if the node stops.
 */
export class CallOrder {
  readonly #clock: Clock;
  readonly #lanes = new Map<string, Lane>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Keeps a place for a call that cannot leave yet. It must be passed to `fill`. */
  reserve(callee: Callee): Place {
    const name = nameOf(callee);
    const lane = this.#lanes.get(name) ?? { name, places: new Set(), sends: 0 };
    this.#lanes.set(name, lane);
    return append(lane, false);
  }

  /** Returns a place for a new call or send, or undefined if it may leave now. */
  placeFor(callee: Callee, isSend: boolean): Place | undefined {
    const lane = this.#lanes.size === 0 ? undefined : this.#lanes.get(nameOf(callee));
    return lane !== undefined && (isSend || lane.sends > 0) ? append(lane, isSend) : undefined;
  }

  /** Runs `submit` when it is this place's turn. Only the first call for a place counts. */
  fill(place: Place, submit: () => void = () => undefined, timeoutMs = MAX_TIMER_MS): void {
    if (place.submit !== undefined) return;
    const { lane } = place;
    place.submit = submit;
    let isBehindCall = false;
    for (const next of lane.sends === 0 ? [place] : lane.places) {
      if (next.isSend && isBehindCall) break;
      if (next.submit === undefined) isBehindCall = true;
      else this.#remove(next);
    }
    if (lane.places.has(place) && timeoutMs < MAX_TIMER_MS)
      place.cancelTimer = this.#clock.after(Math.floor(timeoutMs * WAIT_SHARE), () => this.release(lane));
  }

  /** Lets all messages to one object overtake the calls that wait for a save now. */
  release(lane: Lane): void {
    for (const place of lane.places) this.#remove(place);
  }

  releaseAll(): void {
    for (const lane of this.#lanes.values()) this.release(lane);
  }

  #remove(place: Place): void {
    const { lane } = place;
    if (lane.places.delete(place) && lane.places.size === 0) this.#lanes.delete(lane.name);
    if (place.isSend) lane.sends -= 1;
    place.cancelTimer?.();
    place.submit?.();
  }
}

function nameOf({ key, type }: Callee): string {
  return `${type} ${textOfKey(key)}`;
}

function append(lane: Lane, isSend: boolean): Place {
  const place = { lane, isSend, submit: undefined, cancelTimer: undefined };
  lane.places.add(place);
  if (isSend) lane.sends += 1;
  return place;
}
