import pg from "pg";

// Tools such as `drizzle-kit push` drop the tables in `public` that the program's model lacks. So Rollcall's tables go into a
// schema of their own, unless the program has chosen one.

/** The schema for new tables that would otherwise go into `public`. */
export const OWN_SCHEMA = "rollcall";

/**
 * Marks a table that is in Rollcall's schema although `table` names none. It is the comment on the first column, because
 * 0.10.0 reads the table's comment.
 */
export const PLACED_BY_DEFAULT = "Rollcall chose the schema of this table";

export interface Table {
  /** If undefined, `tablesNamed` and `SCHEMA_FOR_NEW_TABLE` decide. */
  readonly schema: string | undefined;
  readonly name: string;
}

/** SQL for the names on the `search_path`. Unlike `current_schemas()`, it includes schemas for which the role lacks a grant. */
export const NAMES_ON_PATH = `regexp_split_to_array(
  replace(translate(current_setting('search_path'), '"', ''), '$user', current_user), ' *, *'
)`;

/** Where a statement without a schema creates a table. */
const CURRENT_SCHEMA = "coalesce(current_schema()::text, 'public')";

/** SQL for the schema in which this role creates a table whose name has none. */
export const SCHEMA_FOR_NEW_TABLE = `CASE
  WHEN ${CURRENT_SCHEMA} <> 'public' THEN ${CURRENT_SCHEMA}
  WHEN coalesce(
    has_schema_privilege(to_regnamespace('${OWN_SCHEMA}'), 'CREATE'),
    has_database_privilege(current_database(), 'CREATE')
  ) THEN '${OWN_SCHEMA}'
  ELSE 'public'
END`;

/**
 * Returns a query for the tables that a name without a schema may mean, the best one first. Another program's table does not
 * count: this role has no grant for it or its schema, and would create its own elsewhere. One grant is enough, so that a role that
 * lacks the other gets an error instead of an empty table. The columns are:
 *
 * - `oid` and `schema`
 * - `is_default`: the table is on the `search_path`, where `public` also stands for Rollcall's schema, or where this role would look
 *   for it without a schema of its own
 * - `is_usable`: that, or the table is in `public` or in Rollcall's schema
 * - `is_granted`: the role has a grant for it or its schema
 *
 * @param name SQL for the table's name, as `text`
 */
export function tablesNamed(name: string): string {
  return `SELECT oid, schema, is_granted,
  is_visible OR is_on_path OR is_home OR follows_public AS is_default,
  is_visible OR is_on_path OR is_shared AS is_usable
FROM (
  SELECT class.oid, nspname::text AS schema,
    pg_table_is_visible(class.oid) AS is_visible,
    nspname = ANY (path) AS is_on_path,
    nspname IN ('public', '${OWN_SCHEMA}') AS is_shared,
    nspname IN ('public', '${OWN_SCHEMA}') AND ${CURRENT_SCHEMA} = 'public' AS is_home,
    nspname = '${OWN_SCHEMA}' AND 'public' = ANY (path) AS follows_public,
    nspname <> 'public' AND has_schema_privilege(relnamespace, 'USAGE')
      OR has_table_privilege(class.oid, 'SELECT, INSERT, UPDATE, DELETE')
      OR pg_has_role(relowner, 'MEMBER') AS is_granted
  FROM pg_class AS class
  JOIN pg_namespace ON pg_namespace.oid = relnamespace
  CROSS JOIN ${NAMES_ON_PATH} AS path
  WHERE relname = ${name} AND relpersistence <> 't'
) AS found
WHERE is_visible OR is_on_path OR is_home OR is_granted
ORDER BY is_visible DESC, is_on_path DESC, is_shared DESC, schema`;
}

/** Returns a query for the tables that `table` may mean, with the columns of `tablesNamed`. */
export function candidatesOf({ name, schema }: Table): string {
  if (schema === undefined) return tablesNamed(literal(name));
  return `SELECT class.oid, nspname::text AS schema, true AS is_usable
FROM pg_class AS class JOIN pg_namespace ON pg_namespace.oid = relnamespace
WHERE nspname = ${literal(schema)} AND relname = ${literal(name)}`;
}

export function quoted({ name, schema }: Table): string {
  return schema === undefined ? identifier(name) : `${identifier(schema)}.${identifier(name)}`;
}

const identifier = (name: string): string => `"${name.replaceAll('"', '""')}"`;

/** Has no question mark, which Knex takes for a parameter even in quotes. */
export function literal(text: string): string {
  const plain = pg.Client.prototype.escapeLiteral(text).trim();
  return text.includes("?") ? plain.replace(/^E?/, "E").replaceAll("?", "\\077") : plain;
}
