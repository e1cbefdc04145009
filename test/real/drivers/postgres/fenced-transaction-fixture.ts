import { Pool, type PoolClient, type PoolConfig } from "pg";
import { afterAll, beforeAll, expect, expectTypeOf, onTestFinished, test, vi } from "vitest";
import { type ClusterNode, LeaseLostError, startNode } from "../../../../src/index.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { realClock } from "../../../../src/kernel/time/real-clock.ts";
import { type FencingLock, fencedTransaction } from "../../../../src/postgres.ts";
import { MemoryNetwork } from "../../../../src/testing/memory-bus.ts";
import { memoryLeases } from "../../../../src/testing.ts";
import { eventually } from "../../../support/eventually.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";

const logger = { debug() {}, info() {}, warn() {}, error() {} };
export const LOST = { code: "LEASE_LOST" };

export let server: PostgresServer;

/** Gives the tests of a file their `server`. */
export function usePostgres(): void {
  beforeAll(async () => {
    server = await PostgresServer.start();
    await server.ask("CREATE ROLE shop LOGIN; CREATE ROLE other LOGIN");
  });
  afterAll(() => server?.[Symbol.asyncDispose]());
}

/** Removes Rollcall's table, and empties the program's. */
export async function reset(): Promise<void> {
  await server.ask(`DROP SCHEMA IF EXISTS rollcall CASCADE; DROP TABLE IF EXISTS notes;
    CREATE TABLE notes (id int PRIMARY KEY, note text); GRANT ALL ON notes TO PUBLIC`);
}

export function newPool(options: PoolConfig = {}): Pool {
  const pool = new Pool({ connectionString: server.url, ...options });
  onTestFinished(() => pool.end());
  return pool;
}

/** Each node has lease servers of its own. So a former holder still believes in its lock, and only the database can stop it. */
export async function newNode(cluster = "shop"): Promise<ClusterNode> {
  const bus = new MemoryNetwork({ clock: realClock, random: new SeededRandom("fence") }).bus("node");
  const node = await startNode({ cluster, bus, leases: memoryLeases(), logger });
  onTestFinished(() => node.stop());
  return node;
}

export const newLock = async (name = "a") => (await newNode()).strictNames.lock(name);
export const urlOf = (user: string) => server.url.replace("rollcall@", `${user}@`);
export const notes = async () =>
  (await server.ask("SELECT note FROM notes ORDER BY id")).map((row) => row["note"]);
export const write =
  (note: string, id = 1) =>
  async (client: PoolClient) => {
    await client.query("INSERT INTO notes VALUES ($1, $2)", [id, note]);
    return note;
  };

/** Begins a transaction that writes a note, and stays open until `finish` is called. */
export async function open(pool: Pool, lock: FencingLock, note: string, id = 1) {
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

/** Defines the tests that must pass with each way of connecting. */
export function testFencing(options: () => PoolConfig): void {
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
}

export const grant = (users: string) => `GRANT USAGE ON SCHEMA rollcall TO ${users};
  GRANT SELECT, INSERT, UPDATE ON rollcall.rollcall_fence TO ${users}`;
