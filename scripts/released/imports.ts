import { existsSync, readFileSync } from "node:fs";
import { posix } from "node:path";
import { parseSync } from "vite";

/** `name` is null for a whole module, and `local` is its name in the importing file. */
export interface Import {
  readonly path: string;
  readonly name: string | null;
  readonly local: string | null;
}

export const isEntryPoint = (path: string): boolean => /^src\/[^/]+$/.test(path);
export const isInternal = (path: string): boolean => /^(src\/.+|tools)\//.test(path);

/** The values that a file imports or re-exports from its repository. A test needs no types in order to run. */
export function importsOf(file: string, code: string): readonly Import[] {
  const { dynamicImports, staticExports, staticImports } = parseSync(file, code).module;
  const from = (specifier = "", name: string | null = null, local: string | null = null) =>
    /^\..*\.[jt]s$/.test(specifier)
      ? [{ path: posix.join(posix.dirname(file), specifier), name, local }]
      : [];
  return [
    ...staticImports.flatMap(({ entries, moduleRequest: { value } }) =>
      entries.flatMap(({ importName, isType, localName }) =>
        isType ? [] : from(value, importName.name, localName.value),
      ),
    ),
    ...staticExports
      .flatMap(({ entries }) => entries)
      .flatMap(({ exportName, importName, isType, moduleRequest }) =>
        isType ? [] : from(moduleRequest?.value, importName.name, exportName.name),
      ),
    ...dynamicImports.flatMap(({ moduleRequest: { end, start } }) => from(code.slice(start + 1, end - 1))),
  ];
}

export function exportsOf(file: string): readonly (string | null)[] {
  if (!existsSync(file)) return [];
  return parseSync(file, readFileSync(file, "utf8"))
    .module.staticExports.flatMap(({ entries }) => entries)
    .flatMap(({ exportName, isType }) => (isType ? [] : [exportName.name]));
}
