import { fileURLToPath } from "node:url";
import { fileObjects, type ObjectStore } from "rollcall";

/** PostgreSQL if `DATABASE_URL` is set, else files. */
export async function openStore({ DATABASE_URL, DATA }: NodeJS.ProcessEnv): Promise<ObjectStore> {
  if (!DATABASE_URL) return fileObjects(DATA || fileURLToPath(new URL("./data", import.meta.url)));
  // Only needed here: whoever keeps files need not install `pg`.
  const { postgresObjects } = await import("rollcall/postgres");
  return postgresObjects(DATABASE_URL);
}
