import { digestOf, randomText } from "../clock-and-random.ts";
import type { AnyContext, AnyLiveVisit, ChannelDefinition } from "../definitions.ts";
import { encodeMeta } from "../presence/channel-presence.ts";
import type { User } from "../types.ts";
import type { ChannelOwner, ChannelView } from "./channel-types.ts";
import type { OnStream } from "./handler-streams.ts";
import type { JoinScope } from "./join-scope.ts";

// The arguments of the application's callbacks. They are built for each call, so that an idle channel keeps none of these closures.

/** 72 bits, so that two clients of a topic do not collide. */
const SENDER = { bytes: 9, chars: 12 } as const;
const senders = new WeakMap<ChannelOwner, string>();

const READ_SIGNAL = Symbol("readSignal");
/**
 * All contexts share this getter. V8 puts the getter of an object literal into the old generation, where it keeps all that the event
 * refers to alive until the next full collection. That makes each minor collection several times longer.
 */
const SIGNAL = {
  configurable: true,
  enumerable: true,
  get(this: { [READ_SIGNAL](): AbortSignal }): AbortSignal {
    return this[READ_SIGNAL]();
  },
  set(this: object, value: AbortSignal): void {
    Object.defineProperty(this, "signal", { value, writable: true, enumerable: true, configurable: true });
  },
};

export function withSignal<T extends object>(
  fields: T,
  read: () => AbortSignal,
): T & { readonly signal: AbortSignal } {
  // Unless it is configurable, a proxy that wraps the functions of a context throws.
  Object.defineProperty(fields, READ_SIGNAL, { value: read, configurable: true });
  return Object.defineProperty(fields, "signal", SIGNAL) as T & { readonly signal: AbortSignal };
}

export function visitOf(channel: ChannelView, scope: JoinScope, user = channel.user): AnyLiveVisit {
  const { key, params } = channel;
  return withSignal({ user, key, params, track: trackOf(channel, scope) }, () => scope.signal);
}

function trackOf(channel: ChannelView, scope: JoinScope): AnyLiveVisit["track"] {
  const { definition, services, topic } = channel;
  return (meta) => {
    try {
      const json = encodeMeta(definition.presence, meta);
      if (scope.hasAgreed) channel.track(json);
      else scope.meta = json;
    } catch (error) {
      services.emitter.reportOwn({ topic, error }, "Cannot track a presence.");
      throw error;
    }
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
  const { key, owner, params, services, topic } = channel;
  const { emitter } = services;
  const target = { topic, definition };
  const fields = {
    user,
    key,
    params,
    track: trackOf(channel, scope),
    push: (event: string, payload: unknown) =>
      emitter.emit(target, event, payload, (json) => {
        onStream?.("push");
        return scope.push(event, json);
      }),
    broadcast: (event: string, payload: unknown) => emitter.broadcast(target, event, payload),
    broadcastFrom: (event: string, payload: unknown) =>
      emitter.broadcast(target, event, payload, { receiver: owner, id: senderOf(owner) }),
  };
  return withSignal(fields, () => {
    onStream?.("signal");
    return scope.signal;
  });
}

/** Names a client in histories, also after it has reconnected. With the user's id in it, no other user can claim it. */
export function senderOf(owner: ChannelOwner): string {
  const sender =
    senders.get(owner) ?? digestOf([owner.userId, owner.clientId ?? randomText(SENDER.bytes)], SENDER.chars);
  senders.set(owner, sender);
  return sender;
}
