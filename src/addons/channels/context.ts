import { createHash } from "node:crypto";
import { encodeMeta } from "./channel-presence.ts";
import type { ChannelOwner, ChannelView } from "./channel-types.ts";
import type { AnyContext, AnyLiveVisit, ChannelDefinition } from "./definitions.ts";
import type { OnStream } from "./handler-streams.ts";
import type { JoinScope } from "./join-scope.ts";
import { randomText } from "./system.ts";
import type { User } from "./types.ts";

// The arguments of the application's callbacks. They are built for each call, so that an idle channel keeps none of these closures.

/** 72 bits, so that two clients of a topic do not collide. */
const SENDER_BYTES = 9;
const senders = new WeakMap<ChannelOwner, string>();

export function visitOf(channel: ChannelView, scope: JoinScope, user = channel.user): AnyLiveVisit {
  const { definition, key, params, services, topic } = channel;
  return {
    user,
    key,
    params,
    get signal() {
      return scope.signal;
    },
    track: (meta) => {
      try {
        const json = encodeMeta(definition.presence, meta);
        if (scope.hasAgreed) channel.track(json);
        else scope.meta = json;
      } catch (error) {
        services.emitter.reportOwn({ topic, error }, "Cannot track a presence.");
        throw error;
      }
    },
  };
}

/** @param onStream called when the application takes `signal` or calls `push`, with which its work can outlast the callback */
export function contextOf(
  channel: ChannelView,
  definition: ChannelDefinition,
  scope: JoinScope,
  user: User,
  onStream?: OnStream,
): AnyContext {
  const { owner, services, topic } = channel;
  const { emitter } = services;
  const target = { topic, definition };
  const { key, params, track } = visitOf(channel, scope, user);
  return {
    user,
    key,
    params,
    track,
    get signal() {
      onStream?.("signal");
      return scope.signal;
    },
    push: (event: string, payload: unknown) =>
      emitter.emit(target, event, payload, (json) => {
        onStream?.("push");
        return scope.push(event, json);
      }),
    broadcast: (event: string, payload: unknown) => emitter.broadcast(target, event, payload),
    broadcastFrom: (event: string, payload: unknown) =>
      emitter.broadcast(target, event, payload, { receiver: owner, id: senderOf(owner) }),
  };
}

/** Names a client in histories, also after it has reconnected. With the user's id in it, no other user can claim it. */
export function senderOf(owner: ChannelOwner): string {
  const sender =
    senders.get(owner) ??
    createHash("sha256")
      .update(JSON.stringify([owner.userId, owner.clientId ?? randomText(SENDER_BYTES)]))
      .digest()
      .toString("base64url", 0, SENDER_BYTES);
  senders.set(owner, sender);
  return sender;
}
