import { existsSync, readFileSync } from "node:fs";
import { join, posix } from "node:path";
import { parseSync } from "vite";

const LIBRARY = /^(src|tools)\//;
const ENTRY_POINT = /^src\/[^/]+$/;
/** Tests name the programs that they start in this way. */
const PROGRAM_URL = /new URL\(\s*"([^"]+\.ts)",\s*import\.meta\.url/g;

interface Module {
  readonly imports: readonly { readonly path: string; readonly name: string | null }[];
  readonly exports: readonly (string | null)[];
}

interface Trees {
  readonly released: string;
  readonly current: string;
  readonly moved: ReadonlyMap<string, string>;
}

/**
 * Returns a function that lists the internal modules and exports that a file of the release needs, itself or through helpers and
 * programs, and that no longer exist. Entry points are not checked, because a missing public export must fail its tests.
 */
export function missingImportsFinder({
  current,
  moved,
  released,
}: Trees): (file: string) => readonly string[] {
  const modules = new Map<string, Module | undefined>();
  const moduleAt = (tree: string, file: string): Module | undefined => {
    const path = join(tree, file);
    if (!modules.has(path))
      modules.set(path, existsSync(path) ? parse(file, readFileSync(path, "utf8")) : undefined);
    return modules.get(path);
  };
  return (file) => {
    const [reached, missing] = [new Set([file]), new Set<string>()];
    for (const next of reached)
      for (const { name, path } of moduleAt(released, next)?.imports ?? []) {
        if (!LIBRARY.test(path)) reached.add(path);
        else if (!ENTRY_POINT.test(path)) {
          const module = moduleAt(current, moved.get(path) ?? path);
          if (module === undefined) missing.add(`${path} no longer exists`);
          else if (name !== null && !module.exports.includes(name))
            missing.add(`${path} no longer exports ${name}`);
        }
      }
    return [...missing];
  };
}

/** Ignores types, which a test does not need in order to run. */
function parse(file: string, code: string): Module {
  const { dynamicImports, staticExports, staticImports } = parseSync(file, code).module;
  const exported = staticExports.flatMap(({ entries }) => entries).filter(({ isType }) => !isType);
  const local = (specifier = "", name: string | null = null) =>
    /^\..*\.[jt]s$/.test(specifier) ? [{ path: posix.join(posix.dirname(file), specifier), name }] : [];
  return {
    exports: exported.map(({ exportName }) => exportName.name),
    imports: [
      ...staticImports.flatMap(({ entries, moduleRequest: { value } }) =>
        entries.length === 0
          ? local(value)
          : entries.flatMap(({ importName, isType }) => (isType ? [] : local(value, importName.name))),
      ),
      ...exported.flatMap(({ importName, moduleRequest }) => local(moduleRequest?.value, importName.name)),
      ...dynamicImports.flatMap(({ moduleRequest: { end, start } }) => local(code.slice(start + 1, end - 1))),
      ...[...code.matchAll(PROGRAM_URL)].flatMap(([, path]) => local(`./${path}`)),
    ],
  };
}
