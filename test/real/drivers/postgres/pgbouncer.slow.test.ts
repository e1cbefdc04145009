import { Pool } from "pg";
import { afterAll, beforeAll, expect, test } from "vitest";
import { postgresLeases, postgresObjects } from "../../../../src/postgres.ts";
import { idOf, take } from "../../../contract/objects-store/fixture.ts";
import { describeObjectStore } from "../../../contract/objects-store.contract.ts";
import { eventually } from "../../../support/eventually.ts";
import { PgBouncer } from "../../../support/servers/pgbouncer.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";
import { QuorumNode } from "../../../support/strict/quorum-node.ts";

let postgres: PostgresServer;
let bouncer: PgBouncer;
let tables = 0;

beforeAll(async () => {
  postgres = await PostgresServer.start();
  bouncer = await PgBouncer.start(postgres);
});
afterAll(() => Promise.all([bouncer, postgres].map((server) => server?.[Symbol.asyncDispose]())));

describeObjectStore("postgresObjects behind PgBouncer", async () => {
  tables += 1;
  const table = `objects_${tables}`;
  const pools: Pool[] = [];
  return {
    open() {
      const pool = new Pool({ connectionString: bouncer.url, max: 4 });
      pools.push(pool);
      return postgresObjects(pool, { table });
    },
    async [Symbol.asyncDispose]() {
      await Promise.all(pools.map((pool) => pool.end()));
    },
  };
});

test("a role's search_path chooses the schema behind PgBouncer", async () => {
  await using server = await PostgresServer.start();
  await server.ask("CREATE SCHEMA shop; ALTER ROLE rollcall SET search_path = shop");
  await using pooler = await PgBouncer.start(server);
  await using node = new QuorumNode(postgresLeases(pooler.url), "node", new Map());
  await eventually(() => node.reached === 1);
  await take(postgresObjects(pooler.url), idOf("a"));
  expect(
    await server.ask(
      "SELECT schemaname FROM pg_tables WHERE tablename IN ('rollcall_lease', 'rollcall_object')",
    ),
  ).toEqual([{ schemaname: "shop" }, { schemaname: "shop" }]);
});
