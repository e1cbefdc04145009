import { fileURLToPath } from "node:url";
import { fileObjects, type ObjectStore } from "rollcall";

/** PostgreSQL if `DATABASE_URL` is set, else files. */
export async function openStore({ DATABASE_URL, DATA }: NodeJS.ProcessEnv): Promise<ObjectStore> {
  if (!DATABASE_URL) return fileObjects(DATA || fileURLToPath(new URL("./data", import.meta.url)));
  // Only needed here: whoever keeps files need not install `pg`.
  const { Pool } = await import("pg");
  const { postgresObjects } = await import("rollcall/postgres");
  // Only for Rollcall: other queries could take the connections that objects need.
  const pool = new Pool({ connectionString: DATABASE_URL });
  // Connections end when the database restarts. The pool opens others.
  pool.on("error", (error) => console.error("PostgreSQL:", error.message));
  return postgresObjects(pool);
}
