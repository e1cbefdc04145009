import { Client, escapeIdentifier, Pool } from "pg";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { defineObject, embeddedBus, startNode } from "../../../../src/index.ts";
import { postgresObjects, postgresObjectsSql } from "../../../../src/postgres.ts";
import { idOf, read, recordOf, take } from "../../../contract/objects-store/fixture.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { describeUnless } from "../../../support/optional.ts";
import { buildRelease, RELEASE, whyNoRelease } from "../../../support/package/released-build.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";

const [A, B] = [idOf("a"), idOf("b")];
const current = { defineObject, embeddedBus, postgresObjects, postgresObjectsSql, startNode };
let server: PostgresServer;
let databases = 0;

beforeAll(async () => {
  server = await PostgresServer.start("synchronous_commit = off");
  // The server's own user would have the schema `rollcall` on its search_path.
  await server.ask("CREATE ROLE admin LOGIN SUPERUSER; CREATE ROLE shop LOGIN; CREATE ROLE blog LOGIN");
});
afterAll(() => server[Symbol.asyncDispose]());

/** Creates a database, and runs `setup` in it. */
async function newDatabase(setup = "", template = "template1") {
  databases += 1;
  const name = `database_${databases}`;
  await server.ask(`CREATE DATABASE ${name} TEMPLATE ${template}`);
  const urlOf = (role = "admin") => `postgres://${role}@127.0.0.1:${server.port}/${name}`;
  const ask = (text: string) => server.ask(text, [], urlOf());
  const poolOf = (role?: string, options = "") => {
    const pool = new Pool({ connectionString: urlOf(role), options }).on("error", () => undefined);
    onTestFinished(() => pool.end());
    return pool;
  };
  const connect = async () => {
    const client = new Client(urlOf());
    await client.connect();
    onTestFinished(() => client.end());
    return client;
  };
  await ask(setup);
  return {
    ask,
    connect,
    poolOf,
    open: (role?: string, options?: string) => postgresObjects(poolOf(role, options)),
    async schemas() {
      const rows = await ask(
        "SELECT schemaname FROM pg_tables WHERE tablename = 'rollcall_object' ORDER BY 1",
      );
      return rows.map(({ schemaname }) => schemaname);
    },
    async copy() {
      const sessions = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = $1";
      await server.ask(sessions, [name]);
      return newDatabase("", name);
    },
  };
}
type Database = Awaited<ReturnType<typeof newDatabase>>;

async function write(store: ReturnType<typeof postgresObjects>, text: string): Promise<void> {
  expect(await store.save(A, (await take(store, A)).turn, 1, recordOf(text))).toBe("saved");
}

/** Starts a cluster of one node, and returns what its counter has saved after one more call. */
async function count(cluster: string, database: Database, library = current): Promise<number> {
  const logger = { debug() {}, info() {}, warn() {}, error() {} };
  const bus = library.embeddedBus({ port: await freePort() });
  await using node = await library.startNode({ cluster, bus, logger, failureDetection: { discoveryMs: 20 } });
  const Counter = library.defineObject("counter", { state: () => 0, calls: { add: (self) => ++self.state } });
  node.host(Counter, { store: library.postgresObjects(database.poolOf()) });
  // Unlike a call, this fails as soon as the store refuses.
  await node.states(Counter).get("a");
  return await node.object(Counter, "a", { timeoutMs: 30_000 }).add();
}

/** Returns the statements at the end of the error. */
async function remedyOf(refused: Promise<unknown>): Promise<string> {
  const refusal = String(await refused.catch((error) => error));
  expect(refusal).toMatch(/: (GRANT|UPDATE) .*;/);
  return /: ((?:GRANT|UPDATE) .*;)/.exec(refusal)?.[1] ?? "";
}

describe("the schema of the PostgreSQL store's table", () => {
  test.each([
    ["rollcall", "admin", ""],
    ["rollcall", "shop", "CREATE SCHEMA rollcall AUTHORIZATION shop"],
    ["public", "shop", "GRANT CREATE ON SCHEMA public TO shop"],
    ["public", "shop", "GRANT CREATE ON SCHEMA public TO shop; CREATE SCHEMA rollcall"],
    ["shop", "shop", "CREATE SCHEMA AUTHORIZATION shop"],
  ])("is %s for racing nodes of the role %s after %j", async (schema, role, setup) => {
    const { open, schemas } = await newDatabase(setup);
    const stores = Array.from({ length: 6 }, () =>
      open(role, "-c default_transaction_isolation=serializable"),
    );
    await Promise.all(stores.map((store) => take(store, A)));
    expect(await schemas()).toEqual([schema]);
  });

  test("is one, although the paths of racing nodes differ", async () => {
    const { ask, connect, open, schemas } = await newDatabase("CREATE SCHEMA shop");
    const first = await connect();
    await first.query(`BEGIN; ${postgresObjectsSql()}`);
    const second = read(open("admin", "-c search_path=shop"), A).catch(String);
    await eventually(async () => (await ask("SELECT FROM pg_locks WHERE NOT granted")).length > 0);
    await first.query("COMMIT");
    expect(await second).toContain("pass table: 'rollcall.rollcall_object' to open that table");
    expect(await schemas()).toEqual(["rollcall"]);
  });

  test("stays public for an existing table, also while that is renamed", async () => {
    const { ask, open, poolOf, schemas } = await newDatabase();
    await write(postgresObjects(poolOf(), { table: "public.rollcall_object" }), "kept");
    await ask(postgresObjectsSql());
    expect(await read(open(), A)).toBe("kept");
    expect(await read(postgresObjects(poolOf(), { table: "rollcall_object" }), A)).toBe("kept");
    expect(await schemas()).toEqual(["public"]);
    await ask("ALTER TABLE rollcall_object RENAME TO moving");
    await expect(read(open(), A)).rejects.toThrow("was renamed to moving");
  });

  test("stays public beside a table that another cluster has named rollcall.rollcall_object", async () => {
    const { open, poolOf } = await newDatabase();
    for (const schema of ["public", "rollcall"])
      await write(postgresObjects(poolOf(), { table: `${schema}.rollcall_object` }), schema);
    expect(await read(open(), A)).toBe("public");
  });

  test("must be named if the search_path leads nowhere", async () => {
    const { open } = await newDatabase();
    await expect(read(open("admin", "-c search_path=typo"), A)).rejects.toThrow(
      "has no schema for the table",
    );
  });

  test("does not depend on the rights of a role that the program has SET", async () => {
    const { poolOf, schemas } = await newDatabase();
    const pool = poolOf();
    await pool.query("SET ROLE shop");
    await write(postgresObjects(pool), "kept");
    expect(await schemas()).toEqual(["rollcall"]);
  });

  test.each(["shop", "admin"])("is a second program's own, beside the table of %s", async (first) => {
    const { open } = await newDatabase("CREATE SCHEMA AUTHORIZATION shop; CREATE SCHEMA AUTHORIZATION blog");
    for (const role of [first, "blog"]) await write(open(role), role);
    expect([await read(open(first), A), await read(open("blog"), A)]).toEqual([first, "blog"]);
  });

  const OWN = "CREATE SCHEMA AUTHORIZATION shop";
  test.each([
    ["rollcall", "SELECT", ""],
    ["rollcall", `${OWN}; GRANT USAGE ON SCHEMA rollcall TO shop`, ""],
    ["rollcall", `${OWN}; GRANT ALL ON rollcall.rollcall_object TO shop`, ""],
    ["rollcall", "REVOKE ALL ON SCHEMA public FROM PUBLIC", ""],
    ["public", OWN, ""],
    ["data", "SELECT", "-c search_path=data,public"],
  ])("stays %s for a role that lacks a grant after %j", async (schema, setup, options) => {
    const { ask, open, poolOf, schemas } = await newDatabase(
      "CREATE SCHEMA data; GRANT CREATE ON SCHEMA public TO shop",
    );
    await write(postgresObjects(poolOf(), { table: `${schema}.rollcall_object` }), "kept");
    await ask(setup);
    const store = open("shop", options);
    await ask(await remedyOf(read(store, A)));
    expect(await read(store, A)).toBe("kept");
    expect(await schemas()).toEqual([schema]);
  });
});

test.each(["objects", "a?b\\?'$$ $install$"])(
  "postgresObjectsSql() for %j runs twice, and keeps the search_path",
  async (name) => {
    const { ask, connect, poolOf } = await newDatabase();
    const table = escapeIdentifier(name);
    const text = postgresObjectsSql({ table });
    expect(text).not.toContain("?");
    const client = await connect();
    await client.query("BEGIN");
    // Only a single statement can be prepared.
    for (const name of ["first", "second"]) await client.query({ name, text });
    expect((await client.query("SHOW search_path")).rows).toEqual([{ search_path: '"$user", public' }]);
    await client.query("COMMIT");
    await write(postgresObjects(poolOf(), { table }), "kept");
    expect(await ask(`SELECT key FROM rollcall.${table}`)).toEqual([{ key: '"a"' }]);
  },
);

test.each([
  ["off", "on"],
  ["remote_apply", "remote_apply"],
])("with synchronous_commit = %s, each write of the store commits with %s", async (given, used) => {
  const { ask, connect, open } = await newDatabase(`
    CREATE TABLE commits (operation text, setting text);
    CREATE FUNCTION note_write() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      INSERT INTO public.commits VALUES (tg_op, current_setting('synchronous_commit'));
      RETURN NULL;
    END $$;
    CREATE FUNCTION note_creation() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
      INSERT INTO public.commits VALUES (tg_tag, current_setting('synchronous_commit'));
    END $$;
    CREATE EVENT TRIGGER creations ON ddl_command_end WHEN TAG IN ('CREATE TABLE') EXECUTE FUNCTION note_creation()`);
  const store = open("admin", `-c synchronous_commit=${given}`);
  // Unlike a claim, this starts no cleanup yet.
  await store.read?.(A);
  await ask(`
    INSERT INTO rollcall.rollcall_object (type, key, shard, token, turn, emptied_at) VALUES ('old', '1', 0, 0, 1, '2000-01-01');
    CREATE CONSTRAINT TRIGGER writes AFTER INSERT OR UPDATE OR DELETE ON rollcall.rollcall_object
      INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION note_write()`);
  const [a, b] = [(await take(store, A)).turn, (await take(store, B)).turn];
  await store.save(A, a, 1, recordOf("alone"));
  await Promise.all([store.save(A, a, 2, recordOf("batched")), store.save(B, b, 2, undefined)]);
  const other = await connect();
  await other.query(`BEGIN; SELECT FROM rollcall.rollcall_object WHERE key = '"a"' FOR UPDATE`);
  const locked = store.save(A, a, 3, recordOf("locked"));
  await store.save(B, b, 3, recordOf("beside a locked row"));
  await other.query("COMMIT");
  await locked;
  const commits = () => ask("SELECT DISTINCT * FROM commits ORDER BY 1");
  await eventually(async () => (await commits()).some(({ operation }) => operation === "DELETE"));
  const operations = ["CREATE TABLE", "DELETE", "INSERT", "UPDATE"];
  expect(await commits()).toEqual(operations.map((operation) => ({ operation, setting: used })));
});

describe("a copy of a PostgreSQL database", () => {
  test("belongs to one of the clusters that use it first, if it has another name", async () => {
    const original = await newDatabase();
    await count("production", original);
    const copy = await original.copy();
    const results = await Promise.all(["a", "b", "c"].map((cluster) => count(cluster, copy).catch(String)));
    const refusal = expect.stringContaining("belongs to the cluster");
    expect(results.sort()).toEqual([2, refusal, refusal]);
    await expect(count("production", copy)).rejects.toThrow("belongs to the cluster");
    expect(await count("production", original)).toBe(2);
  });

  test("is taken over by the statement in the error, if it has the same name", async () => {
    const database = await newDatabase();
    await count("production", database);
    await database.ask(await remedyOf(count("staging", database)));
    await expect(count("production", database)).rejects.toThrow('belongs to the cluster "staging"');
    expect(await count("staging", database)).toBe(2);
  });
});

describeUnless(whyNoRelease(RELEASE), "the PostgreSQL store beside the last release", () => {
  let released: typeof current;
  beforeAll(async () => {
    const folder = await buildRelease(RELEASE, "postgres");
    released = { ...(await import(`${folder}/index.js`)), ...(await import(`${folder}/postgres.js`)) };
  });

  test("keeps its owner, and frees copies once that owner has upgraded", async () => {
    const database = await newDatabase();
    await count("production", database, released);
    await expect(count("staging", database)).rejects.toThrow('belongs to the cluster "production"');
    const early = await database.copy();
    await early.ask(await remedyOf(count("staging", early)));
    expect(await count("staging", early)).toBe(2);
    expect([await count("production", database), await count("production", database, released)]).toEqual([
      2, 3,
    ]);
    const late = await database.copy();
    expect([await count("staging", late), await count("staging", late, released)]).toEqual([4, 5]);
    expect(await database.schemas()).toEqual(["public"]);
  });

  test("lets neither use a second table unnoticed", async () => {
    const { ask, open, poolOf, schemas } = await newDatabase();
    await write(open(), "kept");
    await expect(read(released.postgresObjects(poolOf()), A)).rejects.toThrow("Name the schema");
    expect(await schemas()).toEqual(["rollcall"]);
    expect(await read(released.postgresObjects(poolOf(), { table: "rollcall.rollcall_object" }), A)).toBe(
      "kept",
    );
    await ask(released.postgresObjectsSql());
    await expect(read(open(), A)).rejects.toThrow("is in both the schemas rollcall and public");
    await ask("DROP TABLE public.rollcall_object");
    expect(await read(open(), A)).toBe("kept");
  });

  test("uses the table that it creates while this node waits to create one", async () => {
    const { ask, connect, open, schemas } = await newDatabase();
    const first = await connect();
    await first.query(`BEGIN; ${released.postgresObjectsSql()}`);
    const claim = take(open("admin", "-c default_transaction_isolation=serializable"), A);
    await eventually(async () => (await ask("SELECT FROM pg_locks WHERE NOT granted")).length > 0);
    await first.query("COMMIT");
    await claim;
    expect(await schemas()).toEqual(["public"]);
  });
});
