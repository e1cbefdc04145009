import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { ITEMS_PER_REQUEST, WAITERS_PER_NAME } from "../../../../src/lease/limits.ts";
import { type LeaseReply, makeSessionId } from "../../../../src/lease/requests.ts";
import { redisLeases } from "../../../../src/redis.ts";
import { only, SessionClient, VALUE } from "../../../contract/lease/session-client.ts";
import { eventually, pause } from "../../../support/eventually.ts";
import type { RedisServer } from "../../../support/servers/redis-server.ts";
import { guardOf, RedisFixture, runsOf } from "./leases-fixture.ts";

/** Long enough that nothing expires unless a test waits for it. */
const TTL_MS = 20_000;

let fixture: RedisFixture;
beforeEach(() => {
  fixture = new RedisFixture();
});
afterEach(async () => {
  await fixture[Symbol.asyncDispose]();
});

const acquiring = (name: string, claim = 1) => ({
  items: [{ name, claim, proposal: 1, value: VALUE, ticket: undefined }],
});

async function restart(server: RedisServer): Promise<void> {
  await server.kill();
  await server.run();
}

describe("a Redis server that may have lost leases temporarily stops granting them", () => {
  test("a Redis server that restarts empty suspends lease grants", async () => {
    const server = await fixture.server();
    const member = await fixture.member(redisLeases(server.url, { ttlMs: TTL_MS }));
    await member.take("x");
    await server.kill();
    await eventually(() => {
      void member.renew();
      return !member.peer.isConnected(0);
    });
    // The outcome of a request on a closing connection is unknown, so it must not be reported as failed.
    expect(member.peer.calls).not.toContain("failed 0");
    await server.run();
    expect(await guardOf(member.peer)).toMatchObject({ needsFloor: true, empty: true });
    expect(await member.renew()).toMatchObject({ kind: "guarded" });
  });

  test("a Redis server that restarts from an old snapshot suspends lease grants", async () => {
    const server = await fixture.server({ config: "dbfilename leases.rdb" });
    const member = await fixture.member(redisLeases(server.url, { ttlMs: TTL_MS }));
    await member.take("x");
    await server.ask("SAVE");
    await member.release("x");
    await restart(server);
    // The snapshot restored the session and its lease, but clients must not see them.
    expect(await server.ask("EXISTS", "rollcall:{default}:vote:x")).toBe(1);
    expect(await guardOf(member.peer)).toMatchObject({ needsFloor: true, empty: false });
    const read = await member.peer.ask(0, { kind: "read", names: ["x"] });
    expect(read).toMatchObject({ kind: "guarded" });
  });

  test("a Redis server that restarts with all its data still suspends lease grants", async () => {
    const server = await fixture.server({ config: "appendonly yes\nappendfsync always" });
    const member = await fixture.member(redisLeases(server.url, { ttlMs: TTL_MS }));
    await member.take("x", { proposal: 7_000 });
    await restart(server);
    const { guard, waitMs } = await guardOf(member.peer);
    expect(waitMs).toBeGreaterThan(TTL_MS);
    // A client that wrongly treats the server as new must not end the guard period.
    const recover = { kind: "recover", guard, floor: 9_000, first: true } as const;
    expect(await member.peer.ask(0, recover)).toMatchObject({ kind: "guarded", guard, needsFloor: true });
    await restart(server);
    expect((await guardOf(member.peer)).guard).not.toBe(guard);
  });

  test("a Redis primary suspends lease grants after briefly being a replica", async () => {
    const config = "repl-diskless-sync-delay 0";
    const [server, other] = [await fixture.server({ config }), await fixture.server({ config })];
    const member = await fixture.member(redisLeases(server.url, { ttlMs: TTL_MS, acceptReplicas: true }));
    await other.ask("REPLICAOF", "127.0.0.1", `${server.port}`);
    await eventually(async () =>
      /master_link_status:up/.test(String(await other.ask("INFO", "replication"))),
    );
    // Simulates an unnoticed failover that lost the latest writes.
    await other.ask("REPLICAOF", "NO", "ONE");
    await member.take("x");
    await server.ask("REPLICAOF", "127.0.0.1", `${other.port}`);
    await eventually(async () =>
      /master_link_status:up/.test(String(await server.ask("INFO", "replication"))),
    );
    await server.ask("REPLICAOF", "NO", "ONE");
    expect(await server.ask("EXISTS", "rollcall:{default}:vote:x")).toBe(0);
    expect(await guardOf(member.peer)).toMatchObject({ needsFloor: true, empty: false });
  });

  test("Redis keeps granting leases when only its replication id changes", async () => {
    const config = "repl-diskless-sync-delay 0\nrepl-backlog-ttl 1";
    const [server, other] = [await fixture.server({ config }), await fixture.server({ config })];
    const replicationOf = async (of: RedisServer) => String(await of.ask("INFO", "replication"));
    const isLinked = async () => /master_link_status:up/.test(await replicationOf(server));
    // Makes the server a promoted replica, as after a failover.
    await server.ask("REPLICAOF", "127.0.0.1", `${other.port}`);
    await eventually(isLinked);
    await server.ask("REPLICAOF", "NO", "ONE");
    const member = await fixture.member(redisLeases(server.url, { ttlMs: TTL_MS, acceptReplicas: true }));
    expect(await replicationOf(server)).not.toMatch(/master_replid2:0+\r/);
    await eventually(async () => /master_replid2:0+\r/.test(await replicationOf(server)));
    expect(await member.take("x")).toBe(101);
    await other.ask("REPLICAOF", "127.0.0.1", `${server.port}`);
    await eventually(async () => /connected_slaves:1/.test(await replicationOf(server)));
    expect(await member.renew()).toMatchObject({ kind: "kept" });
  });

  test("Redis keeps granting leases whose data was written by an older library version", async () => {
    const server = await fixture.server();
    const member = await fixture.member(redisLeases(server.url, { ttlMs: TTL_MS }));
    await server.ask("HDEL", "rollcall:{default}:state", "switches");
    expect(await member.renew()).toMatchObject({ kind: "kept" });
    expect(await server.ask("HGET", "rollcall:{default}:state", "switches")).toBe("0");
  });

  test("a former Redis replica suspends lease grants even after its replication backlog has expired", async () => {
    const config = "repl-diskless-sync-delay 0\nrepl-backlog-ttl 1";
    const [server, other] = [await fixture.server({ config }), await fixture.server({ config })];
    const member = await fixture.member(redisLeases(server.url, { ttlMs: TTL_MS, acceptReplicas: true }));
    const follow = async (from: RedisServer, to: RedisServer): Promise<void> => {
      await from.ask("REPLICAOF", "127.0.0.1", `${to.port}`);
      await eventually(async () =>
        /master_link_status:up/.test(String(await from.ask("INFO", "replication"))),
      );
      await from.ask("REPLICAOF", "NO", "ONE");
    };
    await follow(other, server);
    await member.take("x");
    await follow(server, other);
    await eventually(async () => /master_replid2:0+\r/.test(String(await server.ask("INFO", "replication"))));
    expect(await guardOf(member.peer)).toMatchObject({ needsFloor: true, empty: false });
  });

  test("a Redis server paused for over half a TTL refuses the lease requests that arrived during the pause", async () => {
    const ttlMs = 1_000;
    const server = await fixture.server();
    const member = await fixture.member(redisLeases(server.url, { ttlMs }));
    await member.take("x");
    server.signal("SIGSTOP");
    const late = [member.ask("acquire", acquiring("y")), member.ask("attach", { items: [] })];
    await pause(0.7 * ttlMs);
    server.signal("SIGCONT");
    const replies = await Promise.all(late);
    expect(replies).toMatchObject([
      { kind: "guarded", needsFloor: false },
      { kind: "guarded", needsFloor: false },
    ]);
  });

  const STATE_KEY = "rollcall:{default}:state";
  test.each([
    ["its clock went back", ["HINCRBY", STATE_KEY, "seen", "60000"]],
    ["the server stalled again", ["HSET", STATE_KEY, "seen", "1"]],
    ["an older library version suspended it again", ["HSET", STATE_KEY, "guard", "theirs"]],
  ] as const)(
    "a stalled Redis lease server keeps grants suspended despite client renewals if %s",
    async (_, [command, ...args]) => {
      const server = await fixture.server();
      const member = await fixture.member(redisLeases(server.url, { ttlMs: TTL_MS }));
      await server.ask("HINCRBY", STATE_KEY, "seen", `${-0.6 * TTL_MS}`);
      await guardOf(member.peer);
      await server.ask(command, ...args);
      expect(await member.renew()).toMatchObject({ kind: "kept", waitMs: expect.any(Number) });
    },
  );

  test("a Redis server whose clock went backwards suspends lease grants", async () => {
    const server = await fixture.server();
    const member = await fixture.member(redisLeases(server.url, { ttlMs: TTL_MS }));
    // Moves the time of the last request one second ahead, as if the clock had since gone back.
    await server.ask("HINCRBY", "rollcall:{default}:state", "seen", "1000");
    const first = await guardOf(member.peer);
    expect(first).toMatchObject({ needsFloor: false, empty: false });
    expect(first.waitMs).toBeGreaterThan(TTL_MS);
    expect((await guardOf(member.peer)).guard).toBe(first.guard);
    await server.ask("HINCRBY", "rollcall:{default}:state", "seen", "1000");
    expect((await guardOf(member.peer)).guard).not.toBe(first.guard);
  });

  test("a new Redis lease server grants nothing until the longest client TTL has passed", async () => {
    const server = await fixture.server();
    const brief = fixture.peer(redisLeases(server.url, { ttlMs: 1_000 }), "brief");
    const long = fixture.peer(redisLeases(server.url, { ttlMs: TTL_MS }), "long");
    expect((await guardOf(brief)).waitMs).toBeLessThan(2_000);
    expect((await guardOf(long)).waitMs).toBeGreaterThan(TTL_MS - 2_000);
  });
});

describe("lease requests run at most once", () => {
  test("a Redis lease request is not repeated if its connection breaks before the reply", async () => {
    const server = await fixture.server();
    const proxy = await fixture.proxy(server.port);
    const store = redisLeases(`redis://127.0.0.1:${proxy.port}`, { ttlMs: TTL_MS });
    const member = await fixture.member(store);
    await server.ask("CONFIG", "RESETSTAT");
    server.signal("SIGSTOP");
    const answers: LeaseReply[] = [];
    for (let claim = 1; claim <= 20; claim += 1) {
      void member.ask("acquire", acquiring("x", claim)).then((answer) => answers.push(answer));
    }
    // Waits until the requests have passed the proxy and reached the server's socket.
    await eventually(() => proxy.forwarded > 20 * SHA_BYTES);
    proxy.cut();
    await eventually(() => !member.peer.isConnected(0));
    proxy.heal();
    server.signal("SIGCONT");
    await member.peer.connected(0);
    member.connection = 2;
    expect(await member.renew()).toMatchObject({ kind: "kept" });
    // At most the twenty requests ran, plus the renewal.
    expect(await runsOf(server)).toBeLessThanOrEqual(21);
    expect(answers).toEqual([]);
    expect(member.peer.calls).not.toContain("failed 0");
    // The requests are not queued for resending either.
    expect(await member.renew()).toMatchObject({ kind: "kept" });
    expect(await runsOf(server)).toBeLessThanOrEqual(22);
  });

  test("lease requests made while Redis is disconnected are dropped", async () => {
    const server = await fixture.server();
    const proxy = await fixture.proxy(server.port);
    const member = await fixture.member(redisLeases(`redis://127.0.0.1:${proxy.port}`, { ttlMs: TTL_MS }));
    proxy.cut();
    await eventually(() => !member.peer.isConnected(0));
    await server.ask("CONFIG", "RESETSTAT");
    void member.ask("acquire", acquiring("x"));
    proxy.heal();
    await member.peer.connected(0);
    expect(await member.read("x")).toEqual({ kind: "none" });
    expect(await runsOf(server)).toBe(1);
  });

  test("a single lease request still succeeds after SCRIPT FLUSH", async () => {
    const server = await fixture.server();
    const member = await fixture.member(redisLeases(server.url, { ttlMs: TTL_MS }));
    await server.ask("SCRIPT", "FLUSH");
    expect(await member.take("x")).toBe(101);
    expect(await member.take("y")).toBe(101);
    expect(member.peer.warnings.filter((warning) => !warning.includes("Only one Redis server"))).toEqual([]);
  });

  test("after Redis SCRIPT FLUSH, pipelined lease requests fail rather than run out of order", async () => {
    const server = await fixture.server();
    const member = await fixture.member(redisLeases(server.url, { ttlMs: TTL_MS }));
    await server.ask("SCRIPT", "FLUSH");
    const names = Array.from({ length: 10 }, (_, index) => `name ${index}`);
    const replies = await Promise.all(names.map((name) => member.ask("acquire", acquiring(name))));
    const done = replies.map(({ kind }) => kind === "acquired");
    expect(done).toContain(false);
    for (const [index, reply] of replies.entries()) {
      if (reply.kind !== "acquired") expect(reply).toMatchObject({ kind: "failed" });
      expect((await member.read(names[index] ?? "")).kind).toBe(done[index] ? "vote" : "none");
    }
    expect(await member.take("afterwards")).toBe(101);
  });

  test("lease requests keep their order under repeated SCRIPT FLUSH", async () => {
    const server = await fixture.server();
    const member = await fixture.member(redisLeases(server.url, { ttlMs: TTL_MS }));
    for (let round = 0; round < 20; round += 1) {
      const flushed = server.ask("SCRIPT", "FLUSH");
      const asked: Promise<LeaseReply>[] = [];
      for (let claim = 1; claim <= 10; claim += 1) {
        asked.push(member.ask("acquire", acquiring(`x ${round}`, claim)));
        asked.push(member.ask("release", { items: [{ name: `x ${round}`, claim, leave: true }] }));
        if (claim % 3 === 0) await asked.at(-1);
      }
      await flushed;
      let holder: number | undefined;
      for (const [index, reply] of (await Promise.all(asked)).entries()) {
        const claim = 1 + Math.floor(index / 2);
        if (reply.kind === "failed") continue;
        if (reply.kind === "released") holder = holder === claim ? undefined : holder;
        else {
          const { kind } = only(reply, "acquired") as { kind: string };
          expect(kind).toBe(holder === undefined ? "granted" : "held");
          if (kind === "granted") holder = claim;
        }
      }
    }
  });
});

describe("connections", () => {
  test("the lease client disconnects from a hung Redis server, and reconnects when it answers", async () => {
    const server = await fixture.server();
    const member = await fixture.member(redisLeases(server.url, { ttlMs: 1_000 }));
    server.signal("SIGSTOP");
    void member.renew();
    await eventually(() => !member.peer.isConnected(0));
    await eventually(() =>
      member.peer.warnings.some((warning) =>
        warning.includes("Cannot connect, and will keep trying: Socket timeout"),
      ),
    );
    server.signal("SIGCONT");
    await member.peer.connected(0);
    expect(await guardOf(member.peer)).toMatchObject({ needsFloor: false });
  });

  test("a Redis lease session survives a connection that a firewall dropped silently", async () => {
    const server = await fixture.server();
    const proxy = await fixture.proxy(server.port);
    const member = await fixture.member(redisLeases(`redis://127.0.0.1:${proxy.port}`, { ttlMs: 6_000 }));
    proxy.stallOpen();
    void member.renew();
    await eventually(() => member.peer.calls.includes("disconnected 0"));
    await member.peer.connected(0);
    expect(await member.renew()).toMatchObject({ kind: "kept" });
  });

  test("closing the Redis lease client sends pending requests, and leaves no connection", async () => {
    const server = await fixture.server();
    const member = await fixture.member(redisLeases(server.url, { ttlMs: TTL_MS }));
    const items = Array.from({ length: 256 }, (_, index) => acquiring(`x ${index}`).items[0]);
    for (let round = 0; round < 20; round += 1) void member.ask("acquire", { items } as never);
    void member.ask("acquire", acquiring("the last"));
    await member.peer.close();
    await eventually(async () => (await server.ask("EXISTS", "rollcall:{default}:vote:the last")) === 1);
    const clients = String(await server.ask("CLIENT", "LIST"))
      .trim()
      .split("\n");
    expect(clients.filter((client) => client.includes("name=a"))).toEqual([]);
  });

  test("closing the Redis lease client does not wait for a hung server or a pending connect", async () => {
    const server = await fixture.server();
    const member = await fixture.member(redisLeases(server.url, { ttlMs: TTL_MS }));
    server.signal("SIGSTOP");
    const dialling = fixture.peer(redisLeases(server.url, { ttlMs: TTL_MS }), "b");
    void member.renew();
    // The server hangs for longer than the test timeout, so any wait would fail the test.
    await Promise.all([member.peer.close(), dialling.close()]);
    server.signal("SIGCONT");
  });
});

test("Redis never renews a lease session after granting its lease to another client", async () => {
  const server = await fixture.server();
  const store = redisLeases(server.url, { ttlMs: 50, serverStepMs: 0 });
  const rival = await fixture.member(store, "rival");
  let granted = 0;
  for (let round = 0; round < 10 || (granted === 0 && round < 100); round += 1) {
    const holders = Array.from(
      { length: 10 },
      (_, index) => new SessionClient(rival.peer, 0, makeSessionId(`holder ${index}`, round)),
    );
    const item = { claim: 1, token: 1, value: VALUE };
    const asked: Promise<LeaseReply>[] = holders.flatMap((holder, index) => [
      holder.open(),
      holder.ask("acquire", acquiring(`${round} ${index}`)),
    ]);
    // Sends requests several times per millisecond, until every holder has lost its session.
    for (let isOver = false; !isOver; ) {
      const lot: Promise<LeaseReply>[] = [];
      for (let pass = 0; pass < 5; pass += 1) {
        for (const [index, holder] of holders.entries()) {
          const name = `${round} ${index}`;
          lot.push(
            rival.ask("acquire", acquiring(name, 1)),
            holder.ask("confirm", { items: [{ ...item, name }] }),
          );
        }
      }
      const replies = await Promise.all(lot);
      for (let at = 0; at < replies.length; at += 2) {
        const [acquired, confirmed] = [replies[at], replies[at + 1]];
        if (acquired?.kind !== "acquired" || acquired.items[0]?.kind !== "granted") continue;
        if (confirmed?.kind === "guarded") continue;
        granted += 1;
        expect(confirmed).toEqual({ kind: "noSession" });
      }
      // If the machine was too slow, the server suspends grants, and this round does not count.
      isOver = replies.some(({ kind }) => kind === "guarded") || replies.slice(-20).every(isEnd);
    }
    await Promise.all(asked);
    while ((await rival.peer.ask(0, { kind: "status" })).kind === "guarded") await pause(5);
    await rival.open();
  }
  expect(granted).toBeGreaterThan(0);
});

test("a lease request is refused if the name's wait queue in Redis is full", async () => {
  const server = await fixture.server();
  const store = redisLeases(server.url, { ttlMs: TTL_MS });
  const [a, b] = [await fixture.member(store, "a"), await fixture.member(store, "b")];
  await a.take("x");
  const asked: Promise<LeaseReply>[] = [];
  for (let claim = 1; claim <= WAITERS_PER_NAME; claim += ITEMS_PER_REQUEST) {
    const length = Math.min(ITEMS_PER_REQUEST, WAITERS_PER_NAME + 1 - claim);
    const items = Array.from({ length }, (_, index) => ({
      ...acquiring("x", claim + index).items[0],
      ticket: 0,
    }));
    asked.push(b.ask("acquire", { items } as never));
  }
  await Promise.all(asked);
  const last = { claim: WAITERS_PER_NAME, ticket: 0 };
  expect(await b.acquire("x", last)).toMatchObject({ ticket: WAITERS_PER_NAME, ahead: WAITERS_PER_NAME - 1 });
  const more = await a.acquire("x", { claim: 2, ticket: 0 });
  expect(more).toMatchObject({ kind: "held", ticket: undefined, ahead: WAITERS_PER_NAME });
});

describe("cleanup after ended sessions", () => {
  test("the Redis keys of ended lease sessions are deleted in bounded batches", async () => {
    const server = await fixture.server();
    const store = redisLeases(server.url, { ttlMs: TTL_MS });
    const [a, b] = [await fixture.member(store, "a"), await fixture.member(store, "b")];
    const names = Array.from({ length: 200 }, (_, index) => `name ${index}`);
    const items = names.map((name) => ({ name, claim: 1, proposal: 5_000, value: VALUE, ticket: 0 }));
    await a.ask("acquire", { items });
    await b.ask("acquire", { items });
    // The name is now reserved for b, which also leaves a key to clean up.
    await a.release("name 0");
    const keys = async (): Promise<number> => ((await server.ask("KEYS", "*")) as unknown[]).length;
    const before = await keys();
    await a.ask("close", {});
    const [afterOne] = [await keys()];
    expect(before - afterOne).toBeGreaterThan(0);
    expect(before - afterOne).toBeLessThan(100);
    await b.ask("close", {});
    await eventually(async () => {
      await b.peer.ask(0, { kind: "status" });
      return (await keys()) === 1;
    });
    expect(await server.ask("KEYS", "*")).toEqual(["rollcall:{default}:state"]);
    const c = await fixture.member(store, "c");
    expect(await c.take("name 7")).toBe(5_001);
  });

  test("cleaning up a closed session in Redis keeps the leases that another client now holds", async () => {
    const server = await fixture.server();
    const store = redisLeases(server.url, { ttlMs: TTL_MS });
    const [a, b] = [await fixture.member(store, "a"), await fixture.member(store, "b")];
    const names = Array.from({ length: 200 }, (_, index) => `name ${index}`);
    const items = names.map((name) => ({ name, claim: 1, proposal: 5_000, value: VALUE, ticket: 0 }));
    await a.ask("acquire", { items });
    await b.ask("acquire", { items });
    await a.ask("close", {});
    const granted = await b.ask("acquire", { items });
    expect(granted).toMatchObject({ items: names.map(() => ({ kind: "granted" })) });
    for (let request = 0; request < 20; request += 1) await b.renew();
    expect(await server.ask("EXISTS", "rollcall:{default}:names:a#1")).toBe(0);
    const read = await b.peer.ask(0, { kind: "read", names });
    expect(read).toMatchObject({ items: names.map(() => ({ kind: "vote", vote: { session: b.id } })) });
  });
});

/** A lower bound for the size of one request. */
const SHA_BYTES = 40;

/** Whether the reply shows that a rival got the name, or that a holder lost its session. */
function isEnd(reply: LeaseReply): boolean {
  return reply.kind === "noSession" || (reply.kind === "acquired" && reply.items[0]?.kind === "granted");
}
