import { Connection } from "./connection.ts";
import { LiveTopic } from "./live-topic.ts";
import { RoomTopic } from "./room-topic.ts";
import type { Client, ConnectOptions, RoomOptions, UntypedApp } from "./types.ts";

/** Collected topics are removed from the table once it has doubled, plus this many entries. */
const SWEEP_SLACK = 64;

/**
 * Creates a client of a `rollcall/channels` server. It stays connected while a handle or `connection` has users, and until `close()`.
 *
 * @typeParam App `typeof app`, where `app` is the server's result of `createChannels`
 * @param url the socket's path, such as `/socket`, or its http(s) or ws(s) URL. Several URLs are tried in turn.
 * @throws TypeError if a URL is invalid
 * @example
 * ```ts
 * import { connect } from "rollcall/channels/client";
 *
 * const room = connect("/socket").channel("room:lobby");
 * room.on("said", (payload) => console.log(payload));
 * await room.push("say", { text: "hello" });
 * ```
 */
export function connect<App extends { routes: { topic: string } } = UntypedApp>(
  url: string | readonly string[],
  options: ConnectOptions = {},
): Client<App> {
  // Weak, so that a page that visits many topics does not keep all their values. The connection holds the topics in use.
  const topics = new Map<string, WeakRef<RoomTopic | LiveTopic>>();
  let sweepAtSize = SWEEP_SLACK;
  const connection = new Connection([url].flat(), options, () =>
    [...topics.values()].flatMap((entry) => entry.deref() ?? []),
  );

  const handleOf =
    (Kind: typeof RoomTopic | typeof LiveTopic) =>
    (given: string, params?: Record<string, unknown>, asked?: RoomOptions) => {
      // A page may pass an id that it has not loaded yet. The server closes a connection whose topic is not a string.
      const name = String(given);
      let topic = topics.get(name)?.deref();
      if (!topic) {
        topic = new Kind(connection, name);
        topics.set(name, new WeakRef(topic));
      }
      if (!(topic instanceof Kind))
        throw new TypeError(`The topic "${name}" is used with both channel() and live(). Use only one.`);
      topic.rejoins = asked?.rejoin ?? topic.rejoins;
      if (params !== undefined) topic.setParams(params);
      if (asked?.recent !== undefined && topic instanceof RoomTopic) topic.askForRecent(asked.recent);
      if (topics.size >= sweepAtSize) {
        for (const [key, entry] of topics) if (!entry.deref()) topics.delete(key);
        sweepAtSize = 2 * topics.size + SWEEP_SLACK;
      }
      return topic.handle as never;
    };

  return {
    channel: handleOf(RoomTopic),
    live: handleOf(LiveTopic),
    connection: connection.state.store,
    reconnect: () => connection.reconnect(),
    close: () => connection.close(),
  };
}
