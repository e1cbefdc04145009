import { escapeIdentifier, type Pool, type PoolConfig } from "pg";
import { expect, onTestFinished, test, vi } from "vitest";
import { defineObject, embeddedBus, type ObjectStore, startNode } from "../../../../src/index.ts";
import { postgresObjects } from "../../../../src/postgres.ts";
import { idOf, read, recordOf, take } from "../../../contract/objects-store/fixture.ts";
import { freePort } from "../../../support/network/free-port.ts";

const A = idOf("a");

async function write(store: ObjectStore, text: string): Promise<void> {
  expect(await store.save(A, (await take(store, A)).turn, 1, recordOf(text))).toBe("saved");
}

/** These tests run as part of contract.test.ts, and share its server. */
export function describeSharedPool(newPool: (options?: PoolConfig) => Pool, newTable: () => string): void {
  /** Two empty schemas, and a connection that uses the first. */
  async function tenants(suffix = "") {
    const [pool, table] = [newPool({ max: 1 }), newTable()];
    const [one, two] = [escapeIdentifier(`${table}_one${suffix}`), `${table}_two`];
    await pool.query(`CREATE SCHEMA ${one}; CREATE SCHEMA ${two}; SET search_path TO ${one}`);
    const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => undefined);
    onTestFinished(() => warn.mockRestore());
    const schemas = async () =>
      (await pool.query("SELECT schemaname FROM pg_tables WHERE tablename = $1", [table])).rows.map(
        (row) => row.schemaname,
      );
    const warnings = () => warn.mock.calls.map(([text]) => text).join("\n");
    return { pool, table, one, two, schemas, warnings, store: postgresObjects(pool, { table }) };
  }

  test.each(["", ` A.b"c'd\\ $1 $& é;--`])(
    "the PostgreSQL store keeps its schema when search_path changes (%j)",
    async (suffix) => {
      const { pool, schemas, store, two, warnings } = await tenants(suffix);
      await write(store, "kept");
      await pool.query(`SET search_path TO ${two}`);
      expect(await read(store, A)).toBe("kept");
      expect(await schemas()).toHaveLength(1);
      expect(warnings()).toBe("");
    },
  );

  test("the PostgreSQL store creates one table if search_path changes after each statement", async () => {
    const { one, pool, schemas, table, two } = await tenants();
    let count = 0;
    const query = async (statement: { text: string }) => {
      count += 1;
      await pool.query(`SET search_path TO ${count % 2 ? one : two}`);
      return pool.query(statement);
    };
    await write(postgresObjects({ query }, { table }), "kept");
    expect(await schemas()).toHaveLength(1);
  });

  test.each([0, 1])(
    "the PostgreSQL store ignores a search_path left on its pool (%i earlier tables)",
    async (earlier) => {
      const { schemas, table, two } = await tenants();
      if (earlier) await write(postgresObjects(newPool(), { table }), "kept");
      const pool = newPool({ max: 2 });
      await Promise.all([1, 2].map(() => pool.query(`SET search_path TO ${two}`)));
      expect(await read(postgresObjects(pool, { table }), A)).toBe(earlier ? "kept" : undefined);
      expect(await schemas()).toEqual(["public"]);
      expect((await pool.query("SHOW search_path")).rows).toEqual([{ search_path: two }]);
    },
  );

  test("the PostgreSQL store follows a search_path that the pool sets on each connection", async () => {
    const { schemas, table, two } = await tenants();
    await write(postgresObjects(newPool(), { table }), "other");
    const pool = newPool().on("connect", async (client) => {
      for (const text of ["SELECT 1", "SELECT 2", "SELECT 3", `SET search_path TO ${two}`])
        await client.query(text);
    });
    expect(await read(postgresObjects(pool, { table }), A)).toBeUndefined();
    expect(await schemas()).toContain(two);
  });

  test("the PostgreSQL store finds its schema although the server allows no new connection", async () => {
    const { pool: admin, schemas, table, two } = await tenants();
    await admin.query(
      `CREATE ROLE ${table} LOGIN CONNECTION LIMIT 2; GRANT ALL ON SCHEMA ${two} TO ${table}`,
    );
    const connectionString = admin.options.connectionString?.replace(/\/\/[^@]*@/, `//${table}@`);
    const pool = newPool({ connectionString, max: 2 });
    await Promise.all([1, 2].map(() => pool.query(`SET search_path TO ${two}`)));
    await write(postgresObjects(pool, { table }), "kept");
    expect(await schemas()).toEqual([two]);
  });

  test("the PostgreSQL store finds a table later in search_path", async () => {
    const { one, pool, store, table, two } = await tenants();
    await write(store, "kept");
    await pool.query(`SET search_path TO ${two}, ${one}`);
    expect(await read(postgresObjects(pool, { table }), A)).toBe("kept");
  });

  test("each tenant's pool has its own table, with a warning unless the schema is named", async () => {
    const { pool, store, table, two, warnings } = await tenants();
    await write(store, "one");
    await write(postgresObjects(pool, { table: `${two}.${table}` }), "two");
    expect(warnings()).toBe("");
    const other = postgresObjects(newPool({ max: 1, options: `-c search_path=${two}` }), { table });
    expect([await read(store, A), await read(other, A)]).toEqual(["one", "two"]);
    expect(warnings()).toContain(`other schemas, such as ${table}_one.`);
  });

  test.each([
    ["dropped table", "DROP TABLE @_one.@", "one", undefined],
    ["dropped schema", "DROP SCHEMA @_one CASCADE", "two", undefined],
    ["renamed schema", "DROP SCHEMA @_two; ALTER SCHEMA @_one RENAME TO @_two", "two", "kept"],
    ["moved table", "ALTER TABLE @_one.@ SET SCHEMA @_two", "two", "kept"],
  ])("the PostgreSQL store warns of a %s, and continues", async (_, change, schema, state) => {
    const { schemas, table, warnings } = await tenants();
    const pool = newPool({ max: 1, options: `-c search_path=${table}_two` });
    await pool.query(`SET search_path TO ${table}_one`);
    const store = postgresObjects(pool, { table });
    // Enough for the statements to be prepared.
    for (let count = 0; count < 12; count += 1) await write(store, "kept");
    await pool.query(`RESET search_path; ${change.replaceAll("@", table)}`);
    expect(await read(store, A)).toBe(state);
    expect(await schemas()).toEqual([`${table}_${schema}`]);
    expect(warnings()).toContain("has disappeared");
  });

  test.each(["first use", "load", "load that the pool times out", "save"])(
    "a call's error names the exhausted pool that holds up a %s",
    async (step) => {
      const Stock = defineObject("stock", { state: () => 100, calls: { take: (self) => --self.state } });
      const pool = newPool({ max: 1, connectionTimeoutMillis: step.endsWith("out") ? 400 : 0 });
      await using node = await startNode({ cluster: "shop", bus: embeddedBus({ port: await freePort() }) });
      let client = step === "first use" ? await pool.connect() : undefined;
      node.host(Stock, { store: postgresObjects(pool, { table: newTable() }) });
      if (client === undefined) await node.object(Stock, step === "save" ? "a" : "b").take();
      client ??= await pool.connect();
      const call = node.object(Stock, "a", { timeoutMs: 1_000 }).take();
      await expect(call.finally(() => client.release())).rejects.toThrow(
        "pool has no free connection (max: 1)",
      );
      expect(await node.object(Stock, "c").take()).toBe(99);
    },
  );
}
