import { cp, mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { optionsFromEnvironment, startNode } from "../../../src/index.ts";
import { codeOf } from "../../support/docs/doc-reader.ts";
import { eventually, pause, WAIT_TIMEOUT_MS } from "../../support/eventually.ts";
import { freePort } from "../../support/network/free-port.ts";
import { describeWith } from "../../support/optional.ts";
import { OsProcess } from "../../support/processes/os-process.ts";
import { makeCertificates } from "../../support/servers/certificates.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import { RedisServer } from "../../support/servers/redis-server.ts";

type Command = readonly [string, ...string[]];
type Simulated = { startMs: number; endMs: number; temporal?: number[]; uuid?: string };

const RUNTIMES = [
  ["node-26"],
  ["bun", "--no-install"],
  ["deno", "run", "--allow-all", "--no-lock", "--cached-only", "--node-modules-dir=manual"],
] as const;

/** Inside the clone, where a program can import the package by its name. */
let folder: string;

beforeAll(async () => {
  await mkdir(".tmp", { recursive: true });
  folder = await mkdtemp(resolve(".tmp/runtimes-"));
  await writeFile(join(folder, "app.mjs"), codeOf(await readFile("README.md", "utf8")).files[0] ?? "");
  await cp(new URL("runtimes", import.meta.url), folder, { recursive: true });
  // Bun would follow the `paths` of the clone's tsconfig.json, and run the sources in place of the build.
  await writeFile(join(folder, "tsconfig.json"), "{}");
  return () => rm(folder, { recursive: true });
});

function start(command: Command, words: readonly string[], variables: NodeJS.ProcessEnv): OsProcess {
  // Disables telemetry and update checks in Bun and Deno, and keeps their caches in this folder.
  const quiet = { DO_NOT_TRACK: "1", DENO_NO_UPDATE_CHECK: "1", BUN_RUNTIME_TRANSPILER_CACHE_PATH: "0" };
  const env = { PATH: process.env["PATH"], ...quiet, DENO_DIR: join(folder, "deno"), ...variables };
  return new OsProcess(words, { cwd: folder, env }, command);
}

/** Runs a program, which must exit by itself, and parses what it prints. */
async function resultOf<T>(command: Command, name: string, variables: NodeJS.ProcessEnv = {}): Promise<T> {
  const bus = { ROLLCALL_BUS_PORT: `${await freePort()}` };
  await using program = start(command, [`${name}.mjs`], { ...bus, ...variables });
  expect(await program.ended(), program.output).toBe(0);
  return JSON.parse(program.stdout);
}

test("a node ignores the fake timers of node:test if they are enabled after the import", async () => {
  expect(await resultOf([process.execPath], "node-fake-timers")).toBe("TIMEOUT");
});

describeWith("bun", "bun test", (bun) => {
  test("fake timers stop a node's timers", async () => {
    const bus = { ROLLCALL_BUS_PORT: `${await freePort()}` };
    await using program = start([bun, "test"], ["./bun-fake-timers.mjs"], bus);
    expect(await program.ended(), program.output).toBe(0);
    expect(JSON.parse(program.lines.at(-1) ?? "")).toEqual({ real: "TIMEOUT", fake: "waiting" });
  });
});

describeWith("deno", "deno without --allow-all", (deno) => {
  test("a node starts after Node.js has written the key of the embedded bus", async () => {
    await resultOf([process.execPath], "stacks");
    const permissions = ["read", "write", "net", "env", "sys"].map((name) => `--allow-${name}`);
    const flags = ["--no-prompt", "--no-lock", "--cached-only", "--node-modules-dir=manual"];
    expect(await resultOf([deno, "run", ...permissions, ...flags], "stacks")).toContain("call");
  });
});

test("workers of node:cluster take turns on a shared probe port, but not on their own ports", async () => {
  const PROBE_PORTS = [await freePort(), await freePort(), await freePort()].join();
  expect(await resultOf([process.execPath], "cluster-probes", { PROBE_PORTS })).toEqual([2, 1, 1]);
});

for (const [runtime, ...flags] of RUNTIMES)
  describeWith(runtime, runtime, (program) => {
    const command: Command = [program, ...flags];

    test("the README's program survives a restart of NATS, and replaces a killed leader", async () => {
      await using nats = await NatsServer.start();
      const startCopy = () => start(command, ["app.mjs"], { NATS_URL: nats.url });
      await using leader = startCopy();
      await leader.says(`PID ${leader.pid} leads`);
      await using second = startCopy();
      await leader.says(`PID ${second.pid} joined`);

      await nats.kill();
      // A program that nothing keeps alive exits during this outage.
      await pause(2_000);
      await nats.run();
      await using node = await startNode(optionsFromEnvironment({ NATS_URL: nats.url }));
      for (const copy of [leader, second]) expect(copy.hasEnded, copy.output).toBe(false);
      await eventually(() => node.groups.count("everyone") === 2);
      await node.call({ name: "leader" }, "after the restart", { timeoutMs: WAIT_TIMEOUT_MS });
      await leader.says("after the restart");

      await leader.kill();
      await second.says(`PID ${second.pid} leads`);
    });

    test("a node uses TLS when the server asks for it", async () => {
      const { ca, cert, key } = makeCertificates(folder);
      const config = `tls { cert_file: "${cert}", key_file: "${key}", timeout: 60 }`;
      await using nats = await NatsServer.start({ config });
      expect(await resultOf(command, "tls", { NATS_URL: nats.url, NODE_EXTRA_CA_CERTS: ca })).toBe(200_000);
    });

    test("a node refuses a trusted certificate that was issued for another name", async () => {
      const { ca, cert, key } = makeCertificates(folder, "other", "DNS:other.example");
      const config = `tls { cert_file: "${cert}", key_file: "${key}", timeout: 60 }`;
      await using nats = await NatsServer.start({ config });
      await using program = start(command, ["tls.mjs"], { NATS_URL: nats.url, NODE_EXTRA_CA_CERTS: ca });
      expect(await program.ended()).toBe(1);
      expect(program.output).toMatch(/certificate/);
    });

    test.each([
      ["IP:127.0.0.1", /^connected$/],
      ["DNS:other.example", /certificate/],
    ])("Redis and JetStream check the name in a certificate for %s", async (altNames, expected) => {
      const { ca, cert, key } = makeCertificates(folder, "stores", altNames);
      const port = await freePort();
      await using _redis = await RedisServer.start({
        config: `tls-port ${port}\ntls-cert-file ${cert}\ntls-key-file ${key}\ntls-auth-clients no`,
      });
      const config = `tls { cert_file: "${cert}", key_file: "${key}", timeout: 60 }`;
      await using nats = await NatsServer.start({ config, jetstream: true });
      const variables = { REDIS: `rediss://127.0.0.1:${port}`, JETSTREAM: nats.url, NODE_EXTRA_CA_CERTS: ca };
      expect(await resultOf(command, "tls-stores", variables)).toEqual(
        Array(2).fill(expect.stringMatching(expected)),
      );
    });

    test("the stack of a failed request names the caller", async () => {
      expect(await resultOf(command, "stacks")).toEqual(["call", "register", "waitFor", "service", "object"]);
    });

    test("a file store lists its keys", async () => {
      expect(await resultOf(command, "listing", { STATES: join(folder, `states-${runtime}`) })).toEqual([
        "a",
      ]);
    });

    test("simulate controls Web Crypto and the runtime's newer functions", async () => {
      const [first, again, other] = await resultOf<[Simulated, Simulated, Simulated]>(command, "simulation");
      expect(first.endMs).toBe(first.startMs);
      expect(again).toEqual(first);
      // conda-forge builds Node.js 26 without Temporal.
      if (runtime === "deno" || first.temporal) expect(first.temporal).toEqual(Array(4).fill(first.endMs));
      if (runtime !== "node-26") return;
      expect(first.uuid).toMatch(/^[\da-f]{8}-[\da-f]{4}-7[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/);
      expect(Number(`0x${first.uuid?.slice(0, 13).replace("-", "")}`)).toBe(first.endMs);
      expect(other.uuid?.slice(14)).not.toBe(first.uuid?.slice(14));
    });

    if (runtime === "bun")
      test("a node limits its memory without visiting Bun's heap", async () => {
        const { heapVisits, keptMb } = await resultOf<Record<string, number>>(command, "bun-memory");
        expect(heapVisits).toBe(0);
        // The heap counts as 256 MiB, and a mailbox may always fill an eighth of it.
        expect(keptMb).toBeGreaterThan(30);
        expect(keptMb).toBeLessThan(256);
      });
  });
