import { lowerBound } from "../../../kernel/collections/lower-bound.ts";
import type { Key, KeyPage, KeyQuery } from "../store.ts";
import { decodeKey, hasPrefix } from "./id.ts";

/** A page looks at no more keys than this, so that it stays cheap if few have the prefix. */
const MAX_KEYS = 20_000;

export interface KeyPlace {
  readonly number: number;
  /** The key as JSON. Undefined once its state is deleted. */
  key: string | undefined;
}

/** The keys of one type in `memoryObjects`, in the order in which they got a state. A page starts with a binary search. */
export class KeyOrder {
  #places: KeyPlace[] = [];
  #last = 0;
  #removed = 0;

  add(key: string): KeyPlace {
    this.#last += 1;
    const place = { number: this.#last, key };
    this.#places.push(place);
    return place;
  }

  remove(place: KeyPlace): void {
    place.key = undefined;
    this.#removed += 1;
    if (this.#removed * 2 < this.#places.length) return;
    this.#places = this.#places.filter(({ key }) => key !== undefined);
    this.#removed = 0;
  }

  page({ after, limit, prefix }: KeyQuery): KeyPage {
    const places = this.#places;
    const start = lowerBound(places, ({ number }) => number <= Number(after ?? 0));
    const keys: Key[] = [];
    let index = start;
    for (; index < places.length && index < start + MAX_KEYS && keys.length < limit; index += 1) {
      const text = places[index]?.key;
      const key = text === undefined ? undefined : decodeKey(text);
      if (key !== undefined && hasPrefix(key, prefix)) keys.push(key);
    }
    return { keys, next: index < places.length ? `${places[index - 1]?.number}` : undefined };
  }
}
