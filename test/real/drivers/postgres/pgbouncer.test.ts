import { Pool } from "pg";
import { afterAll, beforeAll } from "vitest";
import { postgresObjects } from "../../../../src/postgres.ts";
import { describeObjectStore } from "../../../contract/objects-store.contract.ts";
import { PgBouncer } from "../../../support/servers/pgbouncer.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";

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
