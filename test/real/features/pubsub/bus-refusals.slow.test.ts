import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { connect } from "@nats-io/transport-node";
import { describe, expect, test } from "vitest";
import { createChannels } from "../../../../src/channels.ts";
import { startProbes } from "../../../../src/http.ts";
import { type Bus, natsBus } from "../../../../src/index.ts";
import { loggerTo } from "../../../support/channels/channels-fixture.ts";
import { JoinedChannel, PhoenixClient } from "../../../support/channels/phoenix-client.ts";
import { addRooms, connectByName } from "../../../support/channels/rooms.ts";
import { eventually } from "../../../support/eventually.ts";
import { ownedPerTest } from "../../../support/per-test.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { busAt, expectTopicsWork, keysIn, range, type Site, startSite, untilJoined } from "./sites.ts";

const keep = ownedPerTest();
const patient = {
  failureDetection: { deadAfterMs: 120_000, busGraceMs: 120_000, disconnectGraceMs: 60_000 },
};
const start = async (name: string, bus: Bus) => keep(await startSite(name, bus, patient));

type Verb = "publish" | "subscribe";

/** The user `a` lacks this permission for topics. The user `b` may do everything. */
function users(denied?: Verb): string {
  const rest = '["rc.*.all.>", "rc.*.scope.>", "rc.*.node.>", "rc.*.name.>", "_INBOX_rc.>"]';
  const permissions = denied === undefined ? "" : `, permissions: { ${denied}: ${rest} }`;
  return `authorization { users: [{ user: a, password: p${permissions} }, { user: b, password: p }] }`;
}

const CLIENTS = {
  "built-in": async (server: NatsServer, user: string) => natsBus({ servers: server.url, user, pass: "p" }),
  "user's own": ownBus,
};

async function ownBus(server: NatsServer, user: string) {
  const retries = { maxReconnectAttempts: -1, reconnectTimeWait: 50, ignoreAuthErrorAbort: true };
  const connection = await connect({ servers: server.url, user, pass: "p", ...retries });
  keep({ [Symbol.asyncDispose]: () => connection.close() });
  return natsBus({ connection });
}

async function reload(server: NatsServer, config: string): Promise<void> {
  await server.configure(config);
  server.signal("SIGHUP");
}

function untilSettled({ node }: Site): Promise<void> {
  return eventually(() =>
    node.settled().then(
      () => true,
      () => false,
    ),
  );
}

async function failedChecks({ node }: Site): Promise<readonly string[]> {
  const probes = await startProbes(node, { host: "127.0.0.1", port: 0 });
  try {
    const response = await fetch(new URL("/readyz", probes.url));
    const { checks } = (await response.json()) as { checks: { name: string; ok: boolean }[] };
    return checks.filter(({ ok }) => !ok).map(({ name }) => name);
  } finally {
    await probes.close();
  }
}

let names = 0;

/** Checks that the node has logged only this error, and that its names, calls and membership work. */
async function expectOnlyTopicsFail(site: Site, peer: Site, error: RegExp, reconnects = 0): Promise<void> {
  for (const [holder, caller] of [[site, peer] as const, [peer, site] as const]) {
    names += 1;
    const name = `echo ${names}`;
    await holder.node.names.register(
      name,
      holder.node.spawn((message) => message),
    );
    await caller.node.names.waitFor(name);
    expect(await caller.node.call({ name }, name)).toBe(name);
  }
  expect([site.downs, peer.downs, site.node.stats().reconnects]).toEqual([[], [], reconnects]);
  // Outages cause warnings, and so does a subscription limit on a user's own connection. None is repeated.
  expect(site.logged.filter((line) => line.startsWith("error"))).toEqual([expect.stringMatching(error)]);
  expect(site.logged.length, site.logged.join("\n")).toBeLessThan(5);
}

const lacks = (verb: Verb) => new RegExp(`Allow it to ${verb} to "rc\\.\\*\\.topic\\.>"`);
const unauthorized = (verb: Verb) => ({ code: "UNAUTHORIZED", message: expect.stringMatching(lacks(verb)) });
const TOO_MANY = { code: "LIMIT_EXCEEDED", limit: "max_subscriptions" };
const RAISE_LIMIT = /^error: .*raise max_subscriptions/;

describe.concurrent.each(Object.entries(CLIENTS))("refused topics on the %s client", (client, busOf) => {
  // Clients differ in what they do with a refused subscription, but not with a refused message.
  const verbs: readonly Verb[] = client === "built-in" ? ["publish", "subscribe"] : ["subscribe"];

  async function startPair(config: string) {
    const server = keep(await NatsServer.start({ config }));
    const b = await start("b", await busOf(server, "b"));
    return { server, b, a: await start("a", await busOf(server, "a")) };
  }

  test.each(verbs)("a missing %s permission is an error until it is granted", async (verb) => {
    const { a, b, server } = await startPair(users(verb));
    const topics = range(10).map(String);
    const received = a.listen(...topics);
    for (const { node, presence } of [a, b]) presence.track(node.spawn(), "room", node.name);
    await expect(a.node.settled()).rejects.toMatchObject(unauthorized(verb));
    await expect(a.presence.fetch("hall")).rejects.toMatchObject(unauthorized(verb));
    if (verb === "publish") {
      await eventually(() => a.node.nodes().length === 2);
      a.topics.broadcast("news", "lost");
      await expect(a.node.flushed()).rejects.toMatchObject(unauthorized(verb));
    }
    await expectOnlyTopicsFail(a, b, new RegExp(`^error: .*${lacks(verb).source}`));
    await reload(server, users());
    await untilSettled(a);
    for (const topic of topics) b.topics.broadcast(topic, topic);
    await eventually(() => received.length >= topics.length);
    expect(received).toEqual(topics);
    await expectTopicsWork(a, b);
    await eventually(() => [a, b].every((site) => keysIn(site, "room") === "a,b"));
  });

  test.each(verbs)("topics and presence return when a revoked %s permission is restored", async (verb) => {
    const { a, b, server } = await startPair(users());
    const topics = range(10).map(String);
    const received = a.listen(...topics);
    const leavers = [a, b].map(({ node, presence }) => {
      const leaver = node.spawn();
      presence.track(leaver, "room", "leaver");
      return leaver;
    });
    await untilJoined(a, b);
    await reload(server, users(verb));
    await eventually(() =>
      a.node.settled().then(
        () => false,
        () => true,
      ),
    );
    await expect(a.node.settled()).rejects.toMatchObject(unauthorized(verb));
    for (const { node, presence } of [a, b]) presence.track(node.spawn(), "room", node.name);
    for (const leaver of leavers) leaver.exit();
    await expectOnlyTopicsFail(a, b, lacks(verb));
    expect(await Promise.all([a, b].map(failedChecks))).toEqual([["topics"], []]);
    await reload(server, users());
    await untilSettled(a);
    expect(await failedChecks(a)).toEqual([]);
    for (const topic of topics) b.topics.broadcast(topic, topic);
    await eventually(() => received.length >= topics.length);
    expect(received).toEqual(topics);
    await eventually(() => [a, b].every((site) => keysIn(site, "room") === "a,b"));
  });

  test("the subscription limit is an error until enough topics have ended", async () => {
    const { a, b } = await startPair("max_subscriptions: 40");
    await untilJoined(a, b);
    const crowd = a.node.spawn();
    for (const n of range(100)) a.topics.subscribe(String(n), crowd);
    const received = a.listen("refused");
    await expect(a.node.settled()).rejects.toMatchObject(TOO_MANY);
    const watched = a.presence.watch("lobby").next();
    await expect(a.presence.fetch("hall")).rejects.toMatchObject(TOO_MANY);
    await expectOnlyTopicsFail(a, b, RAISE_LIMIT);
    // On a shared connection, the limit leaves no room for the probes' own scope.
    if (client === "built-in") expect(await failedChecks(a)).toEqual(["topics"]);
    crowd.exit();
    expect((await watched).value).toEqual({ kind: "state", presences: {} });
    await untilSettled(a);
    b.topics.broadcast("refused", "hello");
    await eventually(() => received.length > 0);
    await expectTopicsWork(b, a);
    expect(received).toEqual(["hello"]);
  });

  test("a lower subscription limit after a reconnect affects only topics, until it is raised", async () => {
    const { a, b, server } = await startPair("");
    const topics = range(100).map(String);
    const received = a.listen(...topics);
    await untilJoined(a, b);
    // A client repeats its subscriptions in their order, so this scope's would come after those of the topics.
    const [scopeOfA, scopeOfB] = [await a.node.scope("late"), await b.node.scope("late")];
    const restart = async (config: string, reconnects: number): Promise<void> => {
      await server.kill();
      await server.configure(config);
      await server.run();
      await eventually(() => [a, b].every(({ node }) => node.stats().reconnects === reconnects));
    };
    await restart("max_subscriptions: 40", 1);
    await expect(a.node.settled()).rejects.toMatchObject(TOO_MANY);
    await scopeOfB.names.register("job", b.node.spawn());
    await scopeOfA.names.waitFor("job");
    await expectOnlyTopicsFail(a, b, RAISE_LIMIT, 1);
    await restart("", 2);
    await a.node.settled();
    for (const topic of topics) b.topics.broadcast(topic, topic);
    await eventually(() => received.length >= topics.length);
    expect(received).toEqual(topics);
  });
});

test("a connection limit that leaves no room for topics is an error until it is raised", async () => {
  const server = keep(await NatsServer.start({ config: "max_connections: 100" }));
  const b = await start("b", busAt(server));
  await b.node.settled();
  await reload(server, "max_connections: 3");
  await eventually(() => server.log.includes("Reloaded server configuration"));
  const a = await start("a", busAt(server));
  await expect(a.node.settled()).rejects.toThrow(/need a second connection/);
  await expectOnlyTopicsFail(a, b, /need a second connection/);
  expect(await failedChecks(a)).toEqual(["topics"]);
  await reload(server, "max_connections: 100");
  await untilSettled(a);
  expect(await failedChecks(a)).toEqual([]);
  await expectTopicsWork(b, a);
});

describe.concurrent("a channel whose subscription is refused", () => {
  async function connectClient({ node }: Site) {
    const problems: string[] = [];
    const logger = loggerTo(problems);
    const app = addRooms(createChannels(node, { routing: "bus", logger, connect: connectByName }));
    const http = createServer();
    app.attach(http);
    await new Promise<void>((resolve) => http.listen(0, "127.0.0.1", resolve));
    const url = `ws://127.0.0.1:${(http.address() as AddressInfo).port}/socket`;
    const client = new PhoenixClient(url, "websocket", { rejoinAfterMs: () => 200 });
    keep({
      async [Symbol.asyncDispose]() {
        client[Symbol.dispose]();
        await app.close();
        await new Promise((resolve) => http.close(resolve));
      },
    });
    return { client, problems };
  }

  test("a join fails without the permission, and succeeds once it is granted", async () => {
    const server = keep(await NatsServer.start({ config: users("subscribe") }));
    const { client, problems } = await connectClient(
      await start("a", await CLIENTS["built-in"](server, "a")),
    );
    const room = new JoinedChannel(client.socket.channel("room:1"));
    await expect(room.whenJoined()).rejects.toThrow();
    expect(problems.join()).toMatch(lacks("subscribe"));
    await reload(server, users());
    await eventually(() => room.joins > 0);
  });

  test("a join fails at the subscription limit, and succeeds once there is room", async () => {
    const site = await start("a", busAt(keep(await NatsServer.start({ config: "max_subscriptions: 40" }))));
    const { client, problems } = await connectClient(site);
    const earlier = await client.join("room:0");
    const crowd = site.node.spawn();
    for (const n of range(40)) site.topics.subscribe(String(n), crowd);
    const room = new JoinedChannel(client.socket.channel("room:1"));
    await expect(room.whenJoined()).rejects.toThrow();
    expect(problems.join()).toContain("max_subscriptions");
    crowd.exit();
    await eventually(() => room.joins > 0);
    expect([earlier.errors, earlier.closes]).toEqual([0, 0]);
  });
});

test("topicProblem does not name a refused topic, because health checks show it", async () => {
  const permissions = '{ subscribe: { deny: "rc.*.topic.*.secret-room" } }';
  const config = `authorization { users: [{ user: a, password: p, permissions: ${permissions} }] }`;
  const site = await start("a", await CLIENTS["built-in"](keep(await NatsServer.start({ config })), "a"));
  site.listen("secret-room");
  await expect(site.node.settled()).rejects.toThrow("secret-room");
  const { topicProblem } = site.node.stats();
  expect(topicProblem).toMatch(lacks("subscribe"));
  expect(topicProblem).not.toContain("secret-room");
});
