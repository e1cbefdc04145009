import { describe, expect, onTestFinished, test } from "vitest";
import { natsBus } from "../../../src/bus/nats.ts";
import { HostResolver } from "../../../src/clients/host-resolver.ts";
import { jetstreamLeases } from "../../../src/jetstream.ts";
import type { LeaseStore } from "../../../src/lease/port.ts";
import { redisLeases, redisObjects } from "../../../src/redis.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import { eventually } from "../../support/eventually.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { FakeNames } from "../../support/network/fake-names.ts";
import { TcpProxy } from "../../support/network/tcp-proxy.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import { RedisServer } from "../../support/servers/redis-server.ts";
import { LeasePeer } from "../../support/strict/lease-peer.ts";

const HERE = ["127.0.0.1"];
const PASSWORD = "password-4711";

interface Client {
  /** True if the client uses a server that it has reached after its first connection. */
  isBack(): boolean | Promise<boolean>;
  problems(): string;
}

async function connectLeases(store: LeaseStore): Promise<Client> {
  const peer = new LeasePeer(store, "a");
  onTestFinished(() => peer.close());
  await peer.connected(0);
  return {
    isBack: () => peer.calls.filter((call) => call === "connected 0").length > 1,
    problems: () => peer.warnings.join(),
  };
}

async function connectBus(port: number): Promise<Client> {
  const peer = await BusPeer.connect(natsBus({ servers: `server.test:${port}` }), "a");
  onTestFinished(() => peer.connection.close());
  return { isBack: () => peer.connection.epoch > 1, problems: () => peer.warnings.join() };
}

async function connectObjects(url: string): Promise<Client> {
  const store = redisObjects(url);
  const problems: unknown[] = [];
  const ask = () => store.claim({ type: "t", key: "k", shard: 0 }, undefined);
  await ask();
  return {
    isBack: () =>
      ask().then(
        () => true,
        (error: unknown) => problems.push(error) < 0,
      ),
    problems: () => problems.join(),
  };
}

const redisUrl = (port: number): string => `redis://:${PASSWORD}@server.test:${port}`;
const DURABLE = "appendonly yes\nappendfsync always";
const startRedis = () =>
  RedisServer.start({ config: `requirepass ${PASSWORD}\n${DURABLE}`, password: PASSWORD });

/** The proxy stands for an address that another container can get. */
async function setUp(
  start: () => Promise<NatsServer | RedisServer>,
  connect: (port: number) => Promise<Client>,
) {
  const server = await start();
  const proxy = await TcpProxy.start(server.port);
  onTestFinished(async () => {
    await proxy[Symbol.asyncDispose]();
    await server[Symbol.asyncDispose]();
  });
  const names = new FakeNames(HERE);
  const client = await connect(proxy.port);
  const leadTo = ({ port }: { readonly port: number }): void => {
    proxy.redirect(port);
    proxy.cut();
    proxy.heal();
  };
  const expectRefusal = async (): Promise<void> => {
    await eventually(async () => (await client.isBack()) || client.problems().includes("an unknown server"));
    expect(await client.isBack()).toBe(false);
  };
  return { client, expectRefusal, leadTo, names, proxy, server };
}

describe.each([
  ["the bus", () => NatsServer.start(), connectBus],
  [
    "JetStream leases",
    () => NatsServer.start({ jetstream: true }),
    (port: number) => connectLeases(jetstreamLeases({ servers: `server.test:${port}` })),
  ],
  ["Redis leases", startRedis, (port: number) => connectLeases(redisLeases(redisUrl(port)))],
  ["Redis objects", startRedis, (port: number) => connectObjects(redisUrl(port))],
] as const)("a remembered address of %s", (_, start, connect) => {
  test("leads back to the same process during a DNS outage", async () => {
    const { client, leadTo, names, server } = await setUp(start, connect);
    names.answer("EAI_AGAIN");
    leadTo(server);
    await eventually(client.isBack);
  });

  test("does not lead to another process during a DNS outage", async () => {
    const { client, expectRefusal, leadTo, names, server } = await setUp(start, connect);
    await using stranger = await start();
    names.answer("EAI_AGAIN");
    leadTo(stranger);
    await expectRefusal();
    leadTo(server);
    await eventually(client.isBack);
  });
});

test("a Redis server that needs no password does not get it at a remembered address", async () => {
  const { expectRefusal, leadTo, names } = await setUp(startRedis, (port) =>
    connectLeases(redisLeases(redisUrl(port))),
  );
  await using stranger = await RedisServer.start();
  names.answer("EAI_AGAIN");
  leadTo(stranger);
  await expectRefusal();
  expect(await stranger.ask("INFO", "commandstats")).not.toContain("cmdstat_auth");
});

test("Redis leases reach a restarted server once a slow lookup confirms its address", async () => {
  const { client, leadTo, names, proxy } = await setUp(startRedis, (port) =>
    connectLeases(redisLeases(redisUrl(port))),
  );
  await using restarted = await startRedis();
  const answer = names.hang();
  leadTo(restarted);
  await eventually(() => proxy.openTo(restarted.port) > 0);
  answer(HERE);
  await eventually(client.isBack);
});

describe("a late answer", () => {
  async function remembered() {
    const [clock, names] = [new VirtualClock(), new FakeNames(HERE)];
    const resolver = new HostResolver(clock, 3_000);
    await (await resolver.find("server.test")).admit("127.0.0.1", "first");
    const answer = names.hang();
    const find = () => {
      const finding = resolver.find("server.test");
      clock.advanceBy(100);
      return finding;
    };
    return { answer, clock, find, host: await find(), names };
  }

  test.each([["ENOTFOUND" as const], [["127.0.0.2"]]])("of %s keeps another process out", async (late) => {
    const { answer, host } = await remembered();
    const admitting = host.admit("127.0.0.1", "second");
    answer(late);
    await expect(admitting).rejects.toThrow("an unknown server");
  });

  test("that the name does not exist ends the use of its address", async () => {
    const { answer, find, host, names } = await remembered();
    answer("ENOTFOUND");
    await host.admit("127.0.0.1", undefined).catch(() => undefined);
    names.answer("EAI_AGAIN");
    await expect(find()).rejects.toThrow("EAI_AGAIN");
  });

  test("admits a restarted server for later attempts, if every lookup is too slow", async () => {
    const { answer, clock, find, host, names } = await remembered();
    const admitting = host.admit("127.0.0.1", "second");
    clock.advanceBy(3_001);
    await expect(admitting).rejects.toThrow("within 3000 ms");
    answer(HERE);
    await new Promise((resolve) => setImmediate(resolve));
    names.hang();
    await (await find()).admit("127.0.0.1", "second");
  });
});
