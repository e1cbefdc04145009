import { once } from "node:events";
import { Client, Pool, type PoolClient, type PoolConfig } from "pg";
import { afterAll, beforeAll, describe, expect, expectTypeOf, onTestFinished, test, vi } from "vitest";
import { type ClusterNode, LeaseLostError, memoryObjects, startNode } from "../../../../src/index.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { realClock } from "../../../../src/kernel/time/real-clock.ts";
import { type FencingLock, fencedTransaction, fencedTransactionSql } from "../../../../src/postgres.ts";
import { MemoryNetwork } from "../../../../src/testing/memory-bus.ts";
import { memoryLeases } from "../../../../src/testing.ts";
import { eventually } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { PgBouncer } from "../../../support/servers/pgbouncer.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";

const logger = { debug() {}, info() {}, warn() {}, error() {} };
const LOST = { code: "LEASE_LOST" };

let server: PostgresServer;
let bouncer: PgBouncer;

beforeAll(async () => {
  server = await PostgresServer.start();
  bouncer = await PgBouncer.start(server);
  await server.ask("CREATE ROLE shop LOGIN; CREATE ROLE other LOGIN");
});
afterAll(() => Promise.all([bouncer, server].map((each) => each?.[Symbol.asyncDispose]())));

/** Removes Rollcall's table, and empties the program's. */
async function reset(): Promise<void> {
  await server.ask(`DROP SCHEMA IF EXISTS rollcall CASCADE; DROP TABLE IF EXISTS notes;
    CREATE TABLE notes (id int PRIMARY KEY, note text); GRANT ALL ON notes TO PUBLIC`);
}

function newPool(options: PoolConfig = {}): Pool {
  const pool = new Pool({ connectionString: server.url, ...options });
  onTestFinished(() => pool.end());
  return pool;
}

/** Each node has lease servers of its own. So a former holder still believes in its lock, and only the database can stop it. */
async function newNode(cluster = "shop"): Promise<ClusterNode> {
  const bus = new MemoryNetwork({ clock: realClock, random: new SeededRandom("fence") }).bus("node");
  const node = await startNode({ cluster, bus, leases: memoryLeases(), logger });
  onTestFinished(() => node.stop());
  return node;
}

const newLock = async (name = "a") => (await newNode()).strictNames.lock(name);
const urlOf = (user: string) => server.url.replace("rollcall@", `${user}@`);
const notes = async () => (await server.ask("SELECT note FROM notes ORDER BY id")).map((row) => row["note"]);
const write =
  (note: string, id = 1) =>
  async (client: PoolClient) => {
    await client.query("INSERT INTO notes VALUES ($1, $2)", [id, note]);
    return note;
  };

/** Begins a transaction that writes a note, and stays open until `finish` is called. */
async function open(pool: Pool, lock: FencingLock, note: string, id = 1) {
  let resume: (() => void) | undefined;
  let borrowed: PoolClient | undefined;
  const result = fencedTransaction(pool, lock, async (client) => {
    await write(note, id)(client);
    borrowed = client;
    await new Promise<void>((resolve) => (resume = resolve));
    return note;
  });
  await Promise.race([result, eventually(() => resume !== undefined)]);
  const client = borrowed ?? expect.unreachable();
  const finish = () => {
    resume?.();
    return result;
  };
  return { client, finish };
}

describe.for([
  { setup: "by default", options: () => ({}) },
  {
    setup: "with SERIALIZABLE",
    options: () => ({ options: "-c default_transaction_isolation=serializable" }),
  },
  { setup: "behind PgBouncer", options: () => ({ connectionString: bouncer.url }) },
])("$setup", ({ options }) => {
  test("a transaction commits, or rolls back if its callback throws", async () => {
    await reset();
    const [pool, lock] = [newPool({ ...options(), max: 1 }), await newLock("\0'é\\")];
    const result = await fencedTransaction(pool, lock, (client) => {
      expectTypeOf(client).toEqualTypeOf<PoolClient>();
      return write("kept")(client);
    });
    const failing = (client: PoolClient) => write("undone", 2)(client).then(() => Promise.reject("no"));
    await expect(fencedTransaction(pool, lock, failing)).rejects.toBe("no");
    expect([result, await notes(), pool.idleCount]).toEqual(["kept", ["kept"], 1]);
  });

  test("a former holder is refused, even if the later one rolled back", async () => {
    await reset();
    const [pool, former, later] = [newPool(options()), await newLock(), await newLock()];
    await fencedTransaction(pool, former, write("former"));
    await expect(fencedTransaction(pool, later, () => Promise.reject("no"))).rejects.toBe("no");
    const callback = vi.fn();
    await expect(fencedTransaction(pool, former, callback)).rejects.toBeInstanceOf(LeaseLostError);
    expect([former.isHeld(), callback.mock.calls]).toEqual([true, []]);
  });

  test("a later holder ends a frozen holder's transaction, and no other", async () => {
    await reset();
    const [pool, former, later] = [newPool(options()), await newLock(), await newLock()];
    const frozen = await open(pool, former, "former");
    const unrelated = await open(pool, await newLock("b"), "unrelated", 2);
    await fencedTransaction(pool, later, write("later"));
    await expect(frozen.finish()).rejects.toThrow();
    await unrelated.finish();
    expect(await notes()).toEqual(["later", "unrelated"]);
  });

  test("one holder's transactions run side by side, and a former holder disturbs none", async () => {
    await reset();
    const [pool, former, later] = [newPool(options()), await newLock(), await newLock()];
    const first = await open(pool, later, "first");
    await fencedTransaction(pool, { ...later }, write("second", 2));
    await expect(fencedTransaction(pool, former, write("former", 3))).rejects.toMatchObject(LOST);
    await first.finish();
    expect(await notes()).toEqual(["first", "second"]);
  });

  test("many programs that begin at once create one table", async () => {
    await reset();
    const { strictNames } = await newNode();
    const run = (id: number) =>
      strictNames.withLock(`${id}`, (lock) => fencedTransaction(newPool(options()), lock, write("x", id)));
    await Promise.all(Array.from({ length: 12 }, (_, id) => run(id)));
    expect(await server.ask("SELECT count(*)::int FROM rollcall.rollcall_fence")).toEqual([{ count: 12 }]);
  });

  test("racing holders of overlapping names commit in the order of their tokens", async () => {
    await reset();
    const pool = newPool(options());
    const locks = [];
    for (let id = 0; id < 8; id += 1)
      locks.push(await (await newNode()).strictNames.lock(["a", "b", `${id % 3}`]));
    const results = await Promise.allSettled(
      locks.map((lock, id) =>
        fencedTransaction(pool, lock, (client) =>
          client.query("INSERT INTO notes VALUES ($1, clock_timestamp())", [id]),
        ),
      ),
    );
    expect(results.at(-1)?.status).toBe("fulfilled");
    const committed = results.flatMap(({ status }, id) => (status === "fulfilled" ? [{ id }] : []));
    expect(await server.ask("SELECT id FROM notes ORDER BY note::timestamptz")).toEqual(committed);
  });
});

test("permits do not refuse each other, and a writer refuses them all", async () => {
  await reset();
  const [pool, { strictNames }] = [newPool(), await newNode()];
  const readers = [await strictNames.lock("a", { permits: 2 }), await strictNames.lock("a", { permits: 2 })];
  for (const reader of [...readers, ...readers]) await fencedTransaction(pool, reader, () => {});
  const writer = await (await newNode()).strictNames.lock("a", { permits: 2, take: "all" });
  await fencedTransaction(pool, writer, () => {});
  const lost = { ...LOST, lostName: "a" };
  for (const reader of readers) {
    await expect(fencedTransaction(pool, reader, () => {})).rejects.toMatchObject(lost);
    await reader.release();
    await expect(fencedTransaction(pool, reader, () => {})).rejects.toMatchObject(lost);
  }
});

test("a later holder of one name refuses the holder of an array", async () => {
  await reset();
  const [pool, both] = [newPool(), await (await newNode()).strictNames.lock(["a", "b"])];
  await fencedTransaction(pool, await newLock("b"), () => {});
  await expect(fencedTransaction(pool, both, () => {})).rejects.toMatchObject({ ...LOST, lostName: "b" });
});

test("another namespace or scope has its own tokens", async () => {
  await reset();
  const [pool, first] = [newPool(), await newLock()];
  await fencedTransaction(pool, await (await newNode("blog")).strictNames.lock("a"), () => {});
  const scope = await (await newNode()).scope("eu");
  await fencedTransaction(pool, await scope.strictNames.lock("a"), () => {});
  expect(await fencedTransaction(pool, first, write("first"))).toBe("first");
});

test("a lease is fenced like the lock of its name", async () => {
  await reset();
  const [pool, former, node] = [newPool(), await newLock(), await newNode()];
  const lease = await node.strictNames.register("a", node.spawn());
  await fencedTransaction(pool, lease, write("lease"));
  await expect(fencedTransaction(pool, former, () => {})).rejects.toMatchObject(LOST);
});

test("a strict singleton can write until it has stopped", async () => {
  await reset();
  const [pool, node] = [newPool(), await newNode()];
  node.singleton(
    "leader",
    async (role) => {
      await fencedTransaction(pool, role, write("start"));
      return () => fencedTransaction(pool, role, write("stop", 2));
    },
    { strict: true },
  );
  await eventually(async () => (await notes()).length === 1);
  await node.drain();
  expect(await notes()).toEqual(["start", "stop"]);
});

test("a schedule's run can write", async () => {
  await reset();
  const [pool, node] = [newPool(), await newNode()];
  let runs = 0;
  const run = (tick: FencingLock) => fencedTransaction(pool, tick, write("tick", ++runs));
  node.schedule("report", { everyMs: 1_000 }, run, { store: memoryObjects() });
  await eventually(async () => (await notes()).length > 0);
  await node.drain();
});

test("a lock that ends rolls back at once, and begins no further transaction", async () => {
  await reset();
  const [pool, lock] = [newPool({ max: 1 }), await newLock()];
  const hanging = await open(pool, lock, "late");
  await lock.release();
  await pool.query("INSERT INTO notes VALUES (1, 'free')");
  await expect(hanging.finish()).rejects.toMatchObject(LOST);
  await expect(fencedTransaction(pool, lock, write("later", 2))).rejects.toMatchObject(LOST);
  expect(await notes()).toEqual(["free"]);
});

test.for([
  { text: "SELECT 1 / 0", message: /statement of the fenced transaction failed/ },
  { text: "ROLLBACK", message: /ended the transaction/ },
])("a callback that returns after $text is no success", async ({ text, message }) => {
  await reset();
  const pool = newPool({ max: 1 });
  const result = fencedTransaction(pool, await newLock(), async (client) => {
    await write("undone")(client);
    await client.query(text).catch(() => undefined);
  });
  await expect(result).rejects.toThrow(message);
  expect((await pool.query("SELECT FROM notes")).rowCount).toBe(0);
});

test("a callback can neither release its client nor keep it", async () => {
  await reset();
  const [pool, lock] = [newPool(), await newLock()];
  await expect(fencedTransaction(pool, lock, (client) => client.release())).rejects.toThrow(/Do not release/);
  const kept = await fencedTransaction(pool, lock, (client) => client);
  await expect(write("late")(kept)).rejects.toThrow(/has ended/);
  expect(await notes()).toEqual([]);
});

test("a refused COMMIT rejects with the server's error", async () => {
  await reset();
  await server.ask("ALTER TABLE notes ADD UNIQUE (note) DEFERRABLE INITIALLY DEFERRED");
  const twice = (client: PoolClient) => client.query("INSERT INTO notes VALUES (1, 'x'), (2, 'x')");
  await expect(fencedTransaction(newPool(), await newLock(), twice)).rejects.toMatchObject({ code: "23505" });
});

test("a restart rejects an open transaction, and the pool recovers", async () => {
  await reset();
  const [pool, lock] = [newPool(), await newLock()];
  const interrupted = await open(pool, lock, "undone");
  // This leaves an idle connection in a pool for which the program has no listener.
  await fencedTransaction(pool, lock, () => {});
  await server.restartCleanly();
  await expect(interrupted.finish()).rejects.toMatchObject({ code: "57P01" });
  expect(pool.totalCount).toBe(0);
  await fencedTransaction(pool, lock, write("kept"));
  expect(await notes()).toEqual(["kept"]);
});

test("a COMMIT without an answer has an unknown outcome", async () => {
  await reset();
  await using proxy = await TcpProxy.start(server.port);
  const pool = newPool({ connectionString: server.url.replace(`:${server.port}`, `:${proxy.port}`) });
  const result = fencedTransaction(pool, await newLock(), () => {
    proxy.stall();
    setImmediate(() => proxy.cut());
  });
  await expect(result).rejects.toMatchObject({ outcome: "unknown" });
  expect(pool.totalCount).toBe(0);
});

test("a connection that is lost while the callback waits is closed, and commits nothing", async () => {
  await reset();
  await using proxy = await TcpProxy.start(server.port);
  const pool = newPool({ connectionString: server.url.replace(`:${server.port}`, `:${proxy.port}`) });
  const { client, finish } = await open(pool, await newLock(), "undone");
  proxy.cut();
  await once(client.connection.stream, "close").catch(() => undefined);
  await expect(finish()).rejects.not.toHaveProperty("outcome");
  expect([pool.totalCount, await notes()]).toEqual([0, []]);
});

const grant = (users: string) => `GRANT USAGE ON SCHEMA rollcall TO ${users};
  GRANT SELECT, INSERT, UPDATE ON rollcall.rollcall_fence TO ${users}`;

test("a user without CREATE is told of the migration, which is enough", async () => {
  await reset();
  await server.ask("REVOKE CREATE ON SCHEMA public FROM PUBLIC");
  const [pool, former] = [newPool({ connectionString: urlOf("shop") }), await newLock()];
  await expect(fencedTransaction(pool, former, () => {})).rejects.toThrow(/fencedTransactionSql\(\)/);
  await server.ask(`${fencedTransactionSql()}${fencedTransactionSql()}${grant("shop")}`);
  const frozen = await open(pool, former, "former");
  await fencedTransaction(pool, await newLock(), write("later"));
  await expect(frozen.finish()).rejects.toThrow();
  expect(await notes()).toEqual(["later"]);
});

test("a holder that may not end a frozen one names the grant", { tags: "slow" }, async () => {
  await reset();
  await server.ask(`${fencedTransactionSql()}${grant("shop, other")}`);
  const frozen = await open(newPool({ connectionString: urlOf("shop") }), await newLock(), "former");
  const later = fencedTransaction(newPool({ connectionString: urlOf("other") }), await newLock(), () => {});
  await expect(later).rejects.toThrow(/pg_signal_backend/);
  await frozen.finish();
});

test("a dropped table is created again, and `table` names another", async () => {
  await reset();
  const [pool, lock] = [newPool(), await newLock()];
  await fencedTransaction(pool, lock, () => {});
  await reset();
  await fencedTransaction(pool, lock, () => {});
  await fencedTransaction(pool, lock, () => {}, { table: 'rollcall."My?"' });
  const tables = await server.ask("SELECT tablename FROM pg_tables WHERE schemaname = 'rollcall' ORDER BY 1");
  expect(tables).toEqual([{ tablename: "My?" }, { tablename: "rollcall_fence" }]);
});

test("a Client, or a part of a lock, is refused", async () => {
  const lock = await newLock();
  const { signal, token } = lock;
  await expect(fencedTransaction(newPool(), { signal, token }, () => {})).rejects.toThrow(/a whole lock/);
  await expect(fencedTransaction(new Client(), lock, () => {})).rejects.toThrow(/a Pool/);
});
