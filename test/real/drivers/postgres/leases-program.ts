import pg from "pg";
import { embeddedBus, startNode } from "../../../../src/index.ts";
import { postgresLeases } from "../../../../src/postgres.ts";

// Takes a lock and stops its node. The pool would keep an idle connection for ever.
const [url, port] = process.argv.slice(2);
const pool = new pg.Pool({ connectionString: url, idleTimeoutMillis: 0 });
const node = await startNode({
  cluster: "exit",
  bus: embeddedBus({ port: Number(port) }),
  leases: postgresLeases(pool),
});
await node.strictNames.withLock("job", () => console.log("locked"));
await node.stop();
await pool.end();
