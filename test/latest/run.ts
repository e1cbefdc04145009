// Runs each sub-path in a project with the newest packages, plain and minified: `run.ts [ARCHIVE | BUILT_CHECKOUT]`.
import { deepStrictEqual } from "node:assert";
import { execFile } from "node:child_process";
import { cp, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import manifest from "../../package.json" with { type: "json" };
import { TEST_PATH } from "../../scripts/test-needs.ts";
import { freePort } from "../support/network/free-port.ts";
import { NatsServer } from "../support/servers/nats-server.ts";
import { PostgresServer } from "../support/servers/postgres-server.ts";
import { RedisServer } from "../support/servers/redis-server.ts";
import { S3Server } from "../support/servers/s3-server.ts";
import { installProject, minify } from "./project.ts";

const run = promisify(execFile);

/** Stops a program that hangs. */
const PROGRAM_MS = 90_000;
/** A crash prints its line of source, which is most of a minified bundle. */
const OUTPUT_BYTES = 64 * 2 ** 20;
const SHOWN_CHARACTERS = 1_500;

type Server = "files" | "jetstream" | "postgres" | "redis" | "s3";
type Check = readonly [program: string, expected: unknown, server?: Server];

const STORED = { items: ["milk", "tea"], alarms: ["home"] };
const LEASED = { whileHeld: "NAME_TAKEN", isTokenHigher: true };
const PROBLEMS = ["BAD_JSON", "BAD_REQUEST", "METHOD_NOT_ALLOWED", "NOT_FOUND"];
const CHECKS: readonly Check[] = [
  ["errors.mjs", { renamed: [], name: "InvalidArgumentError" }],
  ["http.mjs", { meta: { floor: 2 }, page: 200 }],
  ["http-requests.mjs", { hasMessage: true, problems: PROBLEMS, statuses: [200, 200] }],
  ["channels.mjs", { line: "ann: hi", codes: [1007, 1009, 1012] }],
  ["live.mjs", { items: ["websocket", "longpoll"], codes: ["INVALID_ARGUMENT", "INVALID_ARGUMENT"] }],
  ["nats.mjs", { answer: 42 }],
  ["nats-3.mjs", { answer: 42 }],
  ["socket-io-client.mjs", [42]],
  ["spans.mjs", { isChild: true }],
  ["testing.mjs", { answer: 42, seeds: 1 }],
  ["stores.mjs", STORED, "files"],
  ["stores.mjs", STORED, "postgres"],
  ["stores.mjs", STORED, "redis"],
  ["stores.mjs", STORED, "s3"],
  ["leases.mjs", LEASED, "jetstream"],
  ["leases.mjs", LEASED, "postgres"],
  ["leases.mjs", LEASED, "redis"],
];

/** Runs the checks against new servers. With `flags` for esbuild, it minifies each program first. */
async function runChecks(title: string, checks: readonly Check[], flags?: readonly string[]): Promise<void> {
  await using nats = await NatsServer.start({ jetstream: true });
  await using redis = await RedisServer.forObjects();
  await using postgres = await PostgresServer.start();
  await using s3 = await S3Server.start();
  // Outside the project, so that a bundle cannot load an installed package.
  const cwd = await mkdtemp(join(folder, "run-"));
  const addresses: Record<Server, string> = {
    files: join(cwd, "states"),
    jetstream: nats.url,
    postgres: postgres.url,
    redis: redis.url,
    s3: JSON.stringify({ ...s3.clientSettings, bucket: s3.bucket }),
  };
  for (const [program, expected, server] of checks) {
    const label = `${program}${server === undefined ? "" : ` ${server}`} (${title})`;
    const file = join(flags === undefined ? project : cwd, program);
    const words = [file, nats.url, ...(server === undefined ? [] : [server, addresses[server]])];
    await report(label, async () => {
      if (flags !== undefined) await minify(project, program, file, flags);
      const options = { cwd, timeout: PROGRAM_MS, killSignal: "SIGKILL", maxBuffer: OUTPUT_BYTES } as const;
      deepStrictEqual(JSON.parse((await run(process.execPath, words, options)).stdout), expected);
    });
  }
}

/** Runs the server of `examples/stream-an-answer` with the official MCP SDK, on three nodes. */
async function checkMcp(responses: "events" | "json"): Promise<void> {
  await cp("examples/stream-an-answer/sessions.mjs", join(project, "sessions.mjs"));
  let server = await readFile("examples/stream-an-answer/mcp.mjs", "utf8");
  if (responses === "json")
    server = server
      .replace("sessionIdGenerator:", "enableJsonResponse: true, $&")
      .replace("relatedRequestId: requestId", "");
  await writeFile(join(project, "mcp.mjs"), server);
  await using nats = await NatsServer.start();
  const ports = [await freePort(), await freePort(), await freePort()].map(String);
  const words = ["mcp-client.mjs", nats.url, ...ports];
  const { stdout } = await run(process.execPath, words, { cwd: project, timeout: PROGRAM_MS });
  const heard = ports.flatMap(() => [...(responses === "json" ? [] : [1]), "Your name?", "Hello, Ann"]);
  deepStrictEqual(JSON.parse(stdout), { heard, reconnect: 200, afterKill: "Hello, Ann", afterEnd: 404 });
}

async function report(label: string, check: () => Promise<void>): Promise<void> {
  try {
    await check();
    console.log(`ok ${label}`);
  } catch (error) {
    process.exitCode = 1;
    console.log(`FAILED ${label}\n${String(error).slice(-SHOWN_CHARACTERS)}`);
  }
}

async function uncheckedSubPaths(): Promise<string[]> {
  const code = (
    await Promise.all(CHECKS.map(([program]) => readFile(join(project, program), "utf8")))
  ).join();
  return Object.keys(manifest.exports).filter((path) => !code.includes(`"rollcall${path.slice(1)}"`));
}

process.env["PATH"] = TEST_PATH;
const folder = await mkdtemp(join(tmpdir(), "rollcall-latest-"));
const project = join(folder, "project");
try {
  console.log(await installProject(project, resolve(process.argv[2] ?? ".")));
  deepStrictEqual(await uncheckedSubPaths(), ["./package.json"]);
  for (const responses of ["events", "json"] as const)
    await report(`mcp.mjs of the guide (${responses})`, () => checkMcp(responses));
  const withRedis = CHECKS.filter(([, , server]) => server === "redis");
  await Promise.all([
    runChecks("plain", CHECKS),
    runChecks("minified", CHECKS, []),
    // Unlike its successor, ioredis 5 names its errors after their classes.
    runChecks("minified, ioredis 5", withRedis, ["--alias:ioredis=ioredis-5"]),
  ]);
  console.log(process.exitCode === 1 ? "Some checks failed." : "All checks passed.");
} finally {
  await rm(folder, { recursive: true });
}
