import { cpSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { basename, dirname, join, relative, resolve } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { build, type Plugin } from "vite";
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
  "test/support/worker",
  "test/support/channels-faults-server",
  "test/support/ledger-host",
  "test/support/services/host",
  "test/support/channels-server",
  "test/support/singleton-program",
  "test/real/bus/fixtures/embedded-process",
  "test/real/bus/fixtures/waiting-process",
  "examples/ap-and-cp/main",
  "examples/phoenix-like-pubsub/main",
  "examples/phoenix-like-pubsub/site-process",
  "examples/todo-lists/main",
  "examples/todo-lists/site",
];

/** The programs in `dist` that are bundled for tests. `package.test.ts` runs them unbundled. */
const SHIPPED = ["cli/main", "cli/watchdog", "tools/sim/cli/main", "tools/demo/main", "tools/demo/node"];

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
  await bundle(onDist, compiled.folder, compiled.folder, entryPointsFromDist(compiled.folder));
  await bundle(onModules, compiled.folder, compiled.folder);
  // Most test files can run without a build.
  if (existsSync(join(DIST, ".built-of"))) await bundle(SHIPPED, DIST, join(compiled.folder, "dist"));
  project.provide("programs", compiled.folder);
  project.provide("isBuilt", IS_BUILT);
  return () => compiled[Symbol.dispose]();
}

/** Bundles programs with their imports, because resolving hundreds of modules takes longer than running them. */
async function bundle(programs: readonly string[], from: string, to: string, plugin?: Plugin): Promise<void> {
  if (programs.length === 0) return;
  const input = Object.fromEntries(programs.map((program) => [program, join(from, `${program}.js`)]));
  await build({
    configFile: false,
    logLevel: "error",
    ssr: { noExternal: true, external: ["pg"] },
    plugins: [plugin, keepModuleUrls(from, to)],
    build: { ssr: true, outDir: to, emptyOutDir: false, target: "node20", rolldownOptions: { input } },
  });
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
