import type { Definition } from "../definitions.ts";
import type { ClientMessage, Frame } from "../protocol/messages.ts";
import type { SessionInput } from "../protocol/session.ts";
import type { Services } from "../server-parts.ts";
import type { User } from "../types.ts";

/** A connection, as its channels see it. */
export interface ChannelOwner {
  /** Replaced when the client renews its token. */
  readonly user: User;
  readonly userId: string;
  /** Stays the same across a client's reconnects. Only current clients have one. */
  readonly clientId: string | undefined;
  /** True for Rollcall's client from protocol version 2.1.0 on. */
  readonly isCurrentClient: boolean;
  /** True if the user has expired or was disconnected. No further handler may start. */
  isRevoked(): boolean;
  readonly isCongested: boolean;
  /** The size of the frames that the client has not read yet. */
  readonly unreadBytes: number;
  send(frame: Frame): void;
  close(cause: "slow"): void;
  report(input: SessionInput): void;
  /** Changes the number of unanswered events. */
  countEvents(change: number): void;
  /** Charges an event whose input was refused. @param ms the time since its handler or call began */
  onInvalid(message: ClientMessage, ms: number): void;
  /** Opens a presence watch. If the node has no more, it takes one from a user who holds far more than this one. */
  withPresenceWatch<T>(open: () => T): T;
}

/** A channel, as its parts see it. */
export interface ChannelView {
  readonly services: Services;
  readonly owner: ChannelOwner;
  /** The last user that `join` has admitted. After a renewal, the owner's may have rights that were never checked for this topic. */
  readonly user: User;
  readonly definition: Definition;
  readonly topic: string;
  readonly key: string;
  /** The join parameters, without those of the protocol. */
  readonly params: Record<string, unknown>;
  readonly isJoined: boolean;
  push(event: string, json: string): void;
  checkedPush(event: string, json: string): void;
  track(json: string): void;
  crash(error: unknown): void;
  mayStartHandler(): boolean;
}
