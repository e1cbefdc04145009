import { setImmediate as settle } from "node:timers/promises";
import { expect, test } from "vitest";
import { redisLeases } from "../../../../src/drivers/redis/leases.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";
import { scriptRedis } from "./scripted-redis.ts";

function open(count = 3, url = "redis://127.0.0.1:700N") {
  const clients = scriptRedis();
  const clock = new VirtualClock();
  const [events, warnings]: [string[], string[]] = [[], []];
  const attempts: string[] = [];
  const urls = Array.from({ length: count }, (_, index) => url.replace("N", String(index)));
  const links = redisLeases(urls).open({
    clientName: "a",
    clock,
    random: new SeededRandom("a"),
    onConnecting: () => attempts.push("connecting"),
    onConnectFailed: () => attempts.push("failed"),
    onConnected: (server) => events.push(`up ${server}`),
    onDisconnected: (server) => events.push(`down ${server}`),
    onReply: (_server, id, reply) =>
      events.push(`${id} ${reply.kind === "failed" ? reply.message : reply.kind}`),
    onWarning: (_server, message) => warnings.push(message),
  });
  const client = (index = 0) => clients.at(index) ?? expect.unreachable("no such client");
  const accept = async (index = 0, answers = {}) => {
    Object.assign(client(index).answers, answers);
    client(index).redis.emit("ready");
    await settle();
  };
  const send = (id: number, server = 0) => links.send(server, id, { kind: "status" });
  const reply = async (index: number, answer: unknown) => {
    const request = client().requests[index] ?? expect.unreachable("no such request");
    if (typeof answer === "string") request.refuse(answer);
    else request.answer(answer);
    await settle();
  };
  const wait = async (ms: number) => {
    await settle();
    clock.advanceBy(ms);
    await settle();
  };
  return { accept, attempts, client, clients, clock, events, links, reply, send, wait, warnings };
}

const SAVES = { save: ["save", "60 1"], "stop-writes-on-bgsave-error": ["", "yes"] };

test("lease requests are not sent to Redis until the connection handshake has finished", async () => {
  const { accept, client, events, reply, send, warnings } = open();
  send(1);
  await accept();
  send(2);
  send(3);
  const [first, second] = client().requests.map(({ args }) => args.join("\0").split("\0"));
  const key = expect.stringMatching(/^rollcall:\{.+\}:state$/);
  const settings = [second?.[1], "10000", "10350", "false", "false"];
  expect(first?.slice(0, 8)).toEqual([key, ...settings, expect.any(String), "status"]);
  expect(first?.[6]).not.toBe(second?.[6]);
  await reply(0, ["ready", 0]);
  await reply(1, ["nonsense"]);
  expect(events).toEqual(["up 0", "2 ready", expect.stringMatching(/^3 .*nonsense/)]);
  expect(warnings).toEqual([]);
});

test("each Redis lease server gets its own configuration checksum, so that swapped servers are detected", async () => {
  const { accept, client, send } = open();
  for (const server of [0, 1]) {
    await accept(server);
    send(1, server);
  }
  const digestOf = (server: number) => String(client(server).requests[0]?.args[1]).split("\0")[0];
  expect(digestOf(0)).not.toBe(digestOf(1));
});

test("a single pending request is resent with the Lua script when Redis has lost the script", async () => {
  const { accept, client, events, reply, send } = open();
  await accept();
  send(1);
  await reply(0, ["ready", 0]);
  send(2);
  await reply(1, "NOSCRIPT No matching script");
  expect(client().requests.map(({ name }) => name)).toEqual(["EVALSHA", "EVALSHA", "EVAL"]);
  await reply(2, ["ready", 0]);
  expect(events).toEqual(["up 0", "1 ready", "2 ready"]);
});

test("when Redis loses the Lua script, concurrent requests fail rather than retry out of order", async () => {
  const { accept, client, events, reply, send } = open();
  await accept();
  for (const id of [1, 2, 3, 4]) send(id);
  await Promise.all([reply(0, "NOSCRIPT"), reply(1, "NOSCRIPT")]);
  expect(client().scriptLoads).toBe(2);
  await reply(2, "NOSCRIPT");
  expect(client().scriptLoads).toBe(3);
  expect(events.filter((event) => event.includes("lost the lease script"))).toHaveLength(3);
});

test("a Redis error reply fails its request, and is logged once between health checks", async () => {
  const { accept, client, events, reply, send, wait, warnings } = open();
  await accept();
  for (const id of [1, 2, 3, 4]) send(id);
  await reply(0, `OOM script: ${"a".repeat(40)}, on @user_script:62.`);
  await reply(1, "@user_script: 62: -OOM");
  expect([events, warnings.length]).toEqual([["up 0", "1 OOM", "2 OOM"], 1]);
  await wait(60_000);
  await reply(2, "OOM");
  await reply(3, "MISCONF");
  expect(warnings.slice(1)).toEqual([warnings[0], expect.stringContaining("Repair the disk")]);
  expect(client().isClosed).toBe(false);
});

test("the lease driver reconnects when its Redis server becomes a replica, and ignores late replies", async () => {
  const { accept, events, reply, send, wait } = open();
  await accept();
  send(1);
  send(2);
  await reply(0, "READONLY");
  await reply(1, ["ready", 0]);
  await wait(100);
  await accept(3);
  expect(events).toEqual(["up 0", "1 READONLY", "down 0", "up 0"]);
});

test("an unreachable Redis server is reported once per outage, and a success resets the backoff", async () => {
  const { accept, client, clients, clock, events, wait, warnings } = open(1);
  for (let attempt = 0; attempt < 8; attempt += 1) {
    client(-1).disconnect();
    await wait(3_000);
  }
  expect([events, warnings]).toEqual([[], [expect.stringContaining("Cannot connect")]]);
  await accept(-1);
  client(-1).disconnect();
  await wait(100);
  expect([clients.length, clock.pending]).toEqual([10, 0]);
  client(-1).disconnect();
  await wait(200);
  await accept(-1);
  expect(warnings).toEqual([warnings[0], expect.stringContaining("Only one Redis"), warnings[0]]);
});

test("the periodic Redis check warns once per new problem, and drops a server that became unsuitable", async () => {
  const { accept, client, events, wait, warnings } = open();
  await accept(0, { ...SAVES, save: ["save", ""] });
  expect(warnings).toEqual([]);
  Object.assign(client().answers, SAVES);
  await wait(60_000);
  await wait(60_000);
  expect(warnings).toEqual([expect.stringContaining("saves its data to disk")]);
  Object.assign(client().answers, { INFO: "redis_version:7.0.0\r\nrole:slave\r\n" });
  await wait(60_000);
  expect([events, warnings[1]]).toEqual([["up 0", "down 0"], expect.stringContaining("is a replica")]);
});

test("a second address for the same Redis server is refused", async () => {
  const { accept, client, events, warnings } = open();
  await accept();
  await accept(1, client().answers);
  expect([events, client(1).isClosed]).toEqual([["up 0"], true]);
  expect(warnings).toEqual([expect.stringMatching(/7001.*same server as .*7000/)]);
});

test.each([
  ["rejects the password", { AUTH: new Error("WRONGPASS") }, "refuses the user or password"],
  ["lacks the configured database", { SELECT: new Error("ERR") }, "has no database 2"],
  ["demands authentication", { INFO: new Error("NOAUTH") }, "needs a password"],
  ["is still loading its data", { INFO: new Error("LOADING") }, "still loading"],
  ["forbids the SCRIPT command", { SCRIPT: new Error("NOPERM") }, "does not allow a command"],
  ["lacks the EVAL command", { EVAL: new Error("ERR unknown command") }, "does not allow a command"],
  ["does not let scripts call INFO", { EVAL: 0 }, "cannot use INFO"],
])("the lease driver refuses a Redis server that %s", async (_label, answers, warning) => {
  const { accept, events, warnings } = open(3, "redis://:secret@127.0.0.1:700N/2");
  await accept(0, answers);
  expect([events, warnings]).toEqual([[], [expect.stringContaining(warning)]]);
});

test("a Redis server that needs no password or forbids client names is accepted", async () => {
  const { accept, events, warnings } = open(3, "redis://:secret@127.0.0.1:700N");
  await accept(0, { AUTH: new Error("no password is set"), CLIENT: new Error("NOPERM") });
  expect([events, warnings]).toEqual([["up 0"], [expect.stringContaining("does not ask for one")]]);
});

test("closing the lease driver's Redis client ends all connections, timers, handshakes and pending replies", async () => {
  const { accept, client, clients, clock, events, links, reply, send } = open();
  await accept();
  send(1);
  client(1).disconnect();
  await settle();
  client(2).redis.emit("ready");
  const closing = links.close();
  send(2);
  expect([clock.pending, client().requests.length]).toEqual([0, 1]);
  expect(links.close()).toBe(closing);
  await reply(0, ["ready", 0]);
  expect([events, clock.pending, clients.every(({ isClosed }) => isClosed)]).toEqual([["up 0"], 0, true]);
});

/** Sets up one server whose open connection has an unanswered request. */
async function openWithRequest() {
  const fixture = open(1);
  await fixture.accept();
  fixture.send(1);
  return fixture;
}

test("an unresponsive Redis connection is closed only when its replacement is ready", async () => {
  const { accept, client, clients, events, reply, send, wait } = await openWithRequest();
  await wait(1_600);
  expect(clients).toHaveLength(1);
  await wait(100);
  expect([events, client(0).isClosed]).toEqual([["up 0"], false]);
  await accept(1);
  await reply(0, ["ready", 0]);
  await wait(5_000);
  send(2);
  expect(events).toEqual(["up 0", "down 0", "up 0"]);
  expect([clients.length, client(0).isClosed, client(1).requests.length]).toEqual([2, true, 1]);
});

test("the lease driver detects an unresponsive Redis connection even while it keeps sending", async () => {
  const { clients, send, wait } = await openWithRequest();
  for (let id = 2; id <= 17; id += 1) {
    await wait(100);
    send(id);
  }
  expect(clients).toHaveLength(1);
  await wait(100);
  expect(clients).toHaveLength(2);
});

test.each([1_000, 60_000])(
  "a Redis connection's reply timeout does not count the %i ms for which it was idle",
  async (idleMs) => {
    const { clients, reply, send, wait } = await openWithRequest();
    await reply(0, ["ready", 0]);
    await wait(idleMs);
    send(2);
    await wait(1_600);
    expect(clients).toHaveLength(1);
    await wait(100);
    expect(clients).toHaveLength(2);
  },
);

test.each([
  ["1.5 times that reply's latency", 1_400, 2_100],
  ["at most a third of its timeout", 9_000, 3_334],
])(
  "after a slow Redis reply, the driver waits %s before reconnecting",
  async (_, roundTripMs, toleratedMs) => {
    const { clients, reply, send, wait } = await openWithRequest();
    await wait(roundTripMs);
    await reply(0, ["ready", 0]);
    const before = clients.length;
    send(2);
    await wait(toleratedMs - 10);
    expect(clients).toHaveLength(before);
    await wait(20);
    expect(clients).toHaveLength(before + 1);
  },
);

test("a fast Redis reply after a slow one restores the short timeout for unresponsive connections", async () => {
  const { clients, reply, send, wait } = await openWithRequest();
  await wait(3_000);
  await reply(0, ["ready", 0]);
  send(2);
  // The timer fires here, and is set again while the slow round trip still counts.
  await wait(400);
  await reply(1, ["ready", 0]);
  const before = clients.length;
  send(3);
  await wait(1_700);
  expect(clients).toHaveLength(before + 1);
});

test("many pending Redis requests share one timeout timer", async () => {
  const { clock, send } = await openWithRequest();
  const timers = clock.pending;
  for (let id = 2; id <= 20; id += 1) send(id);
  expect(clock.pending).toBe(timers);
});

test("a stalled Redis connection is kept if it recovers, and the reconnect attempts are closed", async () => {
  const { accept, clients, events, reply, wait } = await openWithRequest();
  await wait(6_000);
  await reply(0, ["ready", 0]);
  await accept(1);
  await wait(20_000);
  expect(events).toEqual(["up 0", "1 ready"]);
  expect(clients.map(({ isClosed }) => isClosed)).toEqual([false, true, true, true]);
});

test("a Redis reconnect attempt that hangs or is refused does not delay the next attempt", async () => {
  const { accept, client, clients, events, wait } = await openWithRequest();
  await wait(3_400);
  client(2).disconnect();
  await wait(100);
  await accept(3);
  expect(events).toEqual(["up 0", "down 0", "up 0"]);
  expect(clients.map(({ isClosed }) => isClosed)).toEqual([true, true, true, false]);
});

test("a long Redis request queue that is making progress causes no new connection", async () => {
  const { clients, reply, send, wait } = await openWithRequest();
  for (let id = 2; id <= 20; id += 1) send(id);
  for (let index = 0; index < 20; index += 1) {
    await wait(1_000);
    await reply(index, ["ready", 0]);
  }
  expect(clients).toHaveLength(1);
});

test("a consistently slow Redis server causes one reconnect attempt, not one per request", async () => {
  const { clients, events, reply, send, wait } = await openWithRequest();
  for (let index = 0; index < 10; index += 1) {
    await wait(2_500);
    await reply(index, ["ready", 0]);
    send(index + 2);
  }
  expect([clients.length, events.includes("down 0")]).toEqual([2, false]);
});

test("closing the Redis lease driver cancels a reconnect that is still in progress", async () => {
  const { clients, clock, links, wait } = await openWithRequest();
  await wait(1_700);
  await links.close();
  expect([clock.pending, clients.map(({ isClosed }) => isClosed)]).toEqual([0, [true, true]]);
});

test("a Redis reconnect is reported only after the server has passed its configuration checks", async () => {
  const { accept, attempts, client, wait } = open(1);
  client().disconnect();
  await wait(100);
  await accept(1, { INFO: new Error("LOADING") });
  await wait(200);
  expect(attempts.splice(0)).toEqual(["connecting", "failed", "failed", "failed"]);
  await accept(2);
  expect(attempts).toEqual(["connecting"]);
});

test.each([
  ["reports that it is reconnecting after a connection reset", 0, ["connecting"]],
  ["does not report reconnecting when it replaces an unresponsive connection", 2_000, []],
])("the Redis lease driver %s", async (_kind, silentMs, expected) => {
  const { accept, attempts, client, send, wait } = open(1);
  await accept();
  expect(attempts.splice(0)).toContain("connecting");
  send(1);
  await wait(silentMs);
  client().disconnect();
  await wait(100);
  expect(attempts).toEqual(expected);
});
