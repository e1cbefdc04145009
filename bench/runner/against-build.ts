import { execFileSync } from "node:child_process";
import { appendFileSync, cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { type Build, buildWorkers } from "./build.ts";
import { UsageError } from "./options.ts";

const ROOT = fileURLToPath(new URL("../..", import.meta.url));
const LIBRARY_IMPORT = /^import \{([^}]*)\} from "((?:\.\.\/)+src\/[^"]+)";$/gm;

/** Compiles today's benchmarks with the library of another commit, so that both sides do the same work. */
export async function buildAgainst(commit: string): Promise<Build> {
  const id = resolveCommit(commit);
  const build = buildWorkers();
  try {
    const sources = join(build.folder, "sources");
    mkdirSync(sources);
    execFileSync("git", ["archive", "--output", join(sources, "src.tar"), id, "src"], { cwd: ROOT });
    execFileSync("tar", ["-xf", "src.tar"], { cwd: sources });
    const compilerOptions = { rootDir: "src", outDir: "../src" };
    const config = {
      extends: join(ROOT, "bench/tsconfig.json"),
      compilerOptions,
      include: ["src"],
      files: [],
    };
    writeFileSync(join(sources, "tsconfig.json"), JSON.stringify(config));
    rmSync(join(build.folder, "src"), { recursive: true });
    execFileSync(join(ROOT, "node_modules/.bin/tsc"), ["-p", sources], { stdio: ["ignore", 2, 2] });
    // The library reads the files of its page.
    const filter = (path: string): boolean => !path.endsWith(".ts");
    cpSync(join(sources, "src"), join(build.folder, "src"), { recursive: true, filter });
    await addMissingExports(build.folder);
    return build;
  } catch (error) {
    build[Symbol.dispose]();
    throw error;
  }
}

function resolveCommit(commit: string): string {
  try {
    const words = ["rev-parse", "--verify", "--quiet", "--end-of-options", `${commit}^{commit}`];
    return execFileSync("git", words, { cwd: ROOT, encoding: "utf8" }).trim();
  } catch {
    throw new UsageError(`--against is ${JSON.stringify(commit)}, but Git knows no such commit`);
  }
}

/** A worker loads all benchmarks. Those that need a newer feature must fail only when they run. */
async function addMissingExports(folder: string): Promise<void> {
  const namesByModule = new Map<string, Set<string>>();
  for (const file of readdirSync(folder, { recursive: true, encoding: "utf8" })) {
    // Some benchmarks use the simulator in `tools`.
    if (!/^(?:bench|tools)\/.*\.js$/.test(file)) continue;
    for (const [, names = "", from = ""] of readFileSync(join(folder, file), "utf8").matchAll(
      LIBRARY_IMPORT,
    )) {
      const module = join(folder, dirname(file), from);
      const imported = names.split(",").map((name) => name.trim().split(" ")[0] ?? "");
      namesByModule.set(module, new Set([...(namesByModule.get(module) ?? []), ...imported.filter(Boolean)]));
    }
  }
  for (const [module, names] of namesByModule) {
    mkdirSync(dirname(module), { recursive: true });
    appendFileSync(module, "\n");
    const exported: object = await import(pathToFileURL(module).href);
    for (const name of names)
      if (!(name in exported)) appendFileSync(module, `export const ${name} = ${stubOf(name)};\n`);
  }
}

/** Definitions such as `defineService` are made when a benchmark is loaded, so they must not throw. */
function stubOf(name: string): string {
  if (name.startsWith("define")) return "() => undefined";
  return `function () { throw new Error(${JSON.stringify(`The commit has no export ${name}`)}); }`;
}
