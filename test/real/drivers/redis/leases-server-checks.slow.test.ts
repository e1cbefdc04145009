import { readFileSync } from "node:fs";
import { createConnection } from "node:net";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { redisLeases } from "../../../../src/redis.ts";
import { doctor } from "../../../support/doctor.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { makeCertificates } from "../../../support/servers/certificates.ts";
import { RedisFixture } from "./leases-fixture.ts";

let fixture: RedisFixture;
beforeEach(() => {
  fixture = new RedisFixture();
});
afterEach(async () => {
  await fixture[Symbol.asyncDispose]();
});

/** The commands of the documented ACL rule: everything after the key pattern. */
const [, COMMANDS = ""] =
  /~rollcall:\{default\}:\*([^`]*)```/.exec(readFileSync("docs/redis.md", "utf8")) ?? [];

describe("Redis servers that are unsuitable for leases", () => {
  test.each(["allkeys-lru", "volatile-ttl"])(
    "Redis leases refuse a server with the eviction policy %s, and explain the fix",
    async (policy) => {
      const server = await fixture.server({ config: `maxmemory 100mb\nmaxmemory-policy ${policy}` });
      const warning = await fixture.warningOf(server.url);
      expect(warning).toContain(`Redis 127.0.0.1:${server.port}: `);
      expect(warning).toContain(`maxmemory-policy is ${policy}`);
      expect(warning).toContain("Set `maxmemory-policy noeviction`");
    },
  );

  test("a refused Redis lease server is used once it is reconfigured, without a restart", async () => {
    const server = await fixture.server({ config: "maxmemory-policy allkeys-lru" });
    const proxy = await fixture.proxy(server.port);
    const peer = fixture.peer(redisLeases(`redis://127.0.0.1:${proxy.port}`));
    await eventually(() => proxy.connections > 3);
    await server.ask("CONFIG", "SET", "maxmemory-policy", "noeviction");
    await peer.connected(0);
    expect(peer.warnings.filter((warning) => warning.includes("may delete leases"))).toHaveLength(1);
  });

  test("Redis leases refuse a replica, and explain the fix", async () => {
    const primary = await fixture.server();
    const replica = await fixture.server({ config: `replicaof 127.0.0.1 ${primary.port}` });
    expect(await fixture.warningOf(replica.url)).toContain("The server is a replica. Use its primary");
  });

  test("Redis leases refuse a server with a replica, unless the risk is accepted", async () => {
    const primary = await fixture.server();
    await fixture.server({ config: `replicaof 127.0.0.1 ${primary.port}` });
    await eventually(async () => /connected_slaves:1/.test(String(await primary.ask("INFO", "replication"))));
    expect(await fixture.warningOf(primary.url)).toMatch(
      /has replicas.*acceptReplicas: true.*ROLLCALL_LEASE_ACCEPT_REPLICAS/,
    );
    const leases = async (variables: object) =>
      (await doctor({ REDIS_URLS: primary.url, ...variables })).filter(({ level }) => level === "fail");
    expect(await leases({})).toMatchObject([{ what: expect.stringContaining("has replicas") }]);
    expect(await leases({ ROLLCALL_LEASE_ACCEPT_REPLICAS: "true" })).toEqual([]);
    const member = await fixture.member(redisLeases(primary.url, { acceptReplicas: true }));
    expect(await member.take("x")).toBeGreaterThan(0);
    expect(member.peer.warnings.join()).not.toContain("replica");
  });

  test("Redis leases stop using a server as soon as it gets a replica", async () => {
    const [server, other] = [await fixture.server(), await fixture.server()];
    const member = await fixture.member(redisLeases(server.url));
    await other.ask("REPLICAOF", "127.0.0.1", `${server.port}`);
    await eventually(async () => /connected_slaves:1/.test(String(await server.ask("INFO", "replication"))));
    expect(await member.renew()).toMatchObject({ kind: "failed" });
    await eventually(() => member.peer.warnings.some((warning) => warning.includes("acceptReplicas")));
    expect(member.peer.isConnected(0)).toBe(false);
    await other.ask("REPLICAOF", "NO", "ONE");
    await member.peer.connected(0);
  });

  test("a backup of a Redis server does not count as a replica", async () => {
    const server = await fixture.server();
    // This is how `redis-cli --rdb` asks for the data.
    const backup = createConnection(server.port, "127.0.0.1").on("error", () => undefined);
    backup.write("SYNC\r\n");
    await eventually(async () => /connected_slaves:1/.test(String(await server.ask("INFO", "replication"))));
    expect(await (await fixture.member(redisLeases(server.url))).take("x")).toBeGreaterThan(0);
    backup.destroy();
  });

  test("Redis leases stop using a server that becomes a replica", async () => {
    const [server, other] = [await fixture.server(), await fixture.server()];
    const member = await fixture.member(redisLeases(server.url));
    await server.ask("REPLICAOF", "127.0.0.1", `${other.port}`);
    expect(await member.renew()).toMatchObject({
      kind: "failed",
      message: expect.stringMatching(/^READONLY/),
    });
    await eventually(() => member.peer.warnings.some((warning) => warning.includes("Use its primary")));
    expect(member.peer.isConnected(0)).toBe(false);
  });

  test("Redis leases refuse a Redis Cluster member, and explain the fix", async () => {
    // The default cluster port is 10,000 above the main port, where another connection may already be.
    const server = await fixture.server({ config: `cluster-enabled yes\ncluster-port ${await freePort()}` });
    expect(await fixture.warningOf(server.url)).toContain("`cluster-enabled no`");
  });

  test("Redis leases refuse two addresses or databases of the same server, and explain the fix", async () => {
    const [server, other] = [await fixture.server(), await fixture.server()];
    const urls = [server.url, `${server.url}/1`, other.url];
    const peer = fixture.peer(redisLeases(urls));
    await eventually(() => peer.warnings.some((warning) => warning.includes("This is the same server as")));
    expect(peer.warnings.join()).toContain("Use a separate server for each address");
    await peer.connected(2);
    expect([0, 1].filter((index) => peer.isConnected(index))).toHaveLength(1);
  });

  test("an unreachable Redis lease server is retried until it is up, with one warning", async () => {
    const port = await freePort();
    const peer = fixture.peer(redisLeases(`redis://127.0.0.1:${port}`));
    await eventually(() => peer.warnings.length > 0);
    expect(peer.warnings[0]).toContain("Cannot connect");
    await fixture.server({ port });
    await peer.connected(0);
    expect(peer.warnings.filter((warning) => warning.includes("Cannot connect"))).toHaveLength(1);
  });
});

describe("passwords and permissions", () => {
  const SECRET = "s3cret/ü";
  const encoded = encodeURIComponent(SECRET);

  test("Redis leases use the URL's password, and report a wrong or missing one without revealing it", async () => {
    const server = await fixture.server({ config: `requirepass ${SECRET}`, password: SECRET });
    const at = `127.0.0.1:${server.port}`;
    await fixture.member(redisLeases(`redis://:${encoded}@${at}/3`));
    const wrong = await fixture.warningOf(`redis://:wr0ng@${at}`);
    expect(wrong).toContain("The server refuses the user or password: WRONGPASS");
    expect(wrong).not.toContain("wr0ng");
    expect(await fixture.warningOf(`redis://${at}`)).toContain("The server needs a password: NOAUTH");
  });

  test("an unneeded Redis password causes a warning, and leases still work", async () => {
    const server = await fixture.server();
    const member = await fixture.member(redisLeases(`redis://:${encoded}@127.0.0.1:${server.port}`));
    expect(member.peer.warnings.join()).toContain("the server does not ask for one");
    expect(member.peer.warnings.join()).not.toContain(SECRET);
  });

  test("the documented Redis ACL is sufficient for all lease operations", async () => {
    const server = await fixture.server();
    await server.ask(
      "ACL",
      "SETUSER",
      "rollcall",
      "on",
      `>${SECRET}`,
      "~rollcall:{ns}:*",
      ...COMMANDS.trim().split(/\s+/),
    );
    const url = `redis://rollcall:${encoded}@127.0.0.1:${server.port}`;
    const store = redisLeases(url, { namespace: "ns", ttlMs: 5_000 });
    const [a, b] = [await fixture.member(store, "a"), await fixture.member(store, "b")];
    await a.take("x");
    await b.acquire("x", { ticket: 0 });
    await b.acquire("x", { ticket: 4 });
    expect(await a.release("x")).toBe(b.id);
    await b.take("x", { ticket: 4 });
    await b.confirm("x", 900);
    await b.confirm("y", 900, "attach");
    await b.read("x");
    await b.ask("close", {});
    expect(await a.renew()).toMatchObject({ kind: "kept", maxToken: 900 });
    a.connection = 2;
    await a.confirm("x", 1);
    expect([...a.peer.calls, ...b.peer.calls].filter((call) => call.startsWith("failed"))).toEqual([]);
  });

  test("a Redis user's password can be rotated while leases are held", async () => {
    const server = await fixture.server();
    const setUser = (...rules: string[]) => server.ask("ACL", "SETUSER", "rollcall", ...rules);
    const urlWith = (password: string) => `redis://rollcall:${password}@127.0.0.1:${server.port}`;
    await setUser("on", ">old", "~*", ...COMMANDS.trim().split(/\s+/));
    const before = await fixture.member(redisLeases(urlWith("old")), "a");
    await before.take("x");
    await setUser(">new");
    const after = await fixture.member(redisLeases(urlWith("new")), "b");
    await after.take("y");
    expect(await before.renew()).toMatchObject({ kind: "kept" });
    await setUser("<old");
    expect(await after.renew()).toMatchObject({ kind: "kept" });
    expect(await fixture.warningOf(urlWith("old"))).toContain("WRONGPASS");
  });

  test("the warning for a missing Redis permission names the command", async () => {
    const server = await fixture.server();
    await server.ask("ACL", "SETUSER", "weak", "on", `>${SECRET}`, "~*", "+@all", "-info");
    const url = `redis://weak:${encoded}@127.0.0.1:${server.port}`;
    expect(await fixture.warningOf(url)).toMatch(/does not allow a command that nodes need: NOPERM .*info/);
  });
});

test("Redis leases over TLS verify the certificate, and work once its CA is configured", async () => {
  const server = await fixture.server();
  const files = makeCertificates(server.directory);
  const port = await freePort();
  await server.kill();
  await server.configure(
    `tls-port ${port}\ntls-cert-file ${files.cert}\ntls-key-file ${files.key}\ntls-auth-clients no`,
  );
  await server.run();
  const tls = { ca: readFileSync(files.ca) };
  const member = await fixture.member(redisLeases(`rediss://localhost:${port}`, { tls }));
  expect(await member.take("x")).toBe(101);
  expect(await fixture.warningOf(`rediss://localhost:${port}`)).toMatch(/Cannot connect.*: .*certificate/);
  expect(await fixture.warningOf(`redis://localhost:${port}`)).toContain("Cannot connect");
});

test("leases work on a single Redis server, with one warning about the risk", async () => {
  const server = await fixture.server();
  const proxy = await fixture.proxy(server.port);
  const member = await fixture.member(redisLeases(`redis://127.0.0.1:${proxy.port}`));
  expect(await member.take("x")).toBe(101);
  proxy.cut();
  await eventually(() => !member.peer.isConnected(0));
  proxy.heal();
  await member.peer.connected(0);
  expect(member.peer.warnings.filter((warning) => warning.includes("Only one Redis server"))).toHaveLength(1);
});

test("lease namespaces on one Redis server are isolated", async () => {
  const server = await fixture.server();
  const [left, right] = ["left", "right"].map((namespace) => redisLeases(server.url, { namespace }));
  if (left === undefined || right === undefined) throw new Error("unreachable");
  const [a, b] = [await fixture.member(left, "a"), await fixture.member(right, "b")];
  await a.take("x");
  expect(await b.read("x")).toEqual({ kind: "none" });
  expect(await b.take("x")).toBe(101);
});
