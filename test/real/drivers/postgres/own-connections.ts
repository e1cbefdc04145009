import { execFile } from "node:child_process";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { runInNewContext } from "node:vm";
import { Client, escapeIdentifier, Pool, type PoolConfig } from "pg";
import { expect, onTestFinished, test } from "vitest";
import { defineObject, embeddedBus, type ObjectStore, startNode } from "../../../../src/index.ts";
import { postgresObjects } from "../../../../src/postgres.ts";
import { idOf, read, recordOf, take } from "../../../contract/objects-store/fixture.ts";
import { programOf } from "../../../programs/program.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import type { PostgresServer } from "../../../support/servers/postgres-server.ts";

const A = idOf("a");
const Account = defineObject("account", { state: () => 0, calls: { pay: (self) => ++self.state } });

/** Starts a cluster of one node. */
async function host(store: ObjectStore) {
  const node = await startNode({ cluster: "shop", bus: embeddedBus({ port: await freePort() }) });
  onTestFinished(() => node.stop());
  node.host(Account, { store });
  return { node, pay: (key = "ann") => node.object(Account, key).pay() };
}

async function write(store: ObjectStore, text: string): Promise<void> {
  expect(await store.save(A, (await take(store, A)).turn, 1, recordOf(text))).toBe("saved");
}

/** Returns the options that the store's refusal suggests. */
async function suggestionsOf(store: ObjectStore): Promise<{ table: string }[]> {
  const refusal = String(await read(store, A).catch((error) => error));
  expect(refusal).toContain("Name the schema");
  const [, ...options] =
    /pass (.*?)(?: to open that table,)? or (.*?)(?: to create .*|\.)$/.exec(refusal) ?? [];
  return options.map((option) => runInNewContext(`({ ${option} })`));
}

/** These tests run as part of contract.test.ts, and share its server. */
export function describeOwnConnections(
  server: () => PostgresServer,
  newPool: (options?: PoolConfig) => Pool,
  newTable: () => string,
): void {
  /** Two empty schemas. */
  async function tenants(suffix = "") {
    const table = newTable();
    const [one, two] = [escapeIdentifier(`${table}_one${suffix}`), `${table}_two`];
    await server().ask(`CREATE SCHEMA ${one}; CREATE SCHEMA ${two}`);
    const schemas = async () =>
      (await server().ask("SELECT schemaname FROM pg_tables WHERE tablename = $1", [table])).map(
        ({ schemaname }) => schemaname,
      );
    const open = (schema: string) => postgresObjects(newPool(), { table: `${schema}.${table}` });
    return { table, one, two, schemas, open };
  }

  test("a program's rollback does not undo a save", async () => {
    const pool = newPool({ max: 1 });
    const store = postgresObjects(pool, { table: newTable() });
    await pool.query("BEGIN");
    await write(store, "kept");
    await pool.query("ROLLBACK");
    expect(await read(store, A)).toBe("kept");
  });

  test("an object starts and saves while the program holds every connection", async () => {
    const pool = newPool({ max: 1 });
    const client = await pool.connect();
    const { pay } = await host(postgresObjects(pool, { table: newTable() }));
    expect(await pay().finally(() => client.release())).toBe(1);
  });

  test("the PostgreSQL store refuses a pool that begins a transaction on each connection", async () => {
    const pool = newPool().on("connect", (client) => void client.query("BEGIN"));
    await expect(read(postgresObjects(pool, { table: newTable() }), A)).rejects.toThrow(
      "nothing would be committed",
    );
  });

  test("the PostgreSQL store connects with the pool's Client and current settings", async () => {
    const role = newTable();
    await server().ask(`CREATE ROLE ${role} LOGIN SUPERUSER PASSWORD 'first'`);
    const rules = join(server().directory, "data", "pg_hba.conf");
    await writeFile(rules, `host all ${role} 127.0.0.1/32 scram-sha-256\n${await readFile(rules, "utf8")}`);
    await server().ask("SELECT pg_reload_conf()");
    const settings = {
      connectionString: undefined,
      host: "127.0.0.1",
      port: server().port,
      user: role,
      database: "postgres",
    };
    const open = (pool: Pool) => postgresObjects(pool, { table: role });
    const wrong = newPool({ ...settings, password: "wrong", maxUses: 1 });
    await eventually(() =>
      wrong.query("SELECT 1").then(
        () => false,
        () => true,
      ),
    );
    const clients: Client[] = [];
    class OwnClient extends Client {}
    const pool = newPool({ ...settings, password: async () => "first", Client: OwnClient });
    await write(open(pool.on("connect", (client) => clients.push(client))), "kept");
    expect(clients[0]).toBeInstanceOf(OwnClient);
    await expect(read(open(wrong), A)).rejects.toThrow("password authentication failed");
    wrong.options.password = "first";
    expect(await read(open(wrong), A)).toBe("kept");
    await expect(read(open(newPool({ ...settings, ssl: true })), A)).rejects.toThrow("does not support SSL");
  });

  test("the PostgreSQL store takes a subclass of Pool, and ends with it", async () => {
    const table = newTable();
    class ShopPool extends Pool {
      constructor(url: URL) {
        super({ connectionString: url.href, application_name: table, idleTimeoutMillis: 0 });
      }
    }
    const pool = new ShopPool(new URL(server().url));
    const store = postgresObjects(pool, { table });
    await write(store, "kept");
    const open = () => server().ask("SELECT FROM pg_stat_activity WHERE application_name = $1", [table]);
    expect(await open()).not.toEqual([]);
    await pool.end();
    await expect(read(store, A)).rejects.toThrow("after calling end");
    await eventually(async () => (await open()).length === 0);
  });

  test.each(["URL", "pool"])(
    "a program that gives the PostgreSQL store a %s exits by itself",
    async (kind) => {
      const words = [programOf(new URL("program.ts", import.meta.url)), kind, server().url, newTable()];
      const { stdout } = await promisify(execFile)(process.execPath, words, { timeout: 25_000 });
      // A pool closes idle connections after 10 s.
      expect(Number.parseInt(stdout, 10)).toBeLessThan(5_000);
    },
  );

  test.each(["search_path", "ROLE"])("a tenant's SET %s does not lead away from the table", async (what) => {
    const { open, schemas, table, two } = await tenants();
    await write(open("public"), "kept");
    await server().ask(`CREATE ROLE ${two}; ALTER SCHEMA ${two} OWNER TO ${two}`);
    const pool = newPool();
    await pool.query(`SET ${what} TO ${two}`);
    expect(await read(postgresObjects(pool, { table }), A)).toBe("kept");
    expect(await schemas()).toEqual(["public"]);
  });

  test.each([
    ["pool", 10, false],
    ["pool of one", 1, false],
    ["pool of one", 1, true],
    ["acquire listener", 10, false],
    ["acquire listener", 10, true],
  ])(
    "tests that SET a schema each are refused (%s, max: %i, public table: %s)",
    async (kind, max, exists) => {
      const { open, schemas, table, two } = await tenants();
      if (exists) await write(open("public"), "other");
      const pool = newPool({ max });
      const set = `SET search_path TO ${two}`;
      if (kind === "acquire listener") pool.on("acquire", (client) => client.query(set));
      else await pool.query(set);
      const suggestions = await suggestionsOf(postgresObjects(pool, { table }));
      expect(suggestions).toEqual([
        { table: `${two}.${table}` },
        { table: `${exists ? "public" : "rollcall"}.${table}` },
      ]);
      expect(await schemas()).toEqual(exists ? ["public"] : []);
    },
  );

  test("a table that only a SET leads to opens with the option that the error names", async () => {
    const { one, open, schemas, table } = await tenants(` A.b"c'd\\ $1 $&`);
    await write(open(one), "kept");
    const [named] = await suggestionsOf(postgresObjects(server().url, { table }));
    expect(await read(postgresObjects(newPool(), named), A)).toBe("kept");
    expect(await schemas()).toHaveLength(1);
  });

  test("the PostgreSQL store refuses to choose between its table and one that a SET leads to", async () => {
    const { open, table, two } = await tenants();
    await write(open(two), "tenant");
    await write(open("public"), "public");
    const pool = newPool();
    await pool.query(`SET search_path TO ${two}`);
    const stores = (await suggestionsOf(postgresObjects(pool, { table }))).map((each) =>
      postgresObjects(pool, each),
    );
    expect(await Promise.all(stores.map((store) => read(store, A)))).toEqual(["tenant", "public"]);
  });

  test("an unrelated table of the same name in another schema is no obstacle", async () => {
    const { table, two } = await tenants();
    await server().ask(`CREATE TABLE ${two}.${table} (id int)`);
    await write(postgresObjects(newPool(), { table }), "kept");
  });

  test("the PostgreSQL store follows the search_path of the pool's options and connect listeners", async () => {
    const { open, table, two } = await tenants();
    await write(open("public"), "other");
    await write(open(two), "kept");
    const listening = newPool().on("connect", async (client) => {
      for (const text of ["SELECT 1", "SELECT 2", "SELECT 3", `SET search_path TO ${two}`])
        await client.query(text);
    });
    for (const pool of [listening, newPool({ options: `-c search_path=${table}_one,${two}` })])
      expect(await read(postgresObjects(pool, { table }), A)).toBe("kept");
  });

  test.each(["Shop-App", `a.b"c'd\\ $1 $$ $&;--`, '"', "é".repeat(24)])(
    "the PostgreSQL store takes the quoted name %j literally",
    async (name) => {
      const [pool, schema] = [newPool({ max: 1 }), `${name}${"s".repeat(15)}`];
      await pool.query(`CREATE SCHEMA ${escapeIdentifier(schema)}`);
      const table = escapeIdentifier(name);
      const store = postgresObjects(pool, { table: `${escapeIdentifier(schema)}.${table}` });
      // Enough for the statements to be prepared.
      for (let count = 0; count < 12; count += 1) await write(store, "kept");
      const { rows } = await pool.query(
        "SELECT relname FROM pg_class JOIN pg_namespace AS n ON n.oid = relnamespace WHERE nspname = $1 ORDER BY 1",
        [schema],
      );
      const suffixes = ["", "_alarm", "_empty", "_pkey"];
      expect(rows).toEqual(suffixes.map((suffix) => ({ relname: name + suffix })));
      const other = newPool().on("connect", (client) =>
        client.query(`SET search_path TO ${escapeIdentifier(schema)}`),
      );
      expect(await read(postgresObjects(other, { table }), A)).toBe("kept");
    },
  );

  test("the PostgreSQL store works behind a Proxy that wraps each method", async () => {
    const store = postgresObjects(newPool(), { table: newTable() });
    const called: string[] = [];
    const get = (target: ObjectStore, key: string) => {
      const value = Reflect.get(target, key);
      if (typeof value !== "function") return value;
      return (...args: unknown[]) => called.push(`${key}`) && value.apply(target, args);
    };
    expect(await (await host(new Proxy(store, { get }))).pay()).toBe(1);
    expect(called).toContain("save");
  });

  test("a store works behind a Proxy that returns a function for every property", async () => {
    const store = postgresObjects(newPool(), { table: newTable() });
    const get =
      (target: ObjectStore, key: string) =>
      (...args: unknown[]) =>
        Reflect.get(target, key).apply(target, args);
    expect(await (await host(new Proxy(store, { get }))).pay()).toBe(1);
  });
}
