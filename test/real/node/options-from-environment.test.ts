import { afterAll, afterEach, beforeAll, expect, test, vi } from "vitest";
import { isDefaultBus } from "../../../src/api/bus-from-environment.ts";
import { readEnvironment } from "../../../src/cli/environment.ts";
import {
  InvalidArgumentError,
  type NodeOptions,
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
  const { bus, ...rest } = optionsFromEnvironment({ ROLLCALL_SECRET: "", NATS_URL: "" });
  expect([rest, bus.kind, isDefaultBus(bus)]).toStrictEqual([{ cluster: "default" }, "embedded", true]);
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

test("startNode warns if ROLLCALL_SECRET is set but the secret option is not passed", async () => {
  vi.stubEnv("ROLLCALL_SECRET", "long secret");
  expect(await warningsOfStart({})).toEqual([expect.stringMatching(/^ROLLCALL_SECRET is set, but/)]);
  expect(await warningsOfStart({ secret: "another secret" })).toEqual([]);
  const warnings: string[] = [];
  await simulate({ seeds: 1, options: { logger: loggerInto(warnings) }, workload() {} });
  expect(warnings).toEqual([]);
  vi.stubEnv("ROLLCALL_SECRET", "");
  expect(await warningsOfStart({})).toEqual([]);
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

test.each([
  [{ REDIS_URLS: "redis://:hunter2@127.0.0.1:1,redis://127.0.0.1:2" }, /REDIS_URLS.*odd number/],
  [{ ROLLCALL_LEASES: "redis", REDIS_URL: "redis://127.0.0.1:1" }, /but REDIS_URLS is not set/],
  [{ ROLLCALL_LEASES: "etcd" }, /ROLLCALL_LEASES/],
  [{ ROLLCALL_LEASES: "jetstream", ROLLCALL_LEASE_NAMESPACE: "a.b" }, /ROLLCALL_LEASE_NAMESPACE/],
])("a node starts despite the unusable lease variables %j, and warns", async (variables, reason) => {
  const warnings = await warningsOfStart(optionsFromEnvironment({ NATS_URL: server.url, ...variables }));
  expect(warnings).toEqual([expect.stringMatching(reason)]);
  expect(warnings[0]).not.toContain("hunter2");
});

test("JetStream leases without NATS_URL name that variable", async () => {
  const variables = { ROLLCALL_BUS_PORT: `${await freePort()}`, ROLLCALL_LEASES: "jetstream" };
  expect(await warningsOfStart(optionsFromEnvironment(variables))).toEqual([
    expect.stringContaining("but NATS_URL is not set"),
  ]);
});

test.each(["", "redis"])(
  "strict names stay on the embedded bus with ROLLCALL_LEASES=%j",
  async (ROLLCALL_LEASES) => {
    const variables = {
      ROLLCALL_LEASES,
      ROLLCALL_BUS_PORT: `${await freePort()}`,
      REDIS_URLS: "redis://127.0.0.1:1",
    };
    expect(await warningsOfStart(optionsFromEnvironment(variables))).toEqual([
      expect.stringContaining("embedded bus keeps leases itself"),
    ]);
  },
);

test("a program's own leases and logger win over the variables, even if they come first", async () => {
  const warnings: string[] = [];
  const variables = {
    NATS_URL: server.url,
    ROLLCALL_CLUSTER: "own ",
    ROLLCALL_LEASES: "jetstream",
    LOG_LEVEL: "silent",
  };
  await using node = await startNode({
    leases: memoryLeases(),
    logger: loggerInto(warnings),
    ...optionsFromEnvironment(variables),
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
  const options = optionsFromEnvironment({ NATS_URL: server.url, ROLLCALL_CLUSTER: "log ", LOG_LEVEL });
  await using node = await startNode({ ...options, failureDetection: { discoveryMs: 0 } });
  await expect(node.call({ name: "nobody" }, "?")).rejects.toThrow();
  const log = write.mock.calls.map(([line]) => line).join("");
  expect([log.includes("The cluster name"), log.includes("A call failed")]).toEqual([warns, debugs]);
});
