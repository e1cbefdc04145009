import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { build, type Plugin } from "rolldown";
import { allEdits, applyEdits, type Mutant } from "./mutant.ts";

const root = fileURLToPath(new URL("../../../", import.meta.url));

/** Returns the mutated source of each file that the mutant changes, keyed by path. */
export async function mutate(mutant: Mutant): Promise<ReadonlyMap<string, string>> {
  const sources = new Map<string, string>();
  for (const { file } of allEdits(mutant)) {
    const path = join(root, file);
    if (!sources.has(path)) sources.set(path, applyEdits(mutant, file, await readFile(path, "utf8")));
  }
  return sources;
}

/** Bundles the simulator with a mutated core into one file. */
export async function bundleMutant(
  mutant: Mutant,
  entry: "child" | "simulate",
  folder: string,
): Promise<string> {
  const sources = await mutate(mutant);
  const loaded = new Set<string>();
  const plugin: Plugin = {
    name: "mutant",
    load(id) {
      const source = sources.get(id);
      if (source !== undefined) loaded.add(id);
      return source;
    },
  };
  const { output } = await build({
    input: join(root, `test/sim/mutants/${entry}.ts`),
    platform: "node",
    logLevel: "silent",
    plugins: [plugin],
    transform: { target: "node20" },
    write: false,
  });
  for (const path of sources.keys()) {
    if (!loaded.has(path)) throw new Error(`mutant "${mutant.name}": ${path} is no part of the simulator`);
  }
  const path = join(folder, `${entry}-${mutant.name.replaceAll(/\W+/g, "-")}.mjs`);
  await writeFile(path, output[0].code);
  return path;
}
