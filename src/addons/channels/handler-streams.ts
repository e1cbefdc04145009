import { isDeepStrictEqual } from "node:util";
import type { ChannelOwner } from "./channel-types.ts";
import type { User } from "./types.ts";

/**
 * What a channel's handlers may have left running with their `signal` or `push`. Unlike `join`, a handler cannot run again for a
 * renewed user, who may have lost the right to it. So the channel restarts, as after a reconnect.
 */
export class HandlerStreams {
  readonly #owner: ChannelOwner;
  readonly #restart: () => void;
  /** A copy, because the application may change its user. */
  #user: User | undefined;

  constructor(owner: ChannelOwner, restart: () => void) {
    this.#owner = owner;
    this.#restart = restart;
  }

  /** A handler that began before a renewal may also start its stream after it. */
  readonly onStream = (user: User): void => {
    this.#user ??= { ...user };
    if (user !== this.#owner.user) this.#check(user);
  };

  renewed(): void {
    if (this.#user !== undefined) this.#check(this.#user);
  }

  #check(user: User): void {
    if (!isDeepStrictEqual({ ...user, expiresMs: 0 }, { ...this.#owner.user, expiresMs: 0 })) this.#restart();
  }
}
