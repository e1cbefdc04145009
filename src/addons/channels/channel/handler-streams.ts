import { isDeepStrictEqual } from "node:util";
import type { User } from "../types.ts";
import type { ChannelOwner } from "./channel-types.ts";

export type OnStream = (use: "signal" | "push") => void;

/** Overwrites the fields that differ in every token, so that they do not count as a change of the user. */
const TOKEN_FIELDS = { expiresMs: 0, iat: 0, exp: 0, nbf: 0, jti: 0 };

/**
 * What a channel's handlers may have left running with their `signal` or `push`. Unlike `join`, a handler cannot run again for a
 * renewed user, who may have lost the right to it. So the channel restarts, as after a reconnect.
 */
export class HandlerStreams {
  readonly #owner: ChannelOwner;
  readonly #restart: () => void;
  /** A copy, because the application may change its user. */
  #user: User;
  /** Counts the renewals that have changed the user. */
  #changes = 0;
  /** Stays set after the handler has returned, because a subscription that it made runs until the signal aborts. */
  #isSignalTaken = false;

  constructor(owner: ChannelOwner, restart: () => void) {
    this.#owner = owner;
    this.#restart = restart;
    this.#user = { ...owner.user, ...TOKEN_FIELDS };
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
    const user = { ...this.#owner.user, ...TOKEN_FIELDS };
    if (isDeepStrictEqual(user, this.#user)) return;
    this.#user = user;
    this.#changes += 1;
    if (this.#isSignalTaken) this.#restart();
  }
}
