import { readFileSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { type Plugin, parseSync } from "vite";
import manifest from "../package.json" with { type: "json" };

const ROOT = fileURLToPath(new URL("..", import.meta.url));
const SOURCES = join(ROOT, "src/");

/** The source of each entry point, by the name under which users import it. */
export const ENTRY_POINTS: ReadonlyMap<string, string> = new Map(
  Object.entries(manifest.exports).flatMap(([path, target]) =>
    typeof target === "string"
      ? []
      : [[`rollcall${path.slice(1)}`, join(ROOT, target.default.replace(/dist(.+)\.js$/, "src$1.ts"))]],
  ),
);

/** Tests take numbers, keys and seeds from these. The library tells none of their values by class, so they mix with `dist`. */
const TEST_INPUTS = [
  "addons/http/limits.ts",
  "kernel/random.ts",
  "lease/limits.ts",
  "lease/requests.ts",
  "node/strict/key.ts",
  "features/objects/stores/request.ts",
].map((path) => SOURCES + path);

export const IS_BUILT = /--mode[= ]built\b/.test(process.argv.join(" "));

/** Workers share modules between test files, so a helper has a second instance, with this query, that imports `dist`. */
const FOR_DIST = "?dist";

const importsByFile = new Map<string, readonly string[]>();

/** The TypeScript files of this repository that a file imports, for more than their types. */
function importsOf(file: string): readonly string[] {
  const known = importsByFile.get(file);
  if (known !== undefined) return known;
  const code = readFileSync(file, "utf8");
  const { dynamicImports, staticExports, staticImports } = parseSync(file, code).module;
  const specifiers = [
    ...staticImports
      .filter(({ entries }) => entries.length === 0 || entries.some(({ isType }) => !isType))
      .map(({ moduleRequest }) => moduleRequest.value),
    ...staticExports.flatMap(({ entries }) =>
      entries.flatMap(({ isType, moduleRequest }) => (isType ? [] : (moduleRequest?.value ?? []))),
    ),
    ...dynamicImports.map(({ moduleRequest: { end, start } }) => code.slice(start + 1, end - 1)),
  ];
  const files = specifiers.flatMap((name) =>
    /^\..*\.ts$/.test(name) ? resolve(dirname(file), name) : (ENTRY_POINTS.get(name) ?? []),
  );
  importsByFile.set(file, files);
  return files;
}

/** The modules of `src` that a file imports, itself or through helpers, examples and tools. */
export function sourcesUsedBy(file: string): readonly string[] {
  return reachedFrom(file).filter((path) => path.startsWith(SOURCES));
}

/** A file, and the helpers, examples and tools that it imports. */
export function filesUsedBy(file: string): readonly string[] {
  return reachedFrom(file).filter((path) => !path.startsWith(SOURCES));
}

function reachedFrom(file: string): readonly string[] {
  const reached = new Set([file]);
  for (const next of reached)
    if (!next.startsWith(SOURCES)) for (const imported of importsOf(next)) reached.add(imported);
  return [...reached];
}

/** True if a file imports nothing from `src` but entry points and `TEST_INPUTS`. */
export function isPublicOnly(file: string): boolean {
  return sourcesUsedBy(file).every((source) => isEntryPoint(source) || TEST_INPUTS.includes(source));
}

function isEntryPoint(file: string): boolean {
  return [...ENTRY_POINTS.values()].includes(file);
}

/**
 * With `--mode built`, as in `npm test`, a test file that uses only entry points gets them from `dist`, which is what users run. Any
 * other gets all of `src` and `tools` from `build`, because the two folders have different copies of each class.
 */
export const useBuild: Plugin = {
  name: "use-build",
  enforce: "pre",
  apply: () => IS_BUILT,
  resolveId(id, importer) {
    // That test reloads its modules, which only the module runner can do.
    if (importer === undefined || importer.endsWith("real-clock.test.ts")) return undefined;
    if (!/^[./].*\.ts$/.test(id)) return undefined;
    const file = resolve(dirname(importer), id);
    const path = relative(ROOT, file);
    if (path.startsWith("..")) return undefined;
    const usesDist = importer.endsWith(".test.ts") ? isPublicOnly(importer) : importer.endsWith(FOR_DIST);
    if (usesDist && !file.startsWith(SOURCES))
      return sourcesUsedBy(file).length > 0 ? file + FOR_DIST : undefined;
    const source = /^(?:src\/|(?=tools\/))(.+)\.ts$/.exec(path);
    if (source === null) return undefined;
    return join(ROOT, usesDist && isEntryPoint(file) ? "dist" : "build", `${source[1]}.js`);
  },
};
