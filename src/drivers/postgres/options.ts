import { z } from "zod";
import { checkBusOptions } from "../../clients/options.ts";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import type { PostgresPool } from "./connections.ts";

/** The options of `postgresObjects`. */
export interface PostgresObjectsOptions {
  /**
   * The table for the objects: a name such as `rollcall_object` (the default), or `shop.object` in an existing schema. Each part
   * is 1 to 48 lower case letters, digits and underscores. Clusters that share a database each need their own table.
   */
  readonly table?: string | undefined;
}

const FUNCTION_NAME = "postgresObjects";
const DEFAULT_TABLE = "rollcall_object";
/** Table names are limited to 48 characters, because index names add a suffix and must fit in 63 bytes. */
const TABLE = /^(?:[a-z_][a-z0-9_]{0,47}\.)?[a-z_][a-z0-9_]{0,47}$/;

const EXPECTED = {
  table: 'a name such as "rollcall_object" or "shop.object", in lower case letters, digits and underscores',
};

const schema: z.ZodType<PostgresObjectsOptions> = z.strictObject({
  table: z.string().regex(TABLE).optional(),
});

/** @throws InvalidArgumentError */
export function checkPostgresObjects(
  pool: unknown,
  input: unknown,
): { readonly pool: PostgresPool; readonly table: string } {
  const { table = DEFAULT_TABLE } = checkBusOptions(FUNCTION_NAME, schema, input, EXPECTED);
  if (!isPool(pool))
    // Hide the value, which may be a URL or options with a password.
    throw new InvalidArgumentError(`${FUNCTION_NAME}.pool`, "(hidden)", 'a Pool of package "pg"');
  return { pool, table };
}

function isPool(value: unknown): value is PostgresPool {
  return typeof value === "object" && value !== null && "query" in value && typeof value.query === "function";
}
