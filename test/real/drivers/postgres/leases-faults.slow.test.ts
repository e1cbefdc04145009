import { execFile } from "node:child_process";
import { type LookupFunction, Socket } from "node:net";
import { promisify } from "node:util";
import { Client, Pool } from "pg";
import { afterAll, assert, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import {
  postgresLeases,
  postgresLeasesSql,
  postgresObjects,
  postgresObjectsSql,
} from "../../../../src/postgres.ts";
import { VALUE } from "../../../contract/lease/session-client.ts";
import { idOf } from "../../../contract/objects-store/fixture.ts";
import { programOf } from "../../../programs/program.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";
import { LONG_TTL_MS } from "../../../support/strict/ttl.ts";
import { connect, member, peerOf, refusalOf, start } from "./lease-clients.ts";

/** For tests that wait out a guard period. They need no lease to last. */
const BRIEF = { ttlMs: 2_000 };
const LONG = { ttlMs: LONG_TTL_MS };

/** Puts off the next advance of the state, which locks the whole namespace. */
const KEEP_STATE = `UPDATE rollcall_lease_state
  SET valid_until_ms = now_ms + 60000, written_by = (txid_current() % 4294967296)::text::xid`;

let server: PostgresServer;
beforeAll(async () => {
  server = await PostgresServer.start();
});
afterAll(() => server[Symbol.asyncDispose]());

let databases = 0;

/** Returns the URL of an empty database. */
async function newDatabase(): Promise<string> {
  databases += 1;
  await server.ask(`CREATE DATABASE leases_${databases}`);
  return server.url.replace(/postgres$/, `leases_${databases}`);
}

async function proxied(): Promise<{ proxy: TcpProxy; url: string }> {
  const proxy = await TcpProxy.start(server.port);
  onTestFinished(() => proxy[Symbol.asyncDispose]());
  return { proxy, url: server.url.replace(`${server.port}`, `${proxy.port}`) };
}

test("an empty database counts as unused only for as long as its server has been up", async () => {
  const store = postgresLeases(await newDatabase(), LONG);
  const upMs = async () => {
    const sql =
      "SELECT extract(epoch FROM clock_timestamp() - pg_postmaster_start_time())::float8 * 1000 AS ms";
    return Number(Object((await server.ask(sql))[0]).ms);
  };
  const beforeMs = await upMs();
  const status = await peerOf(store).askWithRetry(0, { kind: "status" });
  assert(status.kind === "guarded");
  expect(status.upMs).toBeGreaterThanOrEqual(Math.floor(beforeMs));
  expect(status.upMs).toBeLessThanOrEqual(Math.ceil(await upMs()));
});

test("nodes that start at once on an empty database share one lock", async () => {
  const url = await newDatabase();
  const nodes = await Promise.all(
    [1, 2, 3, 4].map((each) =>
      start(`first-${each}`, postgresLeases(url, { ...BRIEF, namespace: "shared" })),
    ),
  );
  expect(new Set(await Promise.all(nodes.map(({ token }) => token()))).size).toBe(4);
});

test("the lease namespace is the cluster's name by default", async () => {
  const leases = postgresLeases(server.url, LONG);
  for (const namespace of ["shop", "blog"])
    await member(postgresLeases(server.url, { ...LONG, namespace }), "first");
  const [shop, blog] = [await start("shop", leases), await start("blog", leases)];
  await shop.node.strictNames.withLock("job", () => blog.token());
  const rows = await server.ask(
    "SELECT key FROM rollcall_lease WHERE namespace IN ('shop', 'blog') ORDER BY key",
  );
  expect(rows).toEqual([
    { key: expect.stringMatching(/^blog.*job$/) },
    { key: expect.stringMatching(/^shop.*job$/) },
  ]);
});

test("leases are renewed while the program and the object store use every connection", async () => {
  const pool = new Pool({ connectionString: server.url, max: 1 });
  onTestFinished(() => pool.end());
  const objects = postgresObjects(pool);
  await objects.claim(idOf("a"), undefined);
  const holder = await member(postgresLeases(pool, { ...LONG, namespace: "full" }), "a");
  const program = await pool.connect();
  onTestFinished(() => program.release(true));
  await program.query("BEGIN; LOCK rollcall_object");
  const blocked = objects.claim(idOf("b"), undefined);
  await eventually(async () => (await server.ask("SELECT FROM pg_locks WHERE NOT granted")).length > 0);
  expect(await holder.renew()).toMatchObject({ kind: "kept" });
  await program.query("COMMIT");
  await blocked;
});

test("a lock is kept when its connection is terminated", async () => {
  const url = `${server.url}?application_name=victim`;
  await member(postgresLeases(server.url, { ...LONG, namespace: "terminated" }), "first");
  const { node } = await start("terminated", postgresLeases(url, LONG));
  const rival = await start("rival", postgresLeases(server.url, { ...LONG, namespace: "terminated" }));
  await node.strictNames.withLock("job", async (lock) => {
    const sql = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'victim'";
    expect(await server.ask(sql)).toHaveLength(1);
    expect(
      await rival.node.strictNames.withLock("job", () => "taken", { ifAvailable: true }),
    ).toBeUndefined();
    await node.strictNames.withLock("other", () => undefined);
    expect(lock.isHeld()).toBe(true);
  });
  await rival.token();
});

test("the warning names the cause if every address of a host refuses", async () => {
  const addresses = [
    { address: "127.0.0.1", family: 4 },
    { address: "::ffff:127.0.0.1", family: 6 },
  ];
  const port = await freePort();
  // A host with two addresses, such as localhost, fails with an AggregateError that has no message.
  const stream = () => {
    const socket = new Socket();
    const connect = socket.connect.bind(socket);
    const lookup: LookupFunction = (_host, _options, done) => done(null, addresses);
    return Object.assign(socket, { connect: () => connect({ host: "db", port, lookup }) });
  };
  const pool = new Pool({ host: "127.0.0.1", port, stream });
  onTestFinished(() => pool.end());
  expect(await refusalOf(postgresLeases(pool))).toContain("ECONNREFUSED");
});

test("a client that stops reading a large answer blocks no other", async () => {
  const { proxy, url } = await proxied();
  const options = { ...LONG, namespace: "paused" };
  const [paused, other] = [
    await member(postgresLeases(url, options), "a"),
    await member(postgresLeases(server.url, options), "b"),
  ];
  await other.take("large", { value: new Uint8Array(100_000) });
  proxy.holdReplies();
  void paused.peer.ask(0, { kind: "read", names: Array(128).fill("large") });
  const sql = "SELECT backend_xid FROM pg_stat_activity WHERE wait_event = 'ClientWrite'";
  await eventually(async () => (await server.ask(sql)).length > 0);
  expect(await server.ask(sql)).toEqual([{ backend_xid: null }]);
  await other.take("x");
  proxy.heal();
});

test("concurrent nodes get one grant for each name at any default isolation level", async () => {
  const url = `${server.url}?options=${encodeURIComponent("-c default_transaction_isolation=serializable")}`;
  const store = postgresLeases(url, { ...LONG, namespace: "isolation" });
  const members = await Promise.all(["a", "b", "c"].map((name) => member(store, name)));
  for (let round = 0; round < 20; round += 1) {
    const results = await Promise.all(members.map((each) => each.acquire(`name ${round}`)));
    expect(results.map(({ kind }) => kind).sort()).toEqual(["granted", "held", "held"]);
  }
});

test("a lock does not wait for a call about another name", async () => {
  const url = await newDatabase();
  const store = postgresLeases(url, { ttlMs: 600_000 });
  const [stuck, other, admin] = [await member(store, "a"), await member(store, "b"), await connect(url)];
  await admin.query(KEEP_STATE);
  await admin.query("SELECT pg_advisory_lock(hashtextextended('default/x', 0))");
  const waiting = stuck.take("x");
  await eventually(async () => (await server.ask("SELECT FROM pg_locks WHERE NOT granted")).length > 0);
  await Promise.all([other.take("y"), other.take("z"), other.renew()]);
  await other.release("y");
  await admin.query("SELECT pg_advisory_unlock_all()");
  await waiting;
});

test("a short lock_timeout costs no connection", async () => {
  const url = await newDatabase();
  const store = postgresLeases(`${url}?options=${encodeURIComponent("-c lock_timeout=1")}`, {
    ttlMs: 600_000,
  });
  const [holder, admin] = [await member(store, "a"), await connect(url)];
  await admin.query("SELECT pg_advisory_lock(hashtextextended('default/x', 0))");
  const waiting = holder.take("x");
  const hasWaited = `SELECT FROM pg_stat_activity
    WHERE wait_event = 'advisory' AND query_start < clock_timestamp() - interval '100 ms'`;
  await eventually(async () => holder.peer.warnings.length + (await server.ask(hasWaited)).length > 0);
  await admin.query("SELECT pg_advisory_unlock_all()");
  expect(holder.peer.warnings).toEqual([]);
  await waiting;
});

test("locks go on while commits wait for a replica that is gone", async () => {
  await using primary = await PostgresServer.start("wal_log_hints = on");
  const holder = await member(postgresLeases(primary.url, LONG), "a");
  await primary.ask("ALTER SYSTEM SET synchronous_standby_names = 'gone'");
  await primary.ask("SELECT pg_reload_conf()");
  const writer = await connect(primary.url);
  await eventually(async () => {
    void writer
      .query("CREATE TABLE IF NOT EXISTS waits (id int); INSERT INTO waits VALUES (1)")
      .catch(() => {});
    return (await primary.ask("SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep'")).length > 0;
  });
  const other = await member(postgresLeases(primary.url, LONG), "b");
  await holder.take("x", { ticket: 0 });
  expect(await other.acquire("x", { ticket: 0 })).toMatchObject({ kind: "held" });
  expect(await holder.release("x")).toBe(other.id);
  expect(await holder.renew()).toMatchObject({ kind: "kept" });
  // Reading can write to the WAL too, here for the hint bits of the new state and statistics.
  const admin = await connect(primary.url);
  await admin.query("SET synchronous_commit = off");
  const stranger = peerOf(postgresLeases(primary.url, { ttlMs: 2 * LONG_TTL_MS }));
  await stranger.connected(0);
  const status = async () => expect((await stranger.ask(0, { kind: "status" })).kind).toBe("misconfigured");
  for (const call of [() => holder.take("y"), () => holder.release("y"), () => holder.renew(), status]) {
    await admin.query(`${KEEP_STATE}; ANALYZE rollcall_lease`);
    await admin.query("CHECKPOINT");
    await call();
  }
  expect([holder.peer, stranger].flatMap(({ warnings }) => warnings)).toEqual([]);
  await Promise.all([holder.peer.close(), other.peer.close()]);
});

test("overlapping bursts in opposite orders grant each name once", async () => {
  const store = postgresLeases(await newDatabase(), LONG);
  const members = await Promise.all(["a", "b", "c", "d"].map((name) => member(store, name)));
  // The larger size locks the whole namespace.
  for (const [round, length] of [30, 30, 30, 200, 30, 30].entries()) {
    const names = Array.from({ length }, (_, index) => `${round} ${index}`);
    const replies = members.map(async (each, index) => {
      const ordered = index % 2 === 0 ? names : names.toReversed();
      const items = ordered.map((name, claim) => ({ name, claim, proposal: 1, ticket: 0, value: VALUE }));
      const reply = await each.ask("acquire", { items });
      assert(reply.kind === "acquired");
      return ordered.filter((_, at) => reply.items[at]?.kind === "granted");
    });
    expect((await Promise.all(replies)).flat().sort()).toEqual(names.toSorted());
  }
  expect(members.flatMap(({ peer }) => peer.warnings)).toEqual([]);
});

test("new lease tables avoid the schema public if the user may create another", async () => {
  const schemasIn = (url: string) =>
    server.ask("SELECT schemaname FROM pg_tables WHERE tablename = 'rollcall_lease'", [], url);
  const [owned, limited] = [await newDatabase(), await newDatabase()];
  await server.ask("CREATE ROLE limited LOGIN; GRANT CREATE ON SCHEMA public TO limited", [], limited);
  await member(postgresLeases(owned, LONG), "a");
  expect(await schemasIn(owned)).toEqual([{ schemaname: "rollcall" }]);
  const holder = await member(postgresLeases(limited.replace("rollcall@", "limited@"), LONG), "a");
  await holder.take("x");
  // Existing tables stay where they are, also for a user who could do better.
  await server.ask(postgresLeasesSql(), [], limited);
  expect(await (await member(postgresLeases(limited, LONG), "b")).acquire("x")).toMatchObject({
    kind: "held",
  });
  expect(await schemasIn(limited)).toEqual([{ schemaname: "public" }]);
});

test("only a user with a schema of its own gets lease tables of its own", async () => {
  const url = await newDatabase();
  await (await member(postgresLeases(url, LONG), "a")).take("x");
  const roles = "CREATE ROLE blog LOGIN; CREATE SCHEMA AUTHORIZATION blog; CREATE ROLE ungranted LOGIN";
  await server.ask(`${roles}; GRANT CREATE ON SCHEMA public TO ungranted`, [], url);
  await (await member(postgresLeases(url.replace("rollcall@", "blog@"), LONG), "b")).take("x");
  expect(await refusalOf(postgresLeases(url.replace("rollcall@", "ungranted@"), LONG))).toContain(
    "grant this user",
  );
});

test("the SQL for leases leaves a migration's settings alone, and has no question mark", async () => {
  const admin = await connect(await newDatabase());
  await admin.query(`BEGIN; SET LOCAL search_path = public; ${postgresLeasesSql()}`);
  expect((await admin.query("SHOW search_path")).rows).toEqual([{ search_path: "public" }]);
  expect(postgresLeasesSql()).not.toContain("?");
});

test("the SQL for leases leaves the program's functions alone", async () => {
  const admin = await connect(await newDatabase());
  await admin.query("CREATE FUNCTION lease_release(id int) RETURNS int LANGUAGE sql AS 'SELECT id'");
  await admin.query(postgresLeasesSql({ table: "public.lease" }));
  expect((await admin.query("SELECT lease_release(1) AS id")).rows).toEqual([{ id: 1 }]);
});

test("a promoted standby that lacks the last grants waits, and then gives higher tokens", async () => {
  const { proxy, url } = await proxied();
  const old = await start("promoted", postgresLeases(url, BRIEF));
  await old.token();
  const lagging = postgresLeases(url, { ...LONG, namespace: "lagging" });
  await (await member(lagging, "a")).peer.close();
  await using standby = await server.startStandby();
  const lost = await old.token();
  await old.node.stop();
  expect(await refusalOf(postgresLeases(standby.url))).toContain(
    "standby or read-only. Connect to the primary",
  );
  await standby.ask("SELECT pg_promote()");
  proxy.redirect(standby.port);
  const status = await peerOf(lagging).askWithRetry(0, { kind: "status" });
  expect(status).toMatchObject({ kind: "guarded", needsFloor: true, empty: false });
  // The standby may also lack a whole namespace, which must not pass for an unused one.
  const unknown = await peerOf(postgresLeases(url, { namespace: "unknown" })).askWithRetry(0, {
    kind: "status",
  });
  expect(unknown).toMatchObject({ kind: "guarded", empty: true, upMs: 0 });
  const beganMs = performance.now();
  const next = await start("promoted", postgresLeases(url, BRIEF));
  expect(await next.token()).toBeGreaterThan(lost);
  expect(performance.now() - beganMs).toBeGreaterThan(BRIEF.ttlMs);
  await next.node.stop();
});

test("a user who may create nothing runs on the tables of a migration", async () => {
  const url = await newDatabase();
  const admin = await connect(url);
  await admin.query(
    "CREATE ROLE app LOGIN; CREATE SCHEMA shop; GRANT USAGE ON SCHEMA shop TO app; ALTER ROLE app SET search_path = shop",
  );
  const asApp = url.replace("rollcall@", "app:hunter2@");
  const refusal = await refusalOf(postgresLeases(asApp));
  expect(refusal).toContain("postgresLeasesSql()");
  expect(refusal).not.toContain("hunter2");
  const migration = postgresLeasesSql() + postgresObjectsSql();
  await admin.query(`SET search_path = shop; ${migration} ${migration}`);
  expect(await refusalOf(postgresLeases(asApp))).toContain("grant this user");
  await admin.query("GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA shop TO app");
  await (await start("migrated", postgresLeases(asApp, BRIEF))).token();
  expect(await postgresObjects(asApp).claim(idOf("a"), undefined)).toHaveProperty("turn");
  // A second set of tables would let two nodes hold one name.
  expect(await refusalOf(postgresLeases(url))).toContain("is in the schema shop, off the search_path");
});

test("the name of the lease table stays text", async () => {
  const name = `a$$'"; --\n$1 \\`;
  const table = `"${name.replaceAll('"', '""')}"`;
  await (await member(postgresLeases(server.url, { ...LONG, table }), "a")).take("x");
  expect(await server.ask(`SELECT key FROM rollcall.${table} WHERE holder IS NOT NULL`)).toEqual([
    { key: "default/x" },
  ]);
});

test("tables of another layout are refused", async () => {
  await server.ask(postgresLeasesSql({ table: "later" }).replace("layout <> '1'", "layout <> '2'"));
  expect(await refusalOf(postgresLeases(server.url, { table: "later" }))).toContain("needs layout 1");
});

test("lease settings can change once no session is left, and tokens keep rising", async () => {
  const before = await member(postgresLeases(server.url, { ...LONG, namespace: "settings" }), "a");
  const token = await before.take("x");
  await before.ask("close", {});
  const after = await member(
    postgresLeases(server.url, { ttlMs: 2 * LONG_TTL_MS, namespace: "settings" }),
    "b",
  );
  expect(await after.take("x")).toBeGreaterThan(token);
  expect(await before.renew()).toMatchObject({ kind: "misconfigured", session: after.id });
});

test("a free lock costs two statements", async () => {
  const url = await newDatabase();
  const leases = postgresLeases(url, LONG);
  await member(postgresLeases(url, { ...LONG, namespace: "counted" }), "first");
  const [{ token }, admin] = [await start("counted", leases), await connect(url)];
  const isFree = async () =>
    (await admin.query("SELECT FROM rollcall_lease WHERE holder IS NOT NULL")).rowCount === 0;
  await token();
  await eventually(isFree);
  await admin.query(KEEP_STATE);

  const query = vi.spyOn(Client.prototype, "query");
  onTestFinished(() => query.mockRestore());
  await token();
  await eventually(isFree);
  expect(query.mock.contexts.filter((client) => client !== admin)).toHaveLength(2);
});

test("the rows of released names and of ended sessions are swept", async () => {
  const store = postgresLeases(server.url, { ...LONG, table: "swept" });
  const [stays, leaves] = [await member(store, "a"), await member(store, "b")];
  const released = await stays.take("released", { proposal: 5_000 });
  await Promise.all([stays.take("held"), leaves.take("abandoned")]);
  await Promise.all([stays.release("released"), leaves.ask("close", {})]);
  // Make every row due with the next request.
  await server.ask(
    "UPDATE swept SET sweep_ms = (SELECT sweep_ms + 1 FROM swept_state) WHERE namespace IS NOT NULL",
  );
  await server.ask(`UPDATE swept_state
    SET now_ms = now_ms - 1, valid_until_ms = now_ms, written_by = (txid_current() % 4294967296)::text::xid`);
  await stays.renew();
  expect(await server.ask("SELECT key FROM swept WHERE namespace IS NOT NULL")).toEqual([
    { key: "default/held" },
  ]);
  expect(await server.ask("SELECT id FROM swept_session, swept_state")).toEqual([{ id: stays.id }]);
  const [{ due } = {}] = await server.ask(
    "SELECT swept.sweep_ms > state.sweep_ms AS due FROM swept, swept_state AS state WHERE holder IS NOT NULL",
  );
  expect(due).toBe(true);
  expect(await stays.take("released")).toBeGreaterThan(released);
});

test("beside an old snapshot, a lock does not read all its earlier rows", async () => {
  const url = await newDatabase();
  const [dump, holder] = [await connect(url), await member(postgresLeases(url, LONG), "a")];
  await dump.query("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1");
  const rounds = 200;
  for (let claim = 1; claim <= rounds; claim += 1) {
    await holder.take("x", { claim, ticket: 0 });
    await holder.release("x", { claim });
  }
  // A connection reports its statistics when it ends.
  await holder.peer.close();
  const observer = await connect(url);
  const sql =
    "SELECT sum(idx_scan)::int AS scans, sum(idx_tup_read)::int AS rows FROM pg_stat_user_indexes WHERE indexrelname = 'rollcall_lease_pkey'";
  const read = async () => (await observer.query(sql)).rows[0];
  await eventually(async () => (await read()).scans >= rounds);
  expect((await read()).rows).toBeLessThanOrEqual(4 * rounds);
});

test("a program that stops its node and ends its pool exits by itself", async () => {
  const words = [programOf(new URL("leases-program.ts", import.meta.url)), server.url, `${await freePort()}`];
  expect((await promisify(execFile)(process.execPath, words)).stdout).toContain("locked");
});
