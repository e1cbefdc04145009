import { cpSync } from "node:fs";
import { join } from "node:path";
import { compile } from "../../scripts/compile.ts";

/** What the workers read besides their code. */
const FILES = ["bench/baselines/erlang.escript", "package.json", "src/addons/http/page"];

/** The workers, compiled. */
export interface Build extends Disposable {
  readonly folder: string;
  readonly worker: string;
  readonly growthWorker: string;
  readonly loadWorker: string;
  readonly everydayWorker: string;
}

/**
 * Compiles the workers, and with them the library. What a loader of TypeScript makes of it on the fly is slower: to keep the
 * names of functions, it defines a property each time that one is created.
 */
export function buildWorkers(): Build {
  const compiled = compile("bench");
  for (const file of FILES)
    cpSync(new URL(`../../${file}`, import.meta.url), join(compiled.folder, file), { recursive: true });
  return {
    folder: compiled.folder,
    worker: join(compiled.folder, "bench", "worker.js"),
    growthWorker: join(compiled.folder, "bench", "growth", "worker.js"),
    loadWorker: join(compiled.folder, "bench", "growth", "load", "worker.js"),
    everydayWorker: join(compiled.folder, "bench", "everyday", "worker.js"),
    [Symbol.dispose]: () => compiled[Symbol.dispose](),
  };
}
