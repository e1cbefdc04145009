import { cpSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { basename, dirname, join, relative, resolve } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { build, type Plugin, parseSync } from "vite";
import type { TestProject } from "vitest/node";
import { compile } from "../../scripts/compile.ts";
import { IS_BUILT, isPublicOnly } from "../../scripts/test-target.ts";

declare module "vitest" {
  interface ProvidedContext {
    /** The folder of the compiled programs that tests start as OS processes. */
    readonly programs: string;
    /** True if vitest runs with `--mode built`. */
    readonly isBuilt: boolean;
  }
}

const DIST = fileURLToPath(new URL("../../dist", import.meta.url));

const STARTED_OFTEN = [
  "test/support/worker/worker",
  "test/support/channels/channels-faults-server",
  "test/support/objects/ledger-host",
  "test/support/services/host",
  "test/support/channels/channels-server",
  "test/support/singleton-program",
  "test/real/bus/fixtures/embedded-process",
  "test/real/bus/fixtures/waiting-process",
  "examples/ap-and-cp/main",
  "examples/phoenix-like-pubsub/main",
  "examples/phoenix-like-pubsub/site-process",
  "examples/todo-lists/main",
  "examples/todo-lists/site",
];

/** The programs in `dist` that are bundled for tests. `package.slow.test.ts` runs them unbundled. */
const SHIPPED = ["cli/main", "cli/watchdog", "tools/sim/cli/main", "tools/demo/main", "tools/demo/node"];

interface Paths {
  readonly from: string;
  readonly to: string;
  /** The compiled `cached-loader.ts`. */
  readonly loader: string;
}

/**
 * Compiles the test programs once for all tests. A process that compiles its own sources takes three times as long to
 * start.
 */
export default async function setup(project: TestProject): Promise<() => void> {
  const compiled = compile("test/programs/tsconfig.json");
  // Make imports of the package by its name resolve to the code compiled here.
  const manifest = readFileSync(new URL("../../package.json", import.meta.url), "utf8");
  writeFileSync(join(compiled.folder, "package.json"), manifest.replaceAll("./dist/", "./src/"));
  for (const page of ["examples/phoenix-like-pubsub/page", "examples/todo-lists/page"])
    cpSync(page, join(compiled.folder, page), { recursive: true });
  const onDist = STARTED_OFTEN.filter((program) => IS_BUILT && isPublicOnly(resolve(`${program}.ts`)));
  const onModules = STARTED_OFTEN.filter((program) => !onDist.includes(program));
  const loader = join(compiled.folder, "test/programs/cached-loader.js");
  const inPlace = { from: compiled.folder, to: compiled.folder, loader };
  await bundle(onDist, inPlace, entryPointsFromDist(compiled.folder));
  await bundle(onModules, inPlace);
  // Most test files can run without a build.
  if (existsSync(join(DIST, ".built-of")))
    await bundle(SHIPPED, { from: DIST, to: join(compiled.folder, "dist"), loader });
  project.provide("programs", compiled.folder);
  project.provide("isBuilt", IS_BUILT);
  return () => compiled[Symbol.dispose]();
}

/**
 * Bundles programs with their imports, because resolving hundreds of modules takes longer than running them. Each
 * program's own file then only starts its bundle, through `cached-loader.ts`.
 */
async function bundle(
  programs: readonly string[],
  { from, to, loader }: Paths,
  plugin?: Plugin,
): Promise<void> {
  if (programs.length === 0) return;
  const input = Object.fromEntries(programs.map((program) => [program, join(from, `${program}.js`)]));
  const output = {
    format: "cjs",
    strict: true,
    dynamicImportInCjs: false,
    entryFileNames: "[name].cjs",
    chunkFileNames: "assets/[name]-[hash].cjs",
  } as const;
  await build({
    configFile: false,
    logLevel: "error",
    define: { "import.meta.resolve": "__importMetaResolve" },
    ssr: { noExternal: true, external: ["pg"] },
    plugins: [plugin, keepModuleUrls(from, to), wrapTopLevelAwait(Object.values(input))],
    build: {
      ssr: true,
      outDir: to,
      emptyOutDir: false,
      target: "node20",
      rolldownOptions: { input, output },
    },
  });
  for (const program of programs)
    writeFileSync(
      join(to, `${program}.js`),
      `import { runCached } from ${JSON.stringify(pathToFileURL(loader).href)};
await runCached(${JSON.stringify(join(to, `${program}.cjs`))}, import.meta.resolve);
`,
    );
}

/** CommonJS has no top-level `await`, so a program's code moves into an async function, whose promise it exports. */
function wrapTopLevelAwait(programs: readonly string[]): Plugin {
  return {
    name: "wrap-top-level-await",
    load: {
      filter: { id: [...programs] },
      handler(id) {
        const code = readFileSync(id, "utf8").replace(/^#!.*/, "");
        const statements = parseSync(id, code).program.body.map(({ start, end }) => code.slice(start, end));
        const isImport = (statement: string): boolean => /^import\s/.test(statement);
        const body = statements.filter((text) => !isImport(text)).map((text) => text.replace(/^export /, ""));
        return [
          ...statements.filter(isImport),
          "export const finished = (async () => {",
          ...body,
          "})();",
        ].join("\n");
      },
    },
  };
}

function entryPointsFromDist(compiled: string): Plugin {
  return {
    name: "entry-points-from-dist",
    load: (id) =>
      dirname(id) === join(compiled, "src")
        ? `export * from ${JSON.stringify(join(DIST, basename(id)))};`
        : null,
  };
}

/** Keeps each module's original URL in the bundle, because modules locate files and other programs relative to it. */
function keepModuleUrls(from: string, to: string): Plugin {
  const urlOf = (id: string): string => JSON.stringify(pathToFileURL(join(to, relative(from, id))).href);
  return {
    name: "keep-module-urls",
    transform: {
      filter: { code: "import.meta.url" },
      handler: (code, id) =>
        id.startsWith(from) ? code.replaceAll("import.meta.url", () => urlOf(id)) : null,
    },
  };
}
