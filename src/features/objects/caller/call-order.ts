import { textOfKey } from "../shards.ts";
import type { ObjectId } from "../store.ts";

type Callee = Pick<ObjectId, "key" | "type">;

/** A call's place among the calls to one object. */
export interface Place {
  readonly lane: Lane;
  readonly isSend: boolean;
  /** Undefined while the call waits for its caller's save. */
  submit: (() => void) | undefined;
}

interface Lane {
  readonly name: string;
  readonly places: Set<Place>;
  sends: number;
}

/**
 * A call through `self.object` leaves only once its caller's state is saved. A later send to the same object waits behind it, and
 * later calls wait behind that send. All of them count against `limits.pendingBytes` meanwhile.
 */
export class CallOrder {
  readonly #lanes = new Map<string, Lane>();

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
  fill(place: Place, submit: () => void = () => undefined): void {
    if (place.submit !== undefined) return;
    const { lane } = place;
    place.submit = submit;
    let isBehindCall = false;
    for (const next of lane.sends === 0 ? [place] : lane.places) {
      if (next.isSend && isBehindCall) break;
      if (next.submit === undefined) isBehindCall = true;
      else {
        lane.places.delete(next);
        if (next.isSend) lane.sends -= 1;
        next.submit();
      }
    }
    if (lane.places.size === 0) this.#lanes.delete(lane.name);
  }
}

function nameOf({ key, type }: Callee): string {
  return `${type} ${textOfKey(key)}`;
}

function append(lane: Lane, isSend: boolean): Place {
  const place = { lane, isSend, submit: undefined };
  lane.places.add(place);
  if (isSend) lane.sends += 1;
  return place;
}
