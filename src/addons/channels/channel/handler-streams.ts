import { isDeepStrictEqual } from "node:util";
import type { Reply } from "../protocol/reply.ts";
import { andThen } from "../schema.ts";
import type { User } from "../types.ts";
import type { ChannelOwner } from "./channel-types.ts";

export type OnStream = (use: "signal" | "push") => void;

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
  /** The handlers that have not returned yet. */
  readonly #running = new Set<{ hasSignal: boolean }>();

  constructor(owner: ChannelOwner, restart: () => void) {
    this.#owner = owner;
    this.#restart = restart;
    this.#user = { ...owner.user, expiresMs: 0 };
  }

  /** Runs a handler. Once it has returned, only a later use of its context restarts the channel. */
  run(handle: (onStream: OnStream) => Reply | Promise<Reply>): Reply | Promise<Reply> {
    const changes = this.#changes;
    const handler = { hasSignal: false };
    this.#running.add(handler);
    const reply = handle((use) => {
      handler.hasSignal ||= use === "signal";
      if (changes !== this.#changes) this.#restart();
    });
    void andThen(reply, () => this.#running.delete(handler));
    return reply;
  }

  renewed(): void {
    const user = { ...this.#owner.user, expiresMs: 0 };
    if (isDeepStrictEqual(user, this.#user)) return;
    this.#user = user;
    this.#changes += 1;
    if ([...this.#running].some(({ hasSignal }) => hasSignal)) this.#restart();
  }
}
