import type { Server } from "node:net";
import type { AnyObjectType, ClusterNode } from "../../index.ts";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import type { Target } from "./broadcast/push-sender.ts";
import { defineChannel, defineLive } from "./definitions.ts";
import { parseOptions } from "./options.ts";
import { reasonOf } from "./protocol/reply.ts";
import { ChannelServer } from "./server.ts";
import type { ChannelStats } from "./stats.ts";
import type { Channels, ChannelsOptions, User } from "./types.ts";

/**
 * Creates a server for browsers, with the Phoenix Channels protocol over WebSocket and long polling. Add routes with `channel` and
 * `live`, then `attach` it to an HTTP server. The clients of all nodes share their topics.
 *
 * @throws InvalidArgumentError, BusClosedError, LimitExceededError
 * @example
 * ```ts
 * import { createServer } from "node:http";
 * import { createChannels } from "rollcall/channels";
 *
 * createChannels(node, { connect: () => ({ id: "guest" }) })
 *   .channel("room:*", { presence: true, join: ({ key }) => key === "lobby" })
 *   .attach(createServer().listen(4000));
 * ```
 */
export function createChannels<U extends User>(
  node: ClusterNode,
  options: ChannelsOptions<U>,
): Channels<U, never> {
  // The types of the routes exist only at compile time. At run time, the schemas check the same.
  return new Builder(new ChannelServer(parseOptions(node, options))) as unknown as Channels<U, never>;
}

/** Implements `Channels`. Its methods return the same object, whose type grows with each route. */
export class Builder {
  readonly #server: ChannelServer;

  constructor(server: ChannelServer) {
    this.#server = server;
  }

  channel(pattern: string, options: Readonly<Record<string, unknown>>): this {
    const { history, routes } = this.#server.services;
    routes.check(pattern);
    const definition = defineChannel(options);
    // Host the histories now, so that this node can take them over even if it has no clients.
    if (definition.history) history();
    routes.add(pattern, definition);
    return this;
  }

  live(pattern: string, type: AnyObjectType, options: Readonly<Record<string, unknown>>): this {
    const { routes } = this.#server.services;
    routes.check(pattern);
    routes.add(pattern, defineLive(pattern, type, options));
    return this;
  }

  to(topic: string) {
    const { services, users } = this.#server;
    const { emitter, history, routes } = services;
    const definition = routes.find(topic)?.route;
    if (definition === undefined)
      throw new InvalidArgumentError(
        "topic",
        topic,
        "a topic that matches a pattern given to channel() or live()",
      );
    const isPlain = definition.kind === "channel" && !definition.history;
    const lastSaved = (): string | undefined =>
      definition.kind === "channel" && definition.history ? history().appender.lastSaved(topic) : undefined;
    const target = (): Target => {
      if (definition.kind === "channel") return { topic, definition };
      throw new InvalidArgumentError("topic", topic, "a topic that matches a pattern given to channel()");
    };
    return {
      broadcast: (event: string, payload: unknown) => emitter.broadcast(target(), event, payload),
      send: (userId: string, event: string, payload: unknown) =>
        emitter.emit(target(), event, payload, (json) =>
          users.send(
            { kind: "send", topic, userId: checkUserId(userId), event, json, after: lastSaved() },
            isPlain,
          ),
        ),
      remove: (userId: string, message?: string): void => {
        if (message !== undefined && typeof message !== "string")
          throw new InvalidArgumentError("message", message, "a string");
        const removal = { message: reasonOf(message), after: lastSaved(), isEarly: false };
        users.send({ kind: "remove", topic, userId: checkUserId(userId), ...removal }, isPlain);
      },
    };
  }

  attach(server: Server): this {
    this.#server.attach(server);
    return this;
  }

  disconnect(userId: string): void {
    this.#server.disconnect(checkUserId(userId));
  }

  drain(): Promise<void> {
    return this.#server.drain();
  }

  close(): Promise<void> {
    return this.#server.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  stats(): ChannelStats {
    return this.#server.stats();
  }
}

function checkUserId(userId: string): string {
  if (typeof userId === "string") return userId;
  throw new InvalidArgumentError("userId", userId, "the id of a user, as a string");
}
