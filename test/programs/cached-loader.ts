import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, resolve } from "node:path";
import { cachedDataVersionTag } from "node:v8";
import { Script } from "node:vm";

/*
 * Loads the CommonJS bundles of test programs with V8's code cache. Tests start hundreds of these programs, and each
 * would otherwise compile the same code again. Node.js 20 has no such cache, and none can be added for ES modules.
 */

/** A cache holds the functions that have run so far. The first few processes each add theirs. */
const MAX_WRITES = 4;
/** Many programs are killed, so they cannot wait for their exit to write the cache. */
const WRITE_AFTER_MS = 2_000;

type Resolve = (specifier: string) => string;

const modules = new Map<string, { exports: unknown }>();
const pendingWrites: (() => void)[] = [];

/** Runs a bundle's entry point. Settles like the program's top-level code. */
export async function runCached(file: string, importMetaResolve: Resolve): Promise<void> {
  setTimeout(writeCaches, WRITE_AFTER_MS).unref();
  process.once("exit", writeCaches);
  await (load(file, importMetaResolve) as { readonly finished: Promise<void> }).finished;
}

function load(file: string, importMetaResolve: Resolve): unknown {
  const loaded = modules.get(file);
  if (loaded !== undefined) return loaded.exports;
  const module = { exports: {} };
  modules.set(file, module);
  const folder = dirname(file);
  const external = createRequire(file);
  const require = (id: string): unknown =>
    /^\.\.?\/.*\.cjs$/.test(id) ? load(resolve(folder, id), importMetaResolve) : external(id);
  compile(file).runInThisContext()(module.exports, require, module, file, folder, importMetaResolve);
  return module.exports;
}

function compile(file: string): Script {
  // The tag depends on the V8 flags. The first byte of the file counts its writes.
  const cacheFile = `${file}.${cachedDataVersionTag()}.cache`;
  const cache = existsSync(cacheFile) ? readFileSync(cacheFile) : undefined;
  const source = readFileSync(file, "utf8");
  const script = new Script(
    `(function (exports, require, module, __filename, __dirname, __importMetaResolve) {${source}\n})`,
    { filename: file, cachedData: cache?.subarray(1) },
  );
  const writes = cache?.[0] ?? 0;
  if (writes < MAX_WRITES)
    pendingWrites.push(() => {
      const draft = `${cacheFile}.${process.pid}`;
      writeFileSync(draft, Buffer.concat([Uint8Array.of(writes + 1), script.createCachedData()]));
      renameSync(draft, cacheFile);
    });
  return script;
}

function writeCaches(): void {
  try {
    for (const write of pendingWrites.splice(0)) write();
  } catch {
    // The program does not need the cache, and must not fail if the test run has already removed its folder.
  }
}
