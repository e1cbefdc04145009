import { existsSync, readdirSync, readFileSync } from "node:fs";
import { basename, join } from "node:path/posix";
import { fileURLToPath } from "node:url";
import { parseSync } from "vite";
import { describe, expect, test } from "vitest";
import { ALLOWED } from "./allowed.ts";
import { importCycles } from "./import-cycles.ts";
import { INSIDE, MAX_INSIDE_NAMES, SIDEWAYS } from "./layers.ts";
import { findViolations, packagesImported, type Violation } from "./rules.ts";

const root = fileURLToPath(new URL("../../", import.meta.url));

function sourcesIn(folder: string): readonly { readonly file: string; readonly source: string }[] {
  if (!existsSync(join(root, folder))) return [];
  return readdirSync(join(root, folder), { recursive: true, encoding: "utf8" })
    .map((file) => join(folder, file.replaceAll("\\", "/")))
    .filter((file) => file.endsWith(".ts"))
    .sort()
    .map((file) => ({ file, source: readFileSync(join(root, file), "utf8") }));
}

const library = ["src", "tools"].flatMap(sourcesIn);
const importers = library.map(({ file, source }) => ({ file, packages: packagesImported(file, source) }));
const around = ["test", "bench", "examples"].flatMap(sourcesIn);
const violations = [
  ...library.flatMap(({ file, source }) => findViolations(file, source, "library")),
  ...around.flatMap(({ file, source }) => findViolations(file, source, "around")),
];

describe("the repository follows its style rules", () => {
  test("the style check finds source files to check", () => {
    expect(library.length).toBeGreaterThan(20);
    expect(around.length).toBeGreaterThan(5);
  });

  test("no file breaks a style rule, except as listed in the allow-list", () => {
    const isAllowed = (violation: Violation) =>
      ALLOWED.some(({ file, what }) => file === violation.file && what === violation.what);
    expect(violations.filter((violation) => !isAllowed(violation)).map(written)).toEqual([]);
  });

  test("every entry of the style allow-list is needed and has a reason", () => {
    const isNeeded = (file: string, what: string) =>
      violations.some((violation) => violation.file === file && violation.what === what);
    expect(ALLOWED.filter(({ file, what, reason }) => !isNeeded(file, what) || reason === "")).toEqual([]);
  });

  test("the internal API for add-ons stays small and has no unused exports", () => {
    const { staticExports } = parseSync(INSIDE, readFileSync(join(root, INSIDE), "utf8")).module;
    const names = staticExports.flatMap(({ entries }) => entries.map(({ exportName }) => exportName.name));
    const importing = library.filter(({ source }) => source.includes("/api/inside.ts"));
    const words = new Set<unknown>(importing.flatMap(({ source }) => source.split(/\W+/)));
    expect(names.filter((name) => !words.has(name))).toEqual([]);
    expect(names.length).toBeLessThanOrEqual(MAX_INSIDE_NAMES);
  });

  test("only one file imports internal modules of the nats package", () => {
    const importing = library.filter(({ source }) => source.includes('"nats/'));
    expect(importing.map(({ file }) => file)).toEqual(["src/clients/nats/credentials.ts"]);
  });

  // Type imports count too, because files that depend on each other must be read together.
  test("no import cycle has more than two files", () => {
    expect(importCycles(library).filter(({ length }) => length > 2)).toEqual([]);
  });

  // Stack traces, heap snapshots and searches show only the class name, so it must be unique.
  test("no two classes in src have the same name", () => {
    const names = sourcesIn("src").flatMap(
      ({ source }) => source.match(/(?<=^ *(?:export )?(?:abstract )?class )\w+/gm) ?? [],
    );
    expect(names).toContain("RunningNode");
    expect(names.filter((name, index) => names.indexOf(name) !== index)).toEqual([]);
  });

  test("every exception to the folder import rules is used and has a reason", () => {
    const isNeeded = (from: string, to: string) =>
      library.some(
        ({ file, source }) => file.startsWith(`src/${from}/`) && source.includes(`/${basename(to)}/`),
      );
    expect(SIDEWAYS.filter(({ from, to, reason }) => !isNeeded(from, to) || reason === "")).toEqual([]);
  });

  test("optional dependencies are imported only by the CLI, the tools, and the channels and HTTP add-ons", () => {
    const manifest = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as Partial<
      Record<"dependencies" | "peerDependencies" | "optionalDependencies", Record<string, string>>
    >;
    const always = Object.keys({ ...manifest.dependencies, ...manifest.peerDependencies });
    const optional = Object.keys(manifest.optionalDependencies ?? {});
    const missing = importers.flatMap(({ file, packages }) => {
      const isProgram = /^(?:src\/addons\/(?:channels|http)|src\/cli|tools)\//.test(file);
      const declared = new Set([...always, ...(isProgram ? optional : [])]);
      return packages.filter((name) => !declared.has(name)).map((name) => `${file}: ${name}`);
    });
    expect(missing).toEqual([]);
  });

  test.each([
    [
      "ioredis",
      ["src/drivers/redis/client/connection.ts"],
      // Parsing a Redis address does not need the Redis package. The CLI loads the rest only when it uses Redis.
      /(?<!await import\()"[^"]*\/redis(?:\/(?!client\/(?:address|info)\.ts)|\.ts)/,
      "src/redis.ts",
    ],
    [
      "@aws-sdk/client-s3",
      ["src/drivers/s3/bucket.ts", "src/drivers/s3/objects.ts", "src/drivers/s3/replies.ts"],
      /"[^"]*\/s3(?:\/|\.ts)/,
      "src/s3.ts",
    ],
  ])(
    "the optional package %s is loaded only by the entry point that needs it",
    (name, files, reaches, entrance) => {
      const needing = importers.filter(({ packages }) => packages.includes(name));
      expect(needing.map(({ file }) => file)).toEqual(files);
      const reaching = library.filter(
        ({ file, source }) => !/^src\/drivers\/(?:redis|s3)/.test(file) && reaches.test(source),
      );
      expect(reaching.map(({ file }) => file)).toEqual([entrance]);
    },
  );
});

describe("style checker", () => {
  test.each<[string, string]>([
    ["Date.now", "const at = Date.now();"],
    ["new Date()", "const at = new Date();"],
    ["performance.now", "const at = globalThis ? performance.now() : 0;"],
    ["hrtime", "process.hrtime.bigint();"],
    ["node:perf_hooks", 'import { performance } from "node:perf_hooks";'],
    ["setTimeout", "globalThis.setTimeout(() => {}, 1);"],
    ["setInterval", "setInterval(tick, 1);"],
    ["setImmediate", "const later = setImmediate;"],
    ["node:timers", 'import * as timers from "node:timers/promises";'],
    ["Math.random", "const { floor } = Math; floor(Math.random() * 6);"],
    ["randomUUID", "crypto.randomUUID();"],
    ["randomBytes", 'import { randomBytes as bytes } from "node:crypto";'],
    ["localeCompare", "names.sort((a, b) => a.localeCompare(b));"],
    ["node:events", 'import { once } from "node:events";'],
    ["node:events", 'const events = await import("events");'],
    ["export *", 'export * from "./ids.ts";'],
    ["export *", 'export * as ids from "./ids.ts";'],
    ["code from text", 'new Function("a", "return a");'],
    ["unused result", "try { decodeURIComponent(text); } catch { refuse(); }"],
    ["unused result", "void new URL(text);"],
    ["unused result", "JSON.parse(text);"],
    ["unused result", "value.getter;"],
    ["TO" + "DO", `// TO${"DO"}: later`],
    ["FIX" + "ME", `/* FIX${"ME"} */`],
    ["@ts-" + "nocheck", `// @ts-${"nocheck"}\nf();`],
  ])('the code style checker flags source code that breaks its "%s" rule (case %#)', (what, source) => {
    expect(
      findViolations("src/kernel/planted.ts", source, "library").map((violation) => violation.what),
    ).toContain(what);
  });

  test.each<[string, string, string, string]>([
    [
      "an import from a higher layer",
      "import upward, kernel -> bus",
      "src/kernel/a.ts",
      'import { a } from "../bus/port.ts";',
    ],
    [
      "a type import from a higher layer",
      "import upward, kernel -> bus",
      "src/kernel/a.ts",
      'import type { A } from "../bus/port.ts";',
    ],
    [
      "a re-export from a higher layer",
      "import upward, kernel -> bus",
      "src/kernel/a.ts",
      'export { A } from "../bus/nats/client.ts";',
    ],
    [
      "a dynamic import from a higher layer",
      "import upward, bus -> node",
      "src/bus/nats/a.ts",
      'const a = await import("../../node/a.ts");',
    ],
    [
      "an inline type import from a higher layer",
      "import upward, bus -> node",
      "src/bus/a.ts",
      'type A = import("../node/a.ts").A;',
    ],
    [
      "an internal module that imports the package's entry point",
      "import upward, node -> (top)",
      "src/node/a.ts",
      'import { a } from "../index.ts";',
    ],
    [
      "a core module that imports a feature",
      "import upward, node -> features/objects",
      "src/node/a.ts",
      'import type { A } from "../features/objects/a.ts";',
    ],
    [
      "lease code that imports a database driver",
      "import upward, lease -> drivers/redis",
      "src/lease/a.ts",
      'import { a } from "../drivers/redis/a.ts";',
    ],
    [
      "runtime code that imports an add-on",
      "import upward, runtime -> addons/web",
      "src/runtime/a.ts",
      'import { a } from "../addons/web/a.ts";',
    ],
    [
      "node internals that import the public API",
      "import upward, node -> api",
      "src/node/a.ts",
      'import type { A } from "../api/a.ts";',
    ],
    [
      "runtime code that imports the public API",
      "import upward, runtime -> api",
      "src/runtime/a.ts",
      'import type { A } from "../api/cluster-node.ts";',
    ],
    [
      "an import between two folders of the same layer",
      "import sideways, groups -> global",
      "src/groups/a.ts",
      'import { a } from "../global/a.ts";',
    ],
    [
      "source code that imports a development tool",
      "import from outside src",
      "src/cli/a.ts",
      'import { a } from "../../tools/sim/a.ts";',
    ],
    [
      "an entry point that re-exports the CLI",
      "import of an add-on, (top) -> cli",
      "src/index.ts",
      'export { a } from "./cli/a.ts";',
    ],
    [
      "an add-on that imports node internals",
      "import of internals, addons/http -> node",
      "src/addons/http/a.ts",
      'import type { A } from "../../node/a.ts";',
    ],
    [
      "an add-on that imports an internal API file",
      "import of internals, addons/otel -> api",
      "src/addons/otel/a.ts",
      'import { a } from "../../api/a.ts";',
    ],
    [
      "an add-on that imports another add-on's entry point",
      "import of internals, addons/otel -> (top)",
      "src/addons/otel/a.ts",
      'import { a } from "../../http.ts";',
    ],
    [
      "CLI code that imports a driver's internals",
      "import of internals, cli -> drivers/s3",
      "src/cli/a.ts",
      'await import("../drivers/s3/a.ts");',
    ],
    [
      "CLI code that imports lease internals",
      "import of internals, cli -> lease",
      "src/cli/doctor/a.ts",
      'import { a } from "../../lease/a.ts";',
    ],
    [
      "an import from a folder that belongs to no layer",
      "common is in no layer",
      "src/node/a.ts",
      'import { a } from "../common/a.ts";',
    ],
    [
      "source code that imports a test file",
      "import from outside src",
      "src/node/a.ts",
      'import { a } from "../../test/a.ts";',
    ],
  ])("the style checker reports a forbidden import: %s", (_label, what, file, source) => {
    expect(findViolations(file, source, "library")).toEqual([{ file, what, line: 1 }]);
  });

  test.each<[string, string]>([
    [
      "banned words in strings and comments",
      '// no setTimeout, nor any!\nconst text = "Date.now() Math.random() any";\nconst note = `setInterval`;',
    ],
    ["banned words in a regular expression", "const pattern = /setTimeout|Math.random/;"],
    ["new Date() with an argument", "const at = new Date(wallMs);"],
  ])("the code style checker reports no violation for %s", (_what, source) => {
    expect(findViolations("src/kernel/planted.ts", source, "library")).toEqual([]);
  });

  test.each<[string, string]>([
    ["src/node/a.ts", "../global/a.ts"],
    ["src/global/a.ts", "../resolve/a.ts"],
    ["src/bus/nats/a.ts", "../port.ts"],
    ["src/index.ts", "./node/a.ts"],
    ["src/cli/a.ts", "../index.ts"],
    ["src/features/pubsub/a.ts", "../../api/cluster-node.ts"],
    ["tools/sim/a.ts", "../../src/node/a.ts"],
  ])("the layering rules allow %s to import %s", (file, imported) => {
    expect(findViolations(file, `import { a } from "${imported}";`, "library")).toEqual([]);
  });

  test("style checker allows timers outside the library, but not Math.random", () => {
    const source = "setTimeout(f, Math.random());";
    expect(findViolations("test/a.test.ts", source, "around").map((violation) => violation.what)).toEqual([
      "Math.random",
    ]);
  });

  test("style checker reports the line number of a violation", () => {
    expect(findViolations("src/kernel/a.ts", "f();\n\nconst a = Date.now();\n", "library")).toEqual([
      { file: "src/kernel/a.ts", what: "Date.now", line: 3 },
    ]);
  });

  test("import cycle detection finds a cycle of three files and ignores acyclic imports", () => {
    const file = (name: string, imported: string) => ({
      file: `src/${name}.ts`,
      source: `import "./${imported}.ts";`,
    });
    const sources = [
      file("a", "b"),
      file("b", "c"),
      file("c", "a"),
      file("d", "a"),
      file("e", "f"),
      file("f", "g"),
    ];
    expect(importCycles(sources)).toEqual([["src/a.ts", "src/b.ts", "src/c.ts"]]);
  });

  test("the import checker extracts package names without their sub-paths", () => {
    const source =
      'import a from "@nats-io/kv/x"; import "zod/mini"; import "node:fs"; import "./a.ts"; export { b } from "nats";';
    expect(packagesImported("src/a.ts", source)).toEqual(["@nats-io/kv", "zod", "nats"]);
  });
});

function written({ file, line, what }: Violation): string {
  return `${file}:${line}: ${what}`;
}
