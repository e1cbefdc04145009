import { afterAll, afterEach, beforeAll, expect, test, vi } from "vitest";
import { readEnvironment } from "../../../src/cli/environment.ts";
import {
  embeddedBus,
  InvalidArgumentError,
  type NodeOptions,
  NoLeasesError,
  natsBus,
  optionsFromEnvironment,
  startNode,
} from "../../../src/index.ts";
import { memoryLeases, simulate } from "../../../src/testing.ts";
import { rollcallInProcess } from "../../support/cli/in-process.ts";
import { freePort } from "../../support/network/free-port.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import { RedisServer } from "../../support/servers/redis-server.ts";
import { SHORT_TTL_MS } from "../../support/strict/ttl.ts";

let server: NatsServer;

beforeAll(async () => {
  server = await NatsServer.start({ jetstream: true });
});

afterAll(() => server[Symbol.asyncDispose]());

afterEach(() => void vi.unstubAllEnvs().restoreAllMocks());

function loggerInto(warnings: string[]) {
  const warn = (_: object, message: string): void => void warnings.push(message);
  return { debug() {}, info() {}, warn, error: warn };
}

async function warningsOfStart(options: Partial<NodeOptions>): Promise<readonly string[]> {
  const warnings: string[] = [];
  const bus = natsBus({ servers: server.url });
  const failureDetection = { discoveryMs: 0 };
  const node = await startNode({
    cluster: "shop",
    bus,
    failureDetection,
    logger: loggerInto(warnings),
    ...options,
  });
  await node.stop();
  return warnings;
}

test("a node configured from the environment joins the same cluster as the command line", async () => {
  const variables = {
    ROLLCALL_CLUSTER: "store",
    NATS_URL: `"${server.url}" \r`,
    ROLLCALL_SECRET: "\ufeffnew secret, old secret\r\n",
    ROLLCALL_BUS_PORT: "\r",
  };
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
  const options = optionsFromEnvironment();
  expect(options).toMatchObject({ cluster: "store", secret: ["new secret", "old secret"] });
  await using node = await startNode(options);
  await node.names.register(
    "echo",
    node.spawn((message) => message),
  );
  expect(await rollcallInProcess(["call", "echo", "hello"], variables)).toMatchObject({
    code: 0,
    stdout: "hello\n",
  });
});

test("a secret read from a file with a byte order mark equals the secret without it", async () => {
  const start = (secret: string) =>
    startNode({ cluster: "marks", bus: natsBus({ servers: server.url }), secret });
  await using plain = await start("long secret");
  await using marked = await start("\ufefflong secret\r\n");
  expect(await marked.call(plain.spawn(() => "met").pid, "?")).toBe("met");
});

test("without environment variables, a node uses the default cluster on the embedded bus", () => {
  const { bus, cluster, secret } = optionsFromEnvironment({ ROLLCALL_SECRET: "", NATS_URL: "" });
  expect([cluster, secret, bus.kind]).toStrictEqual(["default", undefined, "embedded"]);
  expect(optionsFromEnvironment({ ROLLCALL_BUS_PORT: " '4300' " }).bus).toMatchObject({ port: 4300 });
  expect(() => optionsFromEnvironment({ LOG_LEVEL: "trace", REDIS_URLS: "a,b" })).not.toThrow();
});

test.each([
  ["ROLLCALL_CLUSTER", "x".repeat(513)],
  ["ROLLCALL_SECRET", "hunter2"],
  ["ROLLCALL_SECRET", " "],
  ["ROLLCALL_BUS_PORT", "65536"],
  ["NATS_URL", "nats://me:hunter2@ho st"],
])("an invalid %s gives the same error in the library as on the command line", (name, value) => {
  const variables = { [name]: value };
  const attempt = (read: typeof optionsFromEnvironment | typeof readEnvironment): Error | undefined => {
    try {
      return void read(variables);
    } catch (error) {
      return error as Error;
    }
  };
  const error = attempt(optionsFromEnvironment);
  expect(error).toBeInstanceOf(InvalidArgumentError);
  expect(error).toMatchObject({ path: name, message: attempt(readEnvironment)?.message });
  expect(JSON.stringify([error, error?.message])).not.toContain("hunter2");
});

test("startNode refuses to ignore ROLLCALL_SECRET, unless secret is false", async () => {
  vi.stubEnv("ROLLCALL_SECRET", "long secret");
  await expect(warningsOfStart({})).rejects.toThrow(
    /^ROLLCALL_SECRET.*optionsFromEnvironment\(\).*secret: false/,
  );
  expect(await warningsOfStart({ secret: "another secret" })).toEqual([]);
  expect(await warningsOfStart({ secret: false })).toEqual([]);
  vi.stubEnv("ROLLCALL_SECRET", "");
  expect(await warningsOfStart({})).toEqual([]);
});

test("startNode refuses to ignore NATS_URL, unless it has a bus", async () => {
  const port = await freePort();
  vi.stubEnv("NATS_URL", server.url).stubEnv("ROLLCALL_BUS_PORT", `${port}`);
  await expect(warningsOfStart({ bus: undefined })).rejects.toThrow(
    /^NATS_URL.*optionsFromEnvironment\(\).*bus: embeddedBus\(\)/,
  );
  expect(await warningsOfStart({ bus: embeddedBus({ port }) })).toEqual([]);
});

test("a node without a bus follows ROLLCALL_BUS_PORT", async () => {
  const port = await freePort();
  vi.stubEnv("ROLLCALL_BUS_PORT", `${port}`);
  await using one = await startNode({ cluster: "port", bus: embeddedBus({ port }) });
  await using two = await startNode({ cluster: "port" });
  expect(two.nodes().map(({ id }) => id)).toContain(one.id);
});

test("only in production must a node be told its bus", async () => {
  // An aborted start passes the checks, but does not open the default port.
  const signal = AbortSignal.abort(new Error("accepted"));
  const start = (options: Partial<NodeOptions>) => warningsOfStart({ ...options, signal });
  const untold = [{ bus: undefined }, optionsFromEnvironment({})];
  vi.stubEnv("NODE_ENV", "production");
  for (const options of untold)
    await expect(start(options)).rejects.toThrow(/^NODE_ENV.*NATS_URL.*ROLLCALL_BUS_PORT=4229 /);
  for (const options of [{}, { bus: embeddedBus() }, optionsFromEnvironment({ ROLLCALL_BUS_PORT: "4300" })])
    await expect(start(options)).rejects.toThrow("accepted");
  vi.stubEnv("ROLLCALL_BUS_PORT", "4229");
  for (const options of untold) await expect(start(options)).rejects.toThrow("accepted");
  vi.stubEnv("ROLLCALL_BUS_PORT", "").stubEnv("NODE_ENV", "test");
  for (const options of untold) await expect(start(options)).rejects.toThrow("accepted");
});

test("a command in production follows the variable that its error names", async () => {
  const refused = await rollcallInProcess(["nodes"], { NODE_ENV: "production" });
  expect(refused).toMatchObject({ code: 2, stderr: expect.stringContaining("ROLLCALL_BUS_PORT=4229 ") });
  expect(refused.stderr).not.toContain("startNode");
  const variables = { NODE_ENV: "production", ROLLCALL_BUS_PORT: `${await freePort()}` };
  expect(await rollcallInProcess(["nodes"], variables)).toMatchObject({ code: 0 });
});

test("simulated nodes ignore the environment", async () => {
  const variables = {
    ...{ NATS_URL: "nats://127.0.0.1:1", ROLLCALL_SECRET: "long secret", ROLLCALL_LEASES: "etcd" },
    NODE_ENV: "production",
  };
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
  await simulate({
    seeds: 1,
    async workload() {
      for (const options of [{ cluster: "shop" }, optionsFromEnvironment()]) {
        const node = await startNode(options);
        expect(await node.strictNames.withLock("job", () => "ran")).toBe("ran");
      }
    },
  });
});

test("a cluster name in quotation marks means the name without them", async () => {
  const start = (ROLLCALL_CLUSTER: string) =>
    startNode(optionsFromEnvironment({ NATS_URL: server.url, ROLLCALL_CLUSTER }));
  await using plain = await start("quoted");
  const others = await Promise.all(['"quoted"', '"quoted"', "quoted \r"].map(start));
  expect(plain.nodes()).toHaveLength(4);
  await Promise.all(others.map((node) => node.stop()));
});

test.each(["shop\r", "shop ", '"shop"', "\ufeffshop"])(
  "startNode warns about the suspicious cluster name %j",
  async (cluster) => {
    expect(await warningsOfStart({ cluster })).toEqual([
      expect.stringMatching(/^The cluster name .* around it/),
    ]);
  },
);

test.each(["jetstream", "redis"])("a program and the command line share strict names on %s", async (kind) => {
  await using redis = kind === "redis" ? await RedisServer.start() : undefined;
  const variables = {
    ...(redis === undefined ? { ROLLCALL_LEASES: kind } : { REDIS_URLS: redis.url }),
    NATS_URL: server.url,
    ROLLCALL_LEASE_NAMESPACE: "shared",
    ROLLCALL_LEASE_TTL_MS: String(SHORT_TTL_MS),
  };
  await using node = await startNode({ ...optionsFromEnvironment(variables), logger: loggerInto([]) });
  expect(node.stats().leases.servers, "no connection before the first use").toBe(0);
  const holder = node.spawn();
  await node.strictNames.register("report", holder, { wait: true });
  expect((await rollcallInProcess(["whereis", "report", "--strict"], variables)).stdout).toContain(
    holder.pid,
  );
});

test.each<readonly [Record<string, string>, RegExp]>([
  [{ REDIS_URLS: "redis://:hunter2@127.0.0.1:1,redis://127.0.0.1:2" }, /REDIS_URLS.*odd number/],
  [{ ROLLCALL_LEASES: "redis", REDIS_URL: "redis://127.0.0.1:1" }, /but REDIS_URLS is not set/],
  [{ ROLLCALL_LEASES: "etcd" }, /ROLLCALL_LEASES/],
  [{ ROLLCALL_LEASES: "jetstream", ROLLCALL_LEASE_NAMESPACE: "a.b" }, /ROLLCALL_LEASE_NAMESPACE/],
  [{ REDIS_URLS: "redis://:hunter2%@127.0.0.1:1" }, /^REDIS_URLS.*Server 1 .* %25/],
  [{ REDIS_URLS: "127.0.0.1:1,127.0.0.1:2,:hunter2@127.0.0.1:1" }, /^REDIS_URLS.*127.0.0.1:1 twice/],
  [{ ROLLCALL_LEASES: "postgres", DATABASE_URL: ' ""\r' }, /but DATABASE_URL is not set/],
  ...[
    "mysql://ann:hunter2@127.0.0.1:1/shop",
    "host=127.0.0.1 port=1 password=hunter2",
    '"postgres://ann:hunter2@127.0.0.1:1/shop',
    "postgres://ann:hunter2@127.0.0.1:port/shop",
    ...["/", "?", "#"].map((mark) => `postgres://127.0.0.1:1${mark}hunter2@127.0.0.1:1/shop`),
  ].map((DATABASE_URL) => [{ ROLLCALL_LEASES: "postgres", DATABASE_URL }, /^DATABASE_URL .* %2F/] as const),
])("a node does not start with the unusable lease variables %j", async (variables, reason) => {
  const start = warningsOfStart(optionsFromEnvironment({ NATS_URL: server.url, ...variables }));
  await expect(start).rejects.toThrow(reason);
  await expect(start).rejects.not.toThrow("hunter2");
});

test.each([
  "postgresql://ann:p@ss%2F@127.0.0.1:1/shop?sslmode=disable",
  "postgres://[::1]:1?user=ann@example",
  "postgres://ann@/shop?host=/nowhere",
  "postgres://ann@127.0.0.1:1/shop?",
  "postgres://ann@127.0.0.1:1/shop?&sslmode=disable",
  "postgres://ann@127.0.0.1:1/shop?ssl-mode=disable",
])("DATABASE_URL may be %s", (DATABASE_URL) => {
  expect(readEnvironment({ ROLLCALL_LEASES: "postgres", DATABASE_URL }).postgres).toBe(DATABASE_URL);
});

test("DATABASE_URL alone changes nothing", async () => {
  const variables = { ROLLCALL_BUS_PORT: `${await freePort()}`, DATABASE_URL: "mysql://127.0.0.1:1/shop" };
  expect(readEnvironment(variables)).toMatchObject({ leases: undefined, postgres: undefined });
  await using node = await startNode(optionsFromEnvironment(variables));
  expect(await node.strictNames.withLock("job", () => "ran")).toBe("ran");
});

test("JetStream leases without NATS_URL name that variable", async () => {
  const variables = { ROLLCALL_BUS_PORT: `${await freePort()}`, ROLLCALL_LEASES: "jetstream" };
  await expect(warningsOfStart(optionsFromEnvironment(variables))).rejects.toThrow("but NATS_URL is not set");
});

test("nodes on separate embedded buses share the locks of REDIS_URLS", async () => {
  await using redis = await RedisServer.start();
  const variables = { REDIS_URLS: redis.url, ROLLCALL_LEASE_TTL_MS: String(SHORT_TTL_MS) };
  const start = async () =>
    startNode({
      ...optionsFromEnvironment({ ...variables, ROLLCALL_BUS_PORT: `${await freePort()}` }),
      logger: loggerInto([]),
    });
  await using one = await start();
  await using two = await start();
  await one.strictNames.register("payout", one.spawn(), { wait: true });
  await expect(two.strictNames.register("payout", two.spawn())).rejects.toMatchObject({ code: "NAME_TAKEN" });
});

test.each([
  ["REDIS_URLS", "redis://127.0.0.1:1"],
  ["ROLLCALL_LEASES", "jetstream"],
])("a node that ignores %s gets no lock from the embedded bus", async (name, value) => {
  vi.stubEnv(name, value).stubEnv("ROLLCALL_BUS_PORT", `${await freePort()}`);
  await using ignoring = await startNode({ cluster: "default" });
  await expect(ignoring.strictNames.withLock("job", () => "ran")).rejects.toThrow(NoLeasesError);
  await ignoring.stop();
  await using declining = await startNode(optionsFromEnvironment({ ...process.env, [name]: "" }));
  expect(await declining.strictNames.withLock("job", () => "ran")).toBe("ran");
});

test("a program's own leases and logger win over the variables, even if they come first", async () => {
  const warnings: string[] = [];
  const variables = {
    NATS_URL: server.url,
    ROLLCALL_CLUSTER: "own",
    ROLLCALL_LEASES: "jetstream",
    LOG_LEVEL: "silent",
  };
  await using node = await startNode({
    leases: memoryLeases(),
    logger: loggerInto(warnings),
    ...optionsFromEnvironment(variables),
    cluster: "own ",
  });
  expect([node.stats().leases.servers, warnings.length]).toEqual([3, 1]);
});

test.each([
  ["DEBUG", true, true],
  ["verbose", true, false],
  ["error", false, false],
  ["silent", false, false],
])("a program follows LOG_LEVEL=%s", async (LOG_LEVEL, warns, debugs) => {
  const write = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  const options = optionsFromEnvironment({ NATS_URL: server.url, LOG_LEVEL });
  await using node = await startNode({ ...options, cluster: "log ", failureDetection: { discoveryMs: 0 } });
  await expect(node.call({ name: "nobody" }, "?")).rejects.toThrow();
  const log = write.mock.calls.map(([line]) => line).join("");
  expect([log.includes("The cluster name"), log.includes("A call failed")]).toEqual([warns, debugs]);
});
