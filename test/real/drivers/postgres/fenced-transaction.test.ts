import { once } from "node:events";
import { Client, type PoolClient } from "pg";
import { describe, expect, test } from "vitest";
import { memoryObjects } from "../../../../src/index.ts";
import { type FencingLock, fencedTransaction, fencedTransactionSql } from "../../../../src/postgres.ts";
import { eventually } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import {
  grant,
  LOST,
  newLock,
  newNode,
  newPool,
  notes,
  open,
  reset,
  server,
  testFencing,
  urlOf,
  usePostgres,
  write,
} from "./fenced-transaction-fixture.ts";

usePostgres();

describe("by default", () => testFencing(() => ({})));
describe("with SERIALIZABLE", () =>
  testFencing(() => ({ options: "-c default_transaction_isolation=serializable" })));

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
