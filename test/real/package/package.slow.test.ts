import { execFile } from "node:child_process";
import { cp, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { nkeys } from "nats";
import { createServer } from "vite";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import manifest from "../../../package.json" with { type: "json" };
import { findProgram } from "../../../scripts/optional-programs.ts";
import { openBrowser } from "../../support/browser/chromium.ts";
import { says, visit } from "../../support/browser/page-visit.ts";
import { CHANNEL_MISUSES, CHANNEL_PROGRAMS } from "../../support/channels/sample-programs.ts";
import { freePort } from "../../support/network/free-port.ts";
import { describeWith } from "../../support/optional.ts";
import { PackedArchive } from "../../support/package/packed-archive.ts";
import { SHORT_LIVED_FLAGS, TEST_WORKER_FLAGS } from "../../support/processes/node-flags.ts";
import { OsProcess } from "../../support/processes/os-process.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import { PostgresServer } from "../../support/servers/postgres-server.ts";
import { RedisServer } from "../../support/servers/redis-server.ts";
import { SeaweedFsServer } from "../../support/servers/seaweedfs-server.ts";

const run = promisify(execFile);
const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
const BIN = join(ROOT, "node_modules", ".bin");

let archive: PackedArchive;
/** The folder of a user's project, with the package and all its dependencies installed. */
let program: string;
let nats: NatsServer;
let redis: RedisServer;
let postgres: PostgresServer;
let weed: SeaweedFsServer | undefined;

// Starts first, so that the other tests run while SeaweedFS warms up.
beforeAll(async () => {
  const command = findProgram("weed");
  [nats, redis, postgres, weed] = await Promise.all([
    NatsServer.start({ jetstream: true }),
    RedisServer.forObjects(),
    PostgresServer.start(),
    command === undefined ? undefined : SeaweedFsServer.start(command),
  ]);
  return () => Promise.all([nats, redis, postgres, weed].map((server) => server?.[Symbol.asyncDispose]()));
});

beforeAll(async () => {
  archive = await PackedArchive.create();
  const { dependencies, optionalDependencies } = manifest;
  program = await archive.install([
    ...Object.keys({ ...dependencies, ...optionalDependencies }),
    "@types/node",
    "ioredis",
    "@aws-sdk/client-s3",
    "@opentelemetry/api",
    "pg",
    "@types/pg",
    "socket.io",
    "socket.io-adapter",
  ]);
  // Puts the command where npx looks for it.
  await run("npm", ["rebuild", "--ignore-scripts", "rollcall"], { cwd: program });
  await cp(new URL("programs", import.meta.url), program, { recursive: true });
});

afterAll(() => archive.remove());

const rollcall = (folder: string, ...words: readonly string[]) =>
  run(process.execPath, [
    ...TEST_WORKER_FLAGS,
    join(folder, "node_modules/rollcall/dist/cli/main.js"),
    ...words,
  ]).catch((error) => error);

test("the npm archive contains only runtime files, documentation and examples", async () => {
  const files = await readdir(join(program, "node_modules", "rollcall"), { recursive: true });
  for (const page of ["options.md", "live-page.png", join("guides", "frameworks.md")])
    expect(files).toContain(join("docs", page));
  expect(
    files.filter((name) =>
      /\.ts\.map$|^dist.*(?<!\.d)\.ts$|\.tgz$|^src|^docs.internals|\.built-of$/.test(name),
    ),
  ).toStrictEqual([]);
});

/** Words that the compiler adds: the import extension, and keywords in the code for `using` and parameter properties. */
const GENERATED = "js export this const try catch finally void true false if await".split(" ");

// TypeScript 7.0.2 turns the property in `{ Bucket: name }` into `_a` inside a private method of `class Bucket`. Other
// tests would miss that, because they use another compiler.
test("compiling the TypeScript sources introduces no unexpected identifiers", async () => {
  const namesIn = (code: string): readonly string[] => code.match(/\b[A-Za-z_]\w*/g) ?? [];
  // The build embeds other files into this one.
  const isCompiled = (file: string): boolean =>
    /(?<!\.d)\.ts$/.test(file) && file !== join("addons", "http", "files.ts");
  const files = (await readdir(join(ROOT, "src"), { recursive: true })).filter(isCompiled);
  const invented: string[] = [];
  for (const file of files) {
    const source = await readFile(join(ROOT, "src", file), "utf8");
    const compiled = await readFile(join(ROOT, "build", file.replace(/\.ts$/, ".js")), "utf8");
    const code = compiled.replace(/^\/\/# sourceMappingURL=.*/m, "");
    // What the compiler writes for `using`: two functions at the top of the file, and numbered variables.
    const helpers = /^var __addDisposableResource.*?^\}\);$/ms.exec(code)?.[0] ?? "";
    const known = new Set([...GENERATED, ...namesIn(source), ...namesIn(helpers)]);
    const isNew = (name: string): boolean => !known.has(name) && !/^(e|env|result)_\d+$/.test(name);
    invented.push(
      ...namesIn(code)
        .filter(isNew)
        .map((name) => `${file}: ${name}`),
    );
  }
  expect(files.length).toBeGreaterThan(100);
  expect(invented).toEqual([]);
});

test.each([
  ["import", "program.mjs", 'import { startNode } from "rollcall";'],
  ["require", "program.cjs", 'const { startNode } = require("rollcall");'],
])("a program can load the installed package with %s", async (_, name, line) => {
  await writeFile(join(program, name), `${line}\nconsole.log(typeof startNode);\n`);
  const { stdout } = await run(process.execPath, [join(program, name)]);
  expect(stdout).toBe("function\n");
});

test("the package's main entry point loads without socket.io-adapter installed", async () => {
  const bare = await archive.install(Object.keys(manifest.dependencies));
  const source = `const { startNode } = await import("rollcall");
const missing = await import("rollcall/socket.io").catch((error) => error.message);
console.log(typeof startNode, missing);`;
  const { stdout } = await run(process.execPath, ["--input-type=module", "-e", source], { cwd: bare });
  expect(stdout).toMatch(/^function Cannot find package 'socket.io-adapter'/);
});

test("importing the package loads few files, and no CommonJS or other package", async () => {
  const { stdout } = await run(process.execPath, ["loaded.mjs"], { cwd: program });
  const files = (JSON.parse(stdout) as string[]).map((url) => url.split("/node_modules/").at(-1) ?? "");
  expect(files).toContain("rollcall/dist/index.js");
  expect(files.length).toBeLessThan(10);
  expect(files.filter((file) => !/^rollcall\/.*\.js$/.test(file))).toEqual([]);
});

test("no large file of the package has an import(), which tsx would rewrite", async () => {
  const chunks = await Promise.all(
    (await readdir("dist/chunks"))
      .filter((name) => name.endsWith(".js"))
      .map(async (name) => ({ name, text: await readFile(join("dist/chunks", name), "utf8") })),
  );
  const large = chunks.filter(({ text }) => text.length > 1_000_000);
  expect(large).not.toEqual([]);
  expect(large.filter(({ text }) => /(await|return) import\(/.test(text)).map(({ name }) => name)).toEqual(
    [],
  );
});

test("the bundle keeps the names of classes and functions, also in stack traces", async () => {
  const source = `const library = await import("rollcall");
const renamed = Object.entries(library).filter(([name, value]) => name.endsWith("Error") && value.name !== name);
const { stack } = await library.startNode({}).catch((error) => error);
console.log(JSON.stringify({ renamed, stack }));`;
  const { stdout } = await run(process.execPath, ["--input-type=module", "-e", source], { cwd: program });
  expect(JSON.parse(stdout)).toEqual({ renamed: [], stack: expect.stringContaining("at parseOptions ") });
});

test("startNode without a bus in production ends the program with the fix", async () => {
  const source = `import { startNode } from "rollcall";
await startNode({ cluster: "forgotten" });
`;
  const file = join(program, "forgotten.mjs");
  await writeFile(file, source);
  const env = { NODE_ENV: "production" };
  await expect(run(process.execPath, [file], { env })).rejects.toThrow(
    "Set NATS_URL, and pass optionsFromEnvironment() to startNode().",
  );
});

describe("the installed rollcall command", () => {
  test("npx finds the installed rollcall command", async () => {
    const { stdout } = await run("npx", ["rollcall", "--help"], { cwd: program });
    expect(stdout).toContain("Usage: rollcall");
  });

  test("the installed command runs the simulator and the demo", async () => {
    const sim = await rollcall(program, "sim", "--seeds", "1", "--jobs", "1", "--json");
    expect(JSON.parse(sim.stdout)).toMatchObject({ seeds: 1, violations: [] });
    expect(await rollcall(program, "demo", "--help")).toMatchObject({
      stdout: expect.stringContaining("Usage: rollcall demo"),
    });
  });

  test("the command line loads no subcommand's code for help, --version or a mistyped command", async () => {
    const bare = await archive.install(["commander", "picocolors"]);
    expect(await rollcall(bare, "--version")).toMatchObject({ stdout: `${manifest.version}\n` });
    expect(await rollcall(bare, "serve", "--help")).toMatchObject({
      stdout: expect.stringContaining("--port"),
    });
    expect(await rollcall(bare, "nams")).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("Did you mean names?"),
    });
    expect(await rollcall(bare, "serve", "--port", "x")).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("--port"),
    });
    expect(await rollcall(bare, "names")).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("npm install --include=optional"),
    });
  });
});

describe("type declarations", () => {
  const USES = `
import { createServer } from "node:http";
import { Pool } from "pg";
import { startNode, type ClusterNode } from "rollcall";
import { createChannels } from "rollcall/channels";
import { startService } from "rollcall/http";
import { jetstreamLeases } from "rollcall/jetstream";
import { postgresObjects } from "rollcall/postgres";
import { redisLeases, redisObjects } from "rollcall/redis";
import { s3Objects } from "rollcall/s3";
import { adapterOf, createAdapter, createEmitter } from "rollcall/socket.io";
import { simulate } from "rollcall/testing";
import { Server } from "socket.io";

export function chat(node: ClusterNode): number {
  const io = new Server(createServer(), { adapter: createAdapter(node) });
  createEmitter(node).to("lobby").emit("said", "hi");
  return adapterOf(io).socketCount("lobby") + adapterOf(io.of("/orders")).stats().servers;
}

export const channels = (node: ClusterNode) =>
  createChannels(node, { connect: () => ({ id: "ann", admin: true }) })
    .channel("room:*", { accepts: {}, emits: {}, on: {}, join: ({ user }) => user.admin })
    .attach(createServer());

export async function start(): Promise<string> {
  const node: ClusterNode = await startNode({ cluster: "types", leases: redisLeases(["redis://a"]) });
  return (await startService(node)).url;
}
export const others = [jetstreamLeases, simulate, redisObjects("redis://a"), postgresObjects(new Pool()), s3Objects];

export async function typed(node: ClusterNode): Promise<string> {
  interface Said { readonly word: string }
  const typed = node.spawn(({ word }: Said) => word.length);
  const length: number = await node.call(typed, { word: "hi" });
  const host = node.names.whereis<{ host: string }>("web")?.meta.host;
  const room = node.groups.members<{ room: string }>("chat").map(({ meta }) => meta.room);
  // Without types all is as it was, also for a handler that uses its own process.
  const plain = node.spawn(() => node.groups.leave("chat", plain));
  const left: boolean = await node.call(plain, "leave");
  return [length + 1, host, room, left].join();
}
`;

  test.each(["node16", "nodenext", "preserve"])(
    "the package's type declarations resolve and compile with the module setting %s",
    async (module) => {
      const file = join(program, `${module}.mts`);
      await writeFile(file, USES);
      const words = ["--noEmit", "--strict", "--target", "es2022", "--lib", "es2023,esnext.disposable,dom"];
      const { stdout } = await run(
        join(BIN, "tsc"),
        [...words, "--skipDefaultLibCheck", "--singleThreaded", "--types", "node", "--module", module, file],
        {
          cwd: program,
        },
      ).catch((error) => error);
      expect(stdout).toBe("");
    },
  );

  test("a program can add an overload to ClusterNode by module augmentation", async () => {
    const source = `import type { ClusterNode, createPubSub } from "rollcall";
declare module "rollcall" {
  interface ClusterNode {
    call(to: { name: "billing" }, message: { cents: number }): Promise<string>;
  }
}
export const added = async (node: ClusterNode) => (await node.call({ name: "billing" }, { cents: 1 })).length;
export const original = (node: ClusterNode) => node.call({ name: "other" }, 1);
export const whole = (node: Parameters<typeof createPubSub>[0]): ClusterNode => node;
`;
    await writeFile(join(program, "augments.mts"), source);
    const words = "--noEmit --strict --skipLibCheck --types node --module nodenext augments.mts".split(" ");
    const { stdout } = await run(join(BIN, "tsc"), words, { cwd: program }).catch((error) => error);
    expect(stdout).toBe("");
  });

  test("a dependent library can emit type declarations that refer to ClusterNode", async () => {
    const source = `import { type ClusterNode, defineService, type Protocol, type RegistryDefinition } from "rollcall";
import { connect } from "rollcall/channels/client";
import { adapterOf, createAdapter } from "rollcall/socket.io";
export const adapter = (node: ClusterNode) => createAdapter(node);
export const adapterStats = (server: Parameters<typeof adapterOf>[0]) => adapterOf(server).stats();
export const { connection } = connect("/socket");
export const namesOf = <P extends Protocol>(node: ClusterNode, names: RegistryDefinition<"names", P>) => node.names.of(names);
export const Prices = defineService("prices", { reads: { quote: (_, sku: string) => 1, echo: <T,>(_: unknown, x: T) => x } });
export const callsGenericMethod = (node: ClusterNode) => node.service(Prices).echo("hello");
export const parts = (node: ClusterNode) => ({ ...node.stats(), spawn: node.spawn, singleton: node.singleton });
`;
    await writeFile(join(program, "emits.mts"), source);
    const words = "--noEmit --declaration --strict --skipLibCheck --types node --module nodenext emits.mts";
    const { stdout } = await run(join(BIN, "tsc"), words.split(" "), { cwd: program }).catch(
      (error) => error,
    );
    expect(stdout).toBe("");
  });

  test("the package manifest passes publint and Are the Types Wrong", async () => {
    const own = join(program, "node_modules", "rollcall");
    const { stdout } = await run(join(BIN, "publint"), ["run", own, "--pack", "false", "--strict"]);
    expect(stdout).toContain("All good!");
    // `require` gets an ES module. Node.js supports that, but older versions of TypeScript do not.
    await run(process.execPath, [
      ...TEST_WORKER_FLAGS,
      join(BIN, "attw"),
      archive.file,
      "--profile",
      "esm-only",
    ]);
  });
});

describe("channels in a browser", () => {
  let folder: string;
  let port: number;
  let compiled: string;
  let open: (page: string) => ReturnType<typeof visit>;

  const tsc = (...words: readonly string[]) =>
    run(
      join(BIN, "tsc"),
      ["--strict", "--module", "nodenext", "--skipDefaultLibCheck", "--singleThreaded", ...words],
      { cwd: folder },
    )
      .catch((error) => error)
      .then(({ stdout }) => stdout as string);
  const serve = async (name: string) => {
    const { NATS_URL: _, ...env } = process.env;
    return new OsProcess([join(folder, name)], {
      cwd: folder,
      env: { ...env, ROLLCALL_BUS_PORT: `${await freePort()}` },
    });
  };

  beforeAll(async () => {
    const { dependencies, optionalDependencies } = manifest;
    folder = await archive.install([
      ...Object.keys({ ...dependencies, ...optionalDependencies }),
      "@types/node",
      "react",
      "react-dom",
    ]);
    port = await freePort();
    await writeFile(join(folder, "package.json"), '{"type": "module"}');
    for (const [name, source] of Object.entries({ ...CHANNEL_PROGRAMS, "misuses.ts": CHANNEL_MISUSES })) {
      const onFreePorts = source
        .replace("listen(3000)", `listen(${port}, "127.0.0.1")`)
        .replace("startNode({", 'startNode({bus: (await import("rollcall")).busFromEnvironment(), ');
      await writeFile(join(folder, name), onFreePorts);
      const script = `<link rel="icon" href="data:,"><script type="module" src="${name}"></script>`;
      if (name.includes("-page")) await writeFile(join(folder, name.replace(/-page.*/, ".html")), script);
    }
    // Without `changeOrigin`, so that `Host` still matches `Origin`.
    const proxy = { "/socket": { target: `http://127.0.0.1:${port}`, ws: true } };
    const server = { host: "127.0.0.1", port: await freePort(), strictPort: true, watch: null, proxy };
    const vite = await createServer({ root: folder, configFile: false, logLevel: "silent", server });
    const compiling = tsc("--types", "node", "chat-page.ts", "todos-page.ts", "misuses.ts");
    const [browser] = await Promise.all([openBrowser(), vite.listen()]);
    compiled = await compiling;
    open = (page) => visit(browser, `http://127.0.0.1:${server.port}/${page}.html`);
    return () => browser.close().then(() => vite.close());
  });

  test("the channel examples compile against the installed package, and misuses do not", () => {
    expect(compiled).toBe("");
  });

  test("the channel client's type declarations need no other package", async () => {
    await writeFile(join(folder, "alone.ts"), 'export { connect } from "rollcall/channels/client";');
    const files = (await tsc("--noEmit", "--listFiles", "--lib", "es2020", "alone.ts")).trim().split("\n");
    expect(
      files.filter((file) => !/\/lib\.[\w.]+$|alone|dist\/(addons\/)?channels.client/.test(file)),
    ).toEqual([]);
  });

  test("the chat example runs in a browser with the installed package", async () => {
    await using _server = await serve("chat.js");
    const { page, problems } = await open("chat");
    await page.mouse.click(1, 1);
    await says(page, "body", "ann: hi");
    expect(problems.filter((text) => !text.includes("WebSocket connection"))).toEqual([]);
  });

  test("the todo list example survives a restart, also with React and long polling", async () => {
    await using first = await serve("todos.js");
    const [{ page: plain }, { page: react }] = await Promise.all([open("todos"), open("react")]);
    await says(react, "body", "live:");
    await plain.mouse.click(1, 1);
    await says(react, "body", "live: milk");
    const sent: string[] = [];
    await react.routeWebSocket(/\/socket\//, (socket) => socket.close());
    react.on("request", (request) => sent.push(request.postData() ?? ""));
    await react.reload();
    await says(react, "body", "live: milk");
    expect(sent.join().match(/phx_join|phx_leave/g)).toEqual(["phx_join"]);
    await first.kill();
    await says(react, "body", "stale: milk");
    await using _second = await serve("todos.js");
    await says(react, "body", "live: milk");
    await react.click("button");
    await says(react, "body", /^live: milk,tea$/);
    await says(plain, "body", /^milk tea$/);
  });
});

describe.concurrent("programs that use the installed package", () => {
  /** Kills a hung program before the test runner times out and leaks it. */
  const CHATTED = { line: "ann: hi", codes: [1007, 1009, 1012] };
  const PROGRAM_MS = 300_000;
  const STORED = { items: ["milk", "tea"], alarms: ["home"] };

  /** Runs a command in the folder of the installed package, and parses what it prints. */
  async function resultOf(command: string, ...words: readonly string[]): Promise<unknown> {
    // Disables telemetry and update checks in Bun and Deno, and keeps their caches in this folder.
    const quiet = { DO_NOT_TRACK: "1", DENO_NO_UPDATE_CHECK: "1", BUN_RUNTIME_TRANSPILER_CACHE_PATH: "0" };
    const env = { ...process.env, ...quiet, DENO_DIR: join(program, ".deno") };
    const options = { cwd: program, env, timeout: PROGRAM_MS, killSignal: "SIGKILL" } as const;
    return JSON.parse((await run(command, words, options)).stdout);
  }
  const node = (...words: readonly string[]) => resultOf(process.execPath, ...SHORT_LIVED_FLAGS, ...words);

  test("every sub-path of the package is imported by a test program", async () => {
    const names = await readdir(new URL("programs", import.meta.url));
    const code = (await Promise.all(names.map((name) => readFile(join(program, name), "utf8")))).join();
    const paths = Object.keys(manifest.exports).filter((path) => path !== "./package.json");
    expect(paths.filter((path) => !code.includes(`"rollcall${path.slice(1)}"`))).toEqual([]);
  });

  test.each([
    ["memory", () => ""],
    ["files", () => join(program, "states")],
    ["redis", () => redis.url],
    ["postgres", () => postgres.url],
  ])("the installed package saves, moves and reads an object with the %s store", async (kind, address) => {
    expect(await node("stores.mjs", nats.url, kind, address())).toEqual(STORED);
  });

  describeWith("weed", "with SeaweedFS", () => {
    test("the installed package saves an object, moves it to another node and reads it with the S3 store", async () => {
      const address = JSON.stringify({ ...weed?.clientSettings, bucket: weed?.bucket });
      expect(await node("stores.mjs", nats.url, "s3", address)).toEqual(STORED);
    });
  });

  test.each([
    ["redis", () => redis.url],
    ["jetstream", () => nats.url],
    ["postgres", () => postgres.url],
  ])("the installed package grants a lease to one holder at a time (%s)", async (kind, address) => {
    const result = await node("leases.mjs", nats.url, kind, address());
    expect(result).toEqual({ whileHeld: "NAME_TAKEN", isTokenHigher: true });
  });

  test("the installed package logs in with an NKey", async () => {
    const pair = nkeys.createUser();
    await using server = await NatsServer.start({
      // On a busy machine, loading the signing code can take longer than the default of 2 s.
      config: `authorization { timeout: 60, users: [ { nkey: ${pair.getPublicKey()} } ] }`,
    });
    expect(await node("nkey.mjs", server.url, new TextDecoder().decode(pair.getSeed()))).toEqual({
      answer: 42,
    });
  });

  test("message handlers do not inherit the async context of the request that first imported the package", async () => {
    expect(await node("context.mjs", nats.url)).toEqual(["none", "none"]);
  });

  test("the installed package's HTTP add-on serves registered names and the live page", async () => {
    expect(await node("http.mjs", nats.url)).toEqual({ meta: { floor: 2 }, page: 200 });
  });

  test("the installed package's Socket.IO adapter connects two servers", async () => {
    expect(await node("socket-io.mjs", nats.url)).toEqual({ answers: [42], servers: 1 });
  });

  test("the installed package's OpenTelemetry add-on works without an OpenTelemetry SDK", async () => {
    expect(await node("otel.mjs", nats.url)).toEqual({ answer: 42 });
  });

  test("the installed package's channel server runs a chat, and shuts down when its node drains", async () => {
    expect(await node("channels.mjs", nats.url)).toEqual(CHATTED);
  });

  test("the installed package's browser client for channels also loads in Node.js", async () => {
    expect(await node("channels-client.mjs")).toEqual({ status: "stale" });
  });

  test("the installed package's testing module runs a simulated cluster", async () => {
    expect(await node("testing.mjs")).toEqual({ answer: 42, seeds: 1 });
  });

  for (const [runtime, ...words] of [
    ["bun", "--no-install"],
    ["deno", "run", "--allow-all", "--cached-only", "--node-modules-dir=manual"],
  ] as const)
    describeWith(runtime, runtime, (command) => {
      test.each(["embedded", "NATS"])(
        "a cluster node running on Bun or Deno makes calls over the %s bus",
        async (bus) => {
          const address = bus === "NATS" ? nats.url : `${await freePort()}`;
          const folder = await archive.newFolder();
          const result = await resultOf(command, ...words, "calls.mjs", runtime, address, folder);
          expect(result).toEqual({ doubled: 42, counts: [1, 2] });
        },
      );

      test("a Bun or Deno server serves channels over a WebSocket", async () => {
        const result = await resultOf(command, ...words, "channels.mjs", nats.url);
        expect(result).toEqual(CHATTED);
      });
    });
});
