import pg from "pg";
import { embeddedBus, startNode } from "../../../../src/index.ts";
import { postgresLeases } from "../../../../src/postgres.ts";

// Takes a lock, stops its node and ends its pool. The pool would keep an idle connection for ever.
const [url, port, first] = process.argv.slice(2);
const pool = new pg.Pool({ connectionString: url, idleTimeoutMillis: 0 });
const node = await startNode({
  cluster: "exit",
  bus: embeddedBus({ port: Number(port) }),
  leases: postgresLeases(pool),
});
await node.strictNames.withLock("job", () => console.log("locked"));
if (first === "pool") await pool.end();
await node.stop();
if (first !== "pool") await pool.end();
