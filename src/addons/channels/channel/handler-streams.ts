import { isDeepStrictEqual } from "node:util";
import type { User } from "../types.ts";
import type { ChannelOwner } from "./channel-types.ts";

export type OnStream = (use: "signal" | "push") => void;

/** Overwrites the fields that differ in every token, so that they do not count as a change of the user. */
const TOKEN_FIELDS = { expiresMs: 0, iat: 0, exp: 0, nbf: 0, jti: 0 };
/** Reaches the elements of `user.access.shop.roles`, and ends the copy of a cyclic user. */
const MAX_COPY_DEPTH = 4;

/**
 * What a channel's handlers may have left running with their `signal` or `push`. Unlike `join`, a handler cannot run again for a
 * renewed user, who may have lost the right to it. So the channel restarts, as after a reconnect.
 */
export class HandlerStreams {
  readonly #owner: ChannelOwner;
  readonly #restart: () => void;
  /** A copy, because the application may change its user. */
  #user: unknown;
  /** Counts the renewals that have changed the user. */
  #changes = 0;
  /** Stays set after the handler has returned, because a subscription that it made runs until the signal aborts. */
  #isSignalTaken = false;

  constructor(owner: ChannelOwner, restart: () => void) {
    this.#owner = owner;
    this.#restart = restart;
    this.#user = snapshotOf(owner.user);
  }

  /** Call it before each handler. Most handlers that push have ended by the next renewal, so only a later push is a stream. */
  begin(): OnStream {
    const changes = this.#changes;
    return (use) => {
      this.#isSignalTaken ||= use === "signal";
      if (changes !== this.#changes) this.#restart();
    };
  }

  renewed(): void {
    const user = snapshotOf(this.#owner.user);
    if (isDeepStrictEqual(user, this.#user)) return;
    this.#user = user;
    this.#changes += 1;
    if (this.#isSignalTaken) this.#restart();
  }
}

export function isSameUser(a: User, b: User): boolean {
  return isDeepStrictEqual(snapshotOf(a), snapshotOf(b));
}

/** A program that keeps its users in memory may change their roles in place, which only a copy can show. */
function snapshotOf(user: User): unknown {
  return copyOf({ ...user, ...TOKEN_FIELDS }, MAX_COPY_DEPTH);
}

/** Unlike `structuredClone`, this accepts functions, and does not copy instances such as a database client. */
function copyOf(value: unknown, depth: number): unknown {
  if (depth === 0 || typeof value !== "object" || value === null) return value;
  const copy = (item: unknown) => copyOf(item, depth - 1);
  if (Array.isArray(value)) return Array.from(value, copy);
  if (value instanceof Set) return new Set(Array.from(value, copy));
  if (value instanceof Map) return new Map(Array.from(value, ([key, item]) => [key, copy(item)]));
  if (![Object.prototype, null].includes(Object.getPrototypeOf(value))) return value;
  return { ...value, ...Object.fromEntries(Object.entries(value).map(([key, item]) => [key, copy(item)])) };
}
