import { createShardedAdapter, createAdapter as redisAdapter } from "@socket.io/redis-adapter";
import { createAdapter as streamsAdapter } from "@socket.io/redis-streams-adapter";
import { Redis } from "ioredis";
import { Server, type ServerOptions } from "socket.io";
import { Adapter } from "socket.io-adapter";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { InvalidArgumentError } from "../../../../src/index.ts";
import { adapterOf, createAdapter } from "../../../../src/socket-io.ts";
import { eventually, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";
import { type ConnectedClient, fixturePerTest, next, type TestServer } from "./fixture.ts";

const fixture = fixturePerTest();
let redis: RedisServer;
beforeAll(async () => {
  redis = await RedisServer.start();
});
afterAll(() => redis[Symbol.asyncDispose]());

type Kind = "plain" | "sharded" | "streams";
/** The deploys of docs/socket-io.md. 0 is the site before them. */
type Step = 0 | 1 | 2 | 3;

function connect(): Redis {
  const client = new Redis(redis.url, { protocol: 2 });
  // The Streams adapter reads through duplicates, and leaves one of them blocked when it closes.
  client.duplicate = connect as Redis["duplicate"];
  fixture().own({ [Symbol.asyncDispose]: async () => void (await client.quit().catch(() => undefined)) });
  return client;
}

async function start(kind: Kind, step: Step, server: Partial<ServerOptions> = {}) {
  if (step === 3) return { ...(await fixture().site({ server })), subscribed: async () => undefined };
  const key = fixture().cluster;
  const subscriber = connect();
  const from = {
    plain: () => redisAdapter(connect(), subscriber, { key }),
    sharded: () => createShardedAdapter(connect(), subscriber, { channelPrefix: key }),
    streams: () => streamsAdapter(connect(), { channelPrefix: key, streamName: key, blockTimeInMs: 50 }),
  }[kind]();
  const site = await fixture().site(
    step === 0
      ? { server: { ...server, adapter: from } }
      : { server, adapter: { migration: { from, sendThrough: step === 1 ? "old" : "rollcall" } } },
  );
  return { ...site, subscribed: () => subscriber.ping() };
}

/** Resolves when everything that the server has emitted has arrived. Streams orders only plain emits, so it is no request. */
async function flush({ io }: TestServer, guests: readonly ConnectedClient[]): Promise<void> {
  const mark = crypto.randomUUID();
  const waiting = new Set(guests);
  for (const guest of guests) guest.client.once(mark, () => waiting.delete(guest));
  // It is repeated, because a Streams adapter that has just started may not be reading yet.
  await eventually(() => io.emit(mark) && waiting.size === 0);
}

describe.for<Kind>(["plain", "sharded", "streams"])("beside the %s Redis adapter", (kind) => {
  test.for<[Step, Step]>([
    [0, 1],
    [1, 2],
    [2, 3],
  ])(
    "Socket.IO servers in stages %i and %i of a migration from the Redis adapter work as one cluster",
    async (steps) => {
      const sites = await Promise.all(steps.map((step) => start(kind, step)));
      for (const { io } of sites)
        await eventually(async () => (await io.sockets.adapter.serverCount()) === 2);
      const guests = await Promise.all(sites.map((site) => fixture().guest(site, ["room"])));
      const ids = guests.map(({ client }) => client.id).sort();
      const inRoom = (room: string) => guests.filter(({ socket }) => socket.rooms.has(room)).length;
      for (const [index, site] of sites.entries()) site.io.on("who", (answer) => answer(index));
      await Promise.all(sites.map(({ subscribed }) => subscribed()));

      for (const [index, site] of sites.entries()) {
        const { io } = site;
        await flush(site, guests);
        io.emit("say", "all");
        io.to("room").emit("say", "room");
        io.except("room").emit("say", "nobody");
        io.local.emit("say", "local");
        await eventually(() => guests[index]?.heard.includes("local") === true);
        guests[index]?.heard.splice(guests[index].heard.indexOf("local"), 1);
        await flush(site, guests);
        for (const { heard } of guests) expect(heard.splice(0)).toEqual(["all", "room"]);
        expect((await io.fetchSockets()).map(({ id }) => id).sort()).toEqual(ids);
        expect((await io.timeout(WAIT_TIMEOUT_MS).emitWithAck("ask")).sort()).toEqual(ids);
        expect(await io.serverSideEmitWithAck("who")).toEqual([1 - index]);
        io.socketsJoin("new");
        await eventually(() => inRoom("new") === 2);
        io.socketsLeave("new");
        await eventually(() => inRoom("new") === 0);
      }
      sites[1]?.io.disconnectSockets();
      await eventually(() => guests.every(({ client }) => client.disconnected));
      expect(sites.flatMap(({ errors }) => errors)).toEqual([]);
    },
  );
});

test.for<Step>([1, 2])(
  "in stage %i of a migration from Socket.IO's Redis adapter, a client that missed a Redis event cannot recover",
  async (step) => {
    const server = { connectionStateRecovery: {} };
    const [site, sender] = await Promise.all([start("plain", step, server), start("plain", 1, server)]);
    const rollcall = await start("plain", 3, server);
    await site.subscribed();
    const [guest, witness] = await Promise.all([fixture().guest(site), fixture().guest(site)]);
    // An event through Rollcall would give the client an offset to recover from.
    await flush(rollcall, [guest]);
    guest.client.io.engine.close();
    await eventually(() => guest.socket.disconnected);
    await flush(sender, [witness]);
    await next(guest.client.connect(), "connect");
    expect(guest.client.recovered).toBe(false);
  },
);

test("during a Socket.IO adapter migration, the old adapter is closed together with the new one", async () => {
  const calls: string[] = [];
  class Old extends Adapter {
    override init = () => void calls.push(`init ${this.nsp.name}`);
    override close(): void {
      calls.push(`close ${this.nsp.name}`);
      throw new Error("Connection is closed.");
    }
  }
  const migration = { from: Old, sendThrough: "old" } as const;
  const { errors, io, node } = await fixture().site({ adapter: { migration } });
  await adapterOf(io.of("/child")).close();
  expect(calls.splice(0)).toEqual(["init /", "init /child", "close /child"]);
  io.adapter(createAdapter(node, { migration, onError: (error) => errors.push(error) }));
  expect(calls.splice(0)).toEqual(["close /", "init /", "init /child"]);
  await io.close();
  expect(calls).toEqual(["close /", "close /child"]);
  expect(errors).toHaveLength(4);
});

test("the Socket.IO adapter rejects an invalid migration option before joining the cluster", async () => {
  const node = await fixture().node();
  for (const migration of [
    null,
    { from: Adapter },
    { from: Adapter, sendThrough: "redis" },
    { from: Adapter, sendThrough: "old", typo: 1 },
    { from: redisAdapter, sendThrough: "old" },
    { from: createAdapter(node, { key: "other" }), sendThrough: "old" },
  ])
    expect(() => new Server({ adapter: createAdapter(node, { migration } as never) })).toThrow(
      InvalidArgumentError,
    );
  expect(node.groups.members("socket.io:default")).toEqual([]);
});
