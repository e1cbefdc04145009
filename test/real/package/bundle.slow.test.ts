import { readdirSync, readFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { runInNewContext } from "node:vm";
import { build } from "rolldown";
import { build as buildPage, parseSync, type Rollup } from "vite";
import { expect, test, vi } from "vitest";
import * as rollcall from "../../../src/index.ts";
import { type SyntaxNode, visit } from "../../style/rules.ts";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));

/**
 * The syntax kinds that have an effect. Declarations are left out, because the bundler rewrites classes, imports and
 * exports.
 */
const COUNTED = /^(?!Block|Empty)\w+Statement$|^(Call|New|Assignment)Expression$/;

function filesIn(folder: string): string[] {
  return readdirSync(join(ROOT, folder), { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".js"))
    .map((file) => join(folder, file));
}

/** Counts the syntax in a folder by module and kind. In a bundle, a comment above each part names its module. */
function countSyntax(folder: string): Map<string, number> {
  const counts = new Map<string, number>();
  for (const file of filesIn(folder)) {
    const { comments, program } = parseSync(file, readFileSync(join(ROOT, file), "utf8"));
    const headings = comments.filter(({ value }) => /^ ((build|nats)\/\S+\.js|zod)$/.test(value));
    for (const statement of program.body) {
      const module = headings.findLast(({ start }) => start < statement.start)?.value.trim() ?? file;
      visit(statement as unknown as SyntaxNode, (node) => {
        const isAdded = (node["callee"] as SyntaxNode | undefined)?.["name"] === "__name";
        const key = `${module} ${node.type}`;
        if (COUNTED.test(node.type) && !isAdded) counts.set(key, (counts.get(key) ?? 0) + 1);
      });
    }
  }
  return counts;
}

test("the built bundle keeps every statement and function call of the source modules", () => {
  const bundled = countSyntax("dist");
  const modules = new Set([...bundled.keys()].map((key) => key.split(" ")[0]));
  // Some modules of the tools serve only tests.
  const compiled = [...countSyntax("build")].filter(
    ([key]) => !key.startsWith("build/tools/") || modules.has(key.split(" ")[0]),
  );
  expect(compiled.length).toBeGreaterThan(1_000);
  expect(compiled.filter(([key, count]) => (bundled.get(key) ?? 0) < count)).toEqual([]);
});

test("a bundler that splits at dynamic imports writes one file", async () => {
  const input = join(ROOT, "dist/index.js");
  const { output } = await build({ input, platform: "node", tsconfig: false, write: false });
  expect(output.map(({ fileName }) => fileName)).toEqual(["index.js"]);
});

test.each([
  [
    "the error classes",
    "index",
    Object.keys(rollcall).filter((name) => /^(?!InvalidArgument)[A-Z]\w+Error$/.test(name)),
  ],
  ["the latency buckets", "index", ["LATENCY_BUCKETS_MS"]],
  ["the OpenTelemetry adapter", "otel", ["openTelemetry"]],
])("a page that Vite has built loads with %s", async (_label, entry, names) => {
  const page = `import { ${names} } from ${JSON.stringify(join(ROOT, `dist/${entry}.js`))}; show({ ${names} });`;
  const { output } = (await buildPage({
    configFile: false,
    logLevel: "silent",
    plugins: [
      {
        name: "page",
        resolveId: (id) => (id === "page" ? id : null),
        load: (id) => (id === "page" ? page : null),
      },
    ],
    build: {
      write: false,
      modulePreload: false,
      rollupOptions: { input: "page", output: { format: "iife" } },
    },
  })) as Rollup.RollupOutput;
  const show = vi.fn();
  runInNewContext(output[0].code, { show });
  expect(names).not.toEqual([]);
  expect(Object.keys(show.mock.lastCall?.[0])).toEqual(names);
});

test("the browser client is small, and imports no package", () => {
  const files = new Set(["dist/channels-client.js"]);
  const packages = new Set<string>();
  let bytes = 0;
  for (const file of files) {
    const code = readFileSync(join(ROOT, file), "utf8");
    bytes += code.length;
    for (const { moduleRequest } of parseSync(file, code).module.staticImports) {
      const { value } = moduleRequest;
      if (value.startsWith(".")) files.add(relative(ROOT, join(ROOT, dirname(file), value)));
      else packages.add(value);
    }
  }
  expect([...packages]).toEqual([]);
  expect(bytes).toBeLessThan(55_000);
});
