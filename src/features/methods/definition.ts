import { InvalidArgumentError } from "../../kernel/errors/errors.ts";

/**
 * Checks the parts of a definition against their `typeof`.
 *
 * @param owner such as "an object"
 * @throws InvalidArgumentError
 */
export function checkFields(
  definition: object,
  types: Readonly<Record<string, string>>,
  owner: string,
  required: readonly string[] = [],
): void {
  for (const key of new Set([...required, ...Object.keys(definition)])) {
    const expected = Object.hasOwn(types, key) ? types[key] : undefined;
    const value: unknown = Reflect.get(definition, key);
    const path = `definition.${key}`;
    if (expected === undefined) {
      const known = Object.keys(types).join(", ");
      const message = `Unknown part ${JSON.stringify(key)} of ${owner}'s definition. Known parts: ${known}.`;
      throw new InvalidArgumentError(path, value, `one of ${known}`, message);
    }
    if (value === undefined && !required.includes(key)) continue;
    if (expected !== "any" && (typeof value !== expected || value === null))
      throw new InvalidArgumentError(path, value, `${expected === "object" ? "an" : "a"} ${expected}`);
  }
}

/**
 * Checks the tables of methods in a definition. A name may occur in only one of them.
 *
 * @param first what the first parameter of a method is
 * @throws InvalidArgumentError
 */
export function checkMethods<Table extends string>(
  definition: { readonly [T in Table]?: object | undefined },
  tables: readonly Table[],
  first: string,
): void {
  const tableOf = new Map<string, Table>();
  for (const table of tables)
    for (const [key, method] of Object.entries(definition[table] ?? {})) {
      const path = `definition.${table}.${key}`;
      if (typeof method !== "function")
        throw new InvalidArgumentError(path, method, `a function whose first parameter is ${first}`);
      // Awaiting a handle would invoke a method named `then`.
      if (key === "then") throw new InvalidArgumentError(path, method, 'named something other than "then"');
      const other = tableOf.get(key)?.slice(0, -1);
      if (other !== undefined)
        throw new InvalidArgumentError(
          path,
          method,
          `named differently, because a ${other} has the same name`,
        );
      tableOf.set(key, table);
    }
}
