import pg from "pg";

// Tools such as `drizzle-kit push` drop the tables in `public` that the program's model lacks. So Rollcall's tables go into a
// schema of their own, unless the program has chosen one.

/** The schema for new tables that would otherwise go into `public`. */
export const OWN_SCHEMA = "rollcall";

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
 * count: this role may not use it, and would create its own elsewhere. The columns are:
 *
 * - `oid` and `schema`
 * - `is_default`: the table is on the `search_path`, or where this role would look for it without a schema of its own
 * - `is_usable`: that, or the table is in `public` or in Rollcall's schema
 *
 * @param name SQL for the table's name, as `text`
 */
export function tablesNamed(name: string): string {
  return `SELECT oid, schema, is_visible OR is_home AS is_default, is_visible OR is_shared AS is_usable
FROM (
  SELECT class.oid, nspname::text AS schema,
    pg_table_is_visible(class.oid) AS is_visible,
    nspname IN ('public', '${OWN_SCHEMA}') AS is_shared,
    nspname IN ('public', '${OWN_SCHEMA}') AND ${CURRENT_SCHEMA} = 'public' AS is_home,
    has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(class.oid, 'SELECT')
      OR pg_has_role(relowner, 'MEMBER') AS is_allowed
  FROM pg_class AS class
  JOIN pg_namespace ON pg_namespace.oid = relnamespace
  WHERE relname = ${name} AND relpersistence <> 't'
) AS found
WHERE is_visible OR is_home OR is_allowed
ORDER BY is_visible DESC, is_shared DESC, schema`;
}

export function literal(text: string): string {
  return pg.Client.prototype.escapeLiteral(text).trim();
}
