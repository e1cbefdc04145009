import pg from "pg";
import { postgresObjects } from "../../../../src/postgres.ts";

// Uses the store once, and prints how many milliseconds it then takes to exit.
const [kind, url = "", table] = process.argv.slice(2);
const pool = kind === "pool" ? new pg.Pool({ connectionString: url, idleTimeoutMillis: 0 }) : undefined;
await postgresObjects(pool ?? url, { table }).claim({ type: "list", key: "a", shard: 7 }, undefined);
await pool?.end();
const endMs = performance.now();
process.on("exit", () => console.log(performance.now() - endMs));
