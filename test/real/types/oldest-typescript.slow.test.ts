import { execSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import manifest from "../../../package.json" with { type: "json" };
import { CHANNEL_PROGRAMS } from "../../support/channels/sample-programs.ts";
import { documentedSettings, writeDocSamples } from "../../support/docs/doc-samples.ts";
import { Programs } from "../../support/docs/sample-runner.ts";

const require = createRequire(import.meta.url);

/** Files that assert what compiles and what does not. `npm run types` checks them with the current compiler. */
const TYPE_TESTS = [
  "test/real/types/nats-bridge.ts",
  "test/real/types/pubsub.ts",
  "test/real/types/service-chains.ts",
  "test/real/types/streams.ts",
  "test/unit/addons/channels/client/types.test.ts",
  "test/unit/addons/channels/types.test.ts",
  "test/unit/features/objects/types.test.ts",
  "test/unit/node/handles/handle-types.test.ts",
];

/** Not among the type tests, because the augmentation would apply to every file of `npm run types`. */
const AUGMENTED_META = `
import { type ClusterNode, defineService } from "rollcall";
declare module "rollcall" {
  interface ServiceMeta { shard: number }
}
declare const node: ClusterNode;
const Shards = defineService("shards", { reads: { own: ({ meta }) => meta?.shard } });
node.service(Shards, { meta: { shard: 1 } }).own() satisfies Promise<number | undefined>;
// @ts-expect-error: the program declares shard as a number
node.service(Shards, { meta: { shard: "1" } });
`;

/** Returns the errors in these files and in Rollcall's declarations, which `skipLibCheck` would hide. Other packages are not checked. */
function compile(files: readonly string[]): string {
  const ts = require("typescript-5.2");
  const { options } = ts.convertCompilerOptionsFromJson(documentedSettings().compilerOptions, ".");
  const program = ts.createProgram(files, { ...options, skipLibCheck: false, noEmit: true });
  const errors = [...program.getOptionsDiagnostics(), ...program.getGlobalDiagnostics()];
  // A syntax error fails a user's build wherever it is.
  for (const file of program.getSourceFiles())
    errors.push(
      ...program.getSyntacticDiagnostics(file),
      ...(file.fileName.includes("node_modules/") ? [] : program.getSemanticDiagnostics(file)),
    );
  return ts.formatDiagnostics(errors, ts.createCompilerHost(options));
}

test("declarations and doc samples compile on TypeScript 5.2", () => {
  const programs = new Programs("types");
  onTestFinished(() => programs.end());
  const entryPoints = Object.values(manifest.exports).flatMap((to) =>
    typeof to === "string" ? [] : to.types,
  );
  const pages = readdirSync("docs", { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".md") && !name.startsWith("internals"))
    .map((name) => join("docs", name));
  const samples = writeDocSamples(pages, programs.folder);
  expect(samples.length).toBeGreaterThan(20);
  const sources = readdirSync("src", { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".ts"))
    .map((name) => join("src", name));
  const examples = writeDocSamples(sources, programs.folder).filter((file) => !samples.includes(file));
  expect(examples.length).toBeGreaterThan(20);
  const tags = sources.flatMap((file) => readFileSync(file, "utf8").match(/\* @example\b/g) ?? []);
  expect(examples, "Each @example needs one ts code block").toHaveLength(tags.length);
  const channels = Object.entries(CHANNEL_PROGRAMS)
    .filter(([name]) => name.endsWith(".ts"))
    .map(([name, code]) => programs.write(name, code));
  // Vitest's own declarations are slow to load.
  programs.write(
    "vitest.ts",
    'export { expectTypeOf } from "expect-type"; export declare const test: any, expect: any;',
  );
  const typeTests = TYPE_TESTS.map((file) => {
    const code = readFileSync(file, "utf8").replaceAll(/"[./]+src\/([\w-]+)\.ts"/g, '"../../dist/$1.js"');
    return programs.write(file.replaceAll("/", "-"), code.replace('"vitest"', '"./vitest.js"'));
  });
  typeTests.push(programs.write("augmented-meta.ts", AUGMENTED_META));
  expect(compile([...entryPoints, ...samples, ...examples, ...channels, ...typeTests])).toBe("");
});

test("the tsc command is the current compiler, although TypeScript 5.2 has one too", () => {
  const { version } = JSON.parse(readFileSync("node_modules/typescript/package.json", "utf8"));
  const printed = execSync(`${join("node_modules", ".bin", "tsc")} --version`, { encoding: "utf8" });
  expect(printed, 'Remove "bin" of typescript-5.2 from package-lock.json, and run npm ci').toContain(version);
});
