import { Socket } from "node:net";
import { createShardedAdapter, createAdapter as plainAdapter } from "@socket.io/redis-adapter";
import { createAdapter as streamsAdapter } from "@socket.io/redis-streams-adapter";
import { Redis } from "ioredis";
import type { ServerOptions } from "socket.io";
import { createAdapter } from "../../src/socket-io.ts";
import type { Place } from "../contest.ts";

const CLIENT = { protocol: 2, lazyConnect: true } as const;

export type AdapterKind = "rollcall" | "plain" | "sharded" | "streams" | "memory";

/** An adapter and its connections. */
export interface Backend {
  readonly options: Partial<ServerOptions>;
  /** Resolves when Redis has applied all changes of subscriptions. */
  subscribed?(): Promise<unknown>;
  /** Since the process connected to the bus or to Redis, including their protocols. */
  bytesRead(): number;
  close?(): Promise<void>;
}

/** @param key separates the rows, which share one Redis server */
export async function openBackend(kind: AdapterKind, place: Place, key: string): Promise<Backend> {
  if (kind === "memory") return { options: {}, bytesRead: () => 0 };
  if (kind === "rollcall")
    return { options: { adapter: createAdapter(place.node) }, bytesRead: () => bytesReadFrom(place.url) };
  const [url = ""] = place.redisUrls;
  const [publisher, subscriber] = await Promise.all([connect(url), connect(url)]);
  // The Streams adapter reads through duplicates, and leaves one of them blocked when it closes.
  const duplicates: Redis[] = [];
  publisher.duplicate = (() => {
    const duplicate = new Redis(url, CLIENT);
    duplicates.push(duplicate);
    return duplicate;
  }) as Redis["duplicate"];
  const channelPrefix = `${key}-${kind}`;
  const create = {
    plain: () =>
      plainAdapter(publisher, subscriber, { key: channelPrefix, publishOnSpecificResponseChannel: true }),
    sharded: () => createShardedAdapter(publisher, subscriber, { channelPrefix }),
    streams: () =>
      streamsAdapter(publisher, { channelPrefix, streamName: channelPrefix, onlyPlaintext: true }),
  };
  return {
    options: { adapter: create[kind]() },
    ...(kind === "sharded" && { subscribed: () => subscriber.ping() }),
    bytesRead: () =>
      [publisher, subscriber, ...duplicates].reduce((sum, { stream }) => sum + stream.bytesRead, 0),
    async close() {
      await Promise.all([publisher.quit(), subscriber.quit()]);
      for (const duplicate of duplicates) duplicate.disconnect();
    },
  };
}

/** By itself, ioredis makes a system call for each command. Here it writes once per turn, as Rollcall does. */
async function connect(url: string): Promise<Redis> {
  const client = new Redis(url, CLIENT);
  await client.connect();
  const { stream } = client;
  const write = stream.write.bind(stream);
  stream.write = (data: string | Uint8Array) => {
    if (stream.writableCorked === 0) {
      stream.cork();
      process.nextTick(() => stream.uncork());
    }
    return write(data);
  };
  return client;
}

/** The bus does not expose its socket, so this looks for it among the handles of the process. */
function bytesReadFrom(url: string): number {
  const port = Number(new URL(url).port);
  const handles = (process as unknown as { _getActiveHandles(): unknown[] })._getActiveHandles();
  const sockets = handles.filter((handle) => handle instanceof Socket && handle.remotePort === port);
  // The node's, and the plain client's.
  if (sockets.length < 2) throw new Error("the node's connection to NATS was not found");
  return (sockets as Socket[]).reduce((sum, { bytesRead }) => sum + bytesRead, 0);
}
