import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { cp, mkdir, readdir, readFile, writeFile } from "node:fs/promises";
import { dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { beforeAll, describe, expect, test } from "vitest";
import manifest from "../../../package.json" with { type: "json" };
import { describeWith } from "../../support/optional.ts";
import { PackedArchive } from "../../support/package/packed-archive.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

const run = promisify(execFile);
const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
/** Kills a hung program before the test runner times out and leaks it. */
const LIMITED = { timeout: 300_000, killSignal: "SIGKILL" } as const;

let archive: PackedArchive;
let project: string;
let installed: string;
let files: readonly string[];

beforeAll(async () => {
  archive = await PackedArchive.create();
  const { dependencies, optionalDependencies, peerDependencies } = manifest;
  const packages = Object.keys({ ...dependencies, ...optionalDependencies, ...peerDependencies });
  project = await archive.install([...packages, "socket.io"]);
  await cp(new URL("programs", import.meta.url), project, { recursive: true });
  installed = join(project, "node_modules", "rollcall");
  files = await readdir(installed, { recursive: true });
  return () => archive.remove();
});

test("the npm archive contains the changelog", () => {
  expect(files).toContain("CHANGELOG.md");
});

test("source maps name files of the repository by relative paths, and embed no sources", async () => {
  const maps = files.filter((file) => file.endsWith(".js.map"));
  expect(maps.length).toBeGreaterThan(20);
  for (const file of maps) {
    const map = JSON.parse(await readFile(join(installed, file), "utf8"));
    const sources = (map.sources as string[]).map((source) => join(dirname(file), source));
    const isSource = (path: string) => /^(src|tools)\/.*\.ts$/.test(path) && existsSync(join(ROOT, path));
    expect(sources.filter((path) => !isSource(path))).toEqual([]);
    expect(map.sourcesContent?.filter(Boolean) ?? []).toEqual([]);
  }
});

test("source maps have about one entry per line, so that a program's first error decodes little", async () => {
  let [entries, lines] = [0, 0];
  for (const file of files.filter((name) => name.endsWith(".js.map"))) {
    const { mappings } = JSON.parse(await readFile(join(installed, file), "utf8"));
    entries += mappings.match(/[^,;]+/g)?.length ?? 0;
    lines += mappings.match(/[^;]+/g)?.length ?? 0;
  }
  expect(entries / lines).toBeLessThan(1.5);
});

test("each bundle chunk is named after the folder of one of its source files", async () => {
  const maps = files.filter((file) => /^dist.chunks.*\.map$/.test(file));
  expect(maps.length).toBeGreaterThan(20);
  for (const file of maps) {
    const { sources } = JSON.parse(await readFile(join(installed, file), "utf8"));
    const folder = /chunks.([a-z]+)/.exec(file)?.[1];
    if (sources.length > 0) expect(sources.join(), file).toContain(`/${folder}/`);
  }
});

test("the npm archive contains exactly the type declaration files that its entry points need", async () => {
  const entries = Object.values(manifest.exports).flatMap((to) => (typeof to === "string" ? [] : to.types));
  const words = ["--listFilesOnly", "--module", "nodenext", ...entries];
  const { stdout } = await run(join(ROOT, "node_modules", ".bin", "tsc"), words, { cwd: installed });
  const reached = stdout.split("\n").filter((file) => file.includes("/node_modules/rollcall/"));
  expect(files.filter((file) => file.endsWith(".d.ts")).sort()).toEqual(
    reached.map((file) => file.replace(/.*\/node_modules\/rollcall\//, "")).sort(),
  );
});

test("installing the package from git builds it, but installing the npm archive runs no script", async () => {
  // Uses the real manifest's scripts with a fake build, because the build tools would need a registry.
  const [clone, user] = [await archive.newFolder(), await archive.newFolder()];
  const { name, scripts, type, version } = manifest;
  const devDependencies = { typescript: "file:compiler" };
  const contents = {
    "package.json": JSON.stringify({ name, version, type, scripts, devDependencies, files: ["dist"] }),
    "compiler/package.json": JSON.stringify({ name: "typescript", version }),
    "scripts/prepare.js": await readFile(join(ROOT, "scripts", "prepare.js"), "utf8"),
    "scripts/build.js": 'import { cpSync } from "node:fs"; cpSync("scripts/build.js", "dist/index.js");',
  };
  for (const [file, text] of Object.entries(contents)) {
    await mkdir(dirname(join(clone, file)), { recursive: true });
    await writeFile(join(clone, file), text);
  }
  const author = ["-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"];
  for (const words of [["init"], ["add", "."], [...author, "commit", "-m", "All"]])
    await run("git", words, { cwd: clone });
  await writeFile(join(user, "package.json"), "{}");
  const offline = {
    npm_config_offline: "true",
    npm_config_audit: "false",
    npm_config_cache: join(user, "cache"),
  };
  await run("npm", ["install", `git+file://${clone}`], {
    cwd: user,
    env: { ...process.env, ...offline },
    ...LIMITED,
  });
  expect(await readdir(join(user, "node_modules", name, "dist"))).toEqual(["index.js"]);

  const packed = JSON.parse(await readFile(join(installed, "package.json"), "utf8"));
  expect(Object.keys(packed.scripts).filter((key) => /^((pre|post)?install|prepare)$/.test(key))).toEqual([]);
});

test("no package that users install has an install script or is built for one platform", async () => {
  const { packages } = JSON.parse(await readFile(join(ROOT, "package-lock.json"), "utf8"));
  const found = Object.entries<{ dev?: true; hasInstallScript?: true; cpu?: string[] }>(packages).filter(
    ([, { cpu, dev, hasInstallScript }]) => !dev && (hasInstallScript || cpu),
  );
  expect(found.map(([path]) => path)).toEqual([]);
});

/** Defines the tests that depend on how a version of Node.js loads modules. */
function testLoading(node: string): void {
  const evaluate = async (cwd: string, source: string, ...flags: readonly string[]) =>
    (await run(node, [...flags, "-e", source], { cwd, ...LIMITED })).stdout;

  test("with --enable-source-maps, a stack trace shows the original source file and line", async () => {
    const source =
      'import("rollcall").then(({ startNode }) => startNode({})).catch((e) => console.log(e.stack))';
    const stack = await evaluate(project, source, "--enable-source-maps");
    const [, file = "", line] = /at (?:\w+\.)?startNode \((.+):(\d+):\d+\)/.exec(stack) ?? [];
    expect(relative(installed, file)).toBe("src/api/launch.ts");
    const lines = (await readFile(join(ROOT, "src/api/launch.ts"), "utf8")).split("\n");
    expect(lines[Number(line) - 1]).toContain("parseOptions(");
  });

  test("every sub-path of the package can be loaded with require()", async () => {
    const names = Object.keys(manifest.exports).map((path) => `rollcall${path.slice(1)}`);
    const source = `console.log(${JSON.stringify(names)}.map(require).length)`;
    expect(await evaluate(project, source)).toBe(`${names.length}\n`);
  });

  test.each([
    ["ws", "fast-json-patch"],
    ["fast-json-patch", "ws"],
  ])("rollcall/channels says how to install %s if it is missing", async (missing, present) => {
    const bare = await archive.install([...Object.keys(manifest.dependencies), present]);
    const source = 'import("rollcall/channels").catch((e) => console.log(e.code, e.message))';
    expect(await evaluate(bare, source)).toMatch(
      new RegExp(
        `^ERR_MODULE_NOT_FOUND .*A package is missing. Run npm install --include=optional.*'${missing}`,
      ),
    );
  });
}

describe("on this version of Node.js", () => testLoading(process.execPath));

describeWith("node", "on the newest LTS release of Node.js", (node) => {
  let nats: NatsServer;
  beforeAll(async () => {
    nats = await NatsServer.start({ jetstream: true });
    return () => nats[Symbol.asyncDispose]();
  });

  testLoading(node);

  test("the installed command runs the simulator on the newest Node.js LTS release", async () => {
    const words = [join(installed, "dist/cli/main.js"), "sim", "--seeds", "1", "--jobs", "1", "--json"];
    expect(JSON.parse((await run(node, words, LIMITED)).stdout)).toMatchObject({ seeds: 1, violations: [] });
  });

  test.concurrent.for<[string, () => readonly string[], unknown]>([
    ["leases", () => ["jetstream", nats.url], { whileHeld: "NAME_TAKEN", isTokenHigher: true }],
    ["stores", () => ["files", join(project, "states")], { items: ["milk", "tea"], alarms: ["home"] }],
    ["context", () => [], ["none", "none"]],
    ["http", () => [], { meta: { floor: 2 }, page: 200 }],
    ["socket-io", () => [], { answers: [42], servers: 1 }],
    ["nats", () => [], { answer: 42 }],
    ["otel", () => [], { answer: 42 }],
    ["channels", () => [], { line: "ann: hi", codes: [1007, 1009, 1012] }],
    ["channels-client", () => [], { status: "stale" }],
    ["testing", () => [], { answer: 42, seeds: 1 }],
  ])(
    "the smoke test program %s.mjs runs against the installed npm package",
    async ([name, words, result], { expect }) => {
      const { stdout } = await run(node, [`${name}.mjs`, nats.url, ...words()], { cwd: project, ...LIMITED });
      expect(JSON.parse(stdout)).toEqual(result);
    },
  );
});
