import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import type { Finding } from "../../../src/cli/doctor/finding.ts";
import { natsBus, startNode } from "../../../src/index.ts";
import { redisLeases } from "../../../src/redis.ts";
import { type Ended, rollcall, type Variables } from "../../support/cli/command.ts";
import { rollcallInProcess } from "../../support/cli/in-process.ts";
import { eventually, pause } from "../../support/eventually.ts";
import { freePort } from "../../support/network/free-port.ts";
import { NatsServer, startNatsCluster } from "../../support/servers/nats-server.ts";
import { RedisServer } from "../../support/servers/redis-server.ts";
import { SilentServer } from "../../support/servers/silent-server.ts";

/** Short, because new lease servers grant nothing for one TTL. */
const TTL_MS = 2_000;

/**
 * For a cluster that must stay healthy although a busy machine stalls the test for seconds. A server suspends grants
 * after half a TTL without requests, and the node loses its lease soon after.
 */
const HEALTHY_TTL_MS = 10_000;

interface Report {
  readonly code: Ended["code"];
  readonly findings: readonly Finding[];
  /** The findings, each as `level check: message`. */
  readonly lines: readonly string[];
}

async function doctor(variables: Variables, ...flags: readonly string[]): Promise<Report> {
  return reportOf(await rollcallInProcess(["doctor", "--json", ...flags], variables));
}

function reportOf({ code, stderr, stdout }: Ended): Report {
  expect(stderr).toBe("");
  const findings = JSON.parse(stdout) as readonly Finding[];
  return { code, findings, lines: findings.map(({ check, level, what }) => `${level} ${check}: ${what}`) };
}

test("the `doctor` diagnostic command passes a healthy cluster without writing to its empty lease servers", async () => {
  await using nats = await NatsServer.start();
  await using a = await RedisServer.start();
  await using b = await RedisServer.start();
  await using c = await RedisServer.start();
  const urls = [a, b, c].map(({ url }) => url);
  const variables = {
    NATS_URL: nats.url,
    REDIS_URLS: urls.join(","),
    ROLLCALL_LEASE_TTL_MS: String(HEALTHY_TTL_MS),
  };
  const fresh = reportOf(await rollcall(["doctor", "--json"], variables));
  expect(fresh.code).toBe(0);
  expect(fresh.lines).toContain(
    "skipped leases: The lease servers were not tested, because no node has used them yet.",
  );
  expect(await a.ask("DBSIZE")).toBe(0);

  const bus = natsBus({ servers: nats.url });
  await using node = await startNode({
    cluster: "default",
    name: "web-1",
    bus,
    leases: redisLeases(urls, { ttlMs: HEALTHY_TTL_MS }),
  });
  const lease = await node.strictNames.register("job", node.spawn(), { wait: true, timeoutMs: 60_000 });
  const used = await doctor(variables);
  expect(used.code, used.lines.join("\n")).toBe(0);
  expect(used.findings.filter(({ level }) => level !== "ok").map(({ check }) => check)).toStrictEqual([
    "clocks",
  ]);
  expect(used.lines).toContain("ok leases: 3 of 3 lease servers are available (2 needed).");
  expect(used.lines).toContain('ok cluster: Joined cluster "default" with these nodes: web-1');

  // With a TTL that differs from the other nodes', the library itself reports the mismatch.
  const other = await doctor({ ...variables, ROLLCALL_LEASE_TTL_MS: "3000" });
  expect(other.code).toBe(1);
  expect(
    other.lines.some((line) =>
      /^warn leases: .*settings|^warn leases: .*differ|^warn leases: .*other/.test(line),
    ),
    other.lines.join("\n"),
  ).toBe(true);
  expect(other.lines).toContain("fail leases: 0 of 3 lease servers are available (2 needed).");
  expect(lease.isHeld()).toBe(true);
});

test("`doctor` reports once what both its probe and its node find", async () => {
  await using nats = await NatsServer.start();
  await using redis = await RedisServer.start();
  const leases = redisLeases([redis.url], { ttlMs: TTL_MS });
  await using node = await startNode({ cluster: "default", bus: natsBus({ servers: nats.url }), leases });
  await node.strictNames.register("job", node.spawn(), { wait: true, timeoutMs: 60_000 });
  const variables = { NATS_URL: nats.url, REDIS_URLS: redis.url, ROLLCALL_LEASE_TTL_MS: String(TTL_MS) };
  const { lines } = await doctor(variables);
  expect(lines.filter((line) => line.includes("Only one Redis server"))).toHaveLength(1);
});

test("`doctor` detects Redis servers that evict keys, are duplicates, or have lost data", async () => {
  await using a = await RedisServer.start();
  await using evicting = await RedisServer.start({ config: "maxmemory 100mb\nmaxmemory-policy allkeys-lru" });
  const variables = {
    ROLLCALL_BUS_PORT: String(await freePort()),
    REDIS_URLS: [a.url, a.url.replace("127.0.0.1", "localhost"), evicting.url].join(","),
  };
  const { code, findings, lines } = await doctor(variables);
  expect(code).toBe(1);
  const failed = lines.filter((line) => line.startsWith("fail")).join("\n");
  expect(failed).toContain(`localhost:${a.port} is the same server as 127.0.0.1:${a.port}`);
  expect(failed).toContain("The server may delete leases, because its maxmemory-policy is allkeys-lru");
  for (const { level, remedy } of findings) if (level === "fail") expect(remedy).toMatch(/\w/);
});

test("`doctor` detects that a majority of lease servers lost their data, and explains the fix", async () => {
  await using nats = await NatsServer.start();
  await using a = await RedisServer.start();
  await using b = await RedisServer.start();
  await using c = await RedisServer.start();
  const urls = [a, b, c].map(({ url }) => url);
  const bus = natsBus({ servers: nats.url });
  {
    await using node = await startNode({
      cluster: "default",
      bus,
      leases: redisLeases(urls, { ttlMs: TTL_MS }),
    });
    await node.strictNames.register("job", node.spawn(), { wait: true, timeoutMs: 20_000 });
    await eventually(() => node.stats().leases.reached === 3);
  }
  // One server restarts with data of unknown age, and the other without data.
  await a.ask("SAVE");
  for (const server of [a, b]) {
    await server.kill();
    await server.run();
  }
  const variables = {
    NATS_URL: nats.url,
    REDIS_URLS: urls.join(","),
    ROLLCALL_LEASE_TTL_MS: String(TTL_MS),
  };
  const expectClosed = ({ code, findings, lines }: Report): void => {
    expect(code).toBe(1);
    const closed = findings.find(({ what }) => what.includes("strict names cannot be used"));
    expect(closed, lines.join("\n")).toMatchObject({ level: "fail" });
    expect(closed?.remedy).toContain("Make sure that all servers answer");
  };
  expectClosed(await doctor(variables));
  // The result is the same after a node has connected, and both servers know that they must recover tokens from the
  // others. The third server refuses scripts, so that the node cannot recover them meanwhile.
  await c.ask("ACL", "SETUSER", "default", "-eval", "-evalsha");
  await using _ = await startNode({ cluster: "default", bus, leases: redisLeases(urls, { ttlMs: TTL_MS }) });
  for (const server of [a, b]) {
    const needsFloor = () => server.ask("HGET", "rollcall:{default}:state", "needsFloor");
    await eventually(async () => (await needsFloor()) === "1");
  }
  expectClosed(await doctor(variables));
});

test("`doctor` detects missing NATS permissions and a max_payload that is too small", async () => {
  const template = /permissions: \{[\s\S]*?\n\}/.exec(readFileSync("docs/nats.md", "utf8"))?.[0] ?? "";
  const user = (name: string, permissions: string) => `{ user: "${name}", password: "p", ${permissions} }`;
  const right = template.replaceAll("web-1", "web-2");
  const wrong = template.replace("rc.*.all.web-1", "rc.*.all.nobody");
  await using server = await NatsServer.start({
    config: `max_payload: 65536\nauthorization: { users: [ ${user("web-1", wrong)}, ${user("web-2", right)} ] }`,
  });
  const at = (name: string): Variables => ({ NATS_URL: `nats://${name}:p@127.0.0.1:${server.port}` });
  const allowed = await doctor(at("web-2"), "--node", "web-2");
  expect(allowed.lines.some((line) => line.includes("accepts only 65536 bytes per message"))).toBe(true);
  expect(allowed.lines.filter((line) => line.includes("permissions"))).toStrictEqual([]);
  expect(allowed.lines).toContain(
    'ok topics: NATS allows routing "bus", with at least 5000 topics per node.',
  );
  expect(allowed.findings).toContainEqual(expect.objectContaining({ check: "detection", level: "ok" }));
  expect(allowed.code).toBe(0);
  const refused = await doctor(at("web-1"), "--node", "web-1");
  expect(
    refused.lines.some((line) =>
      /^fail permissions: .*does not allow this user to publish to rc\./.test(line),
    ),
    refused.lines.join("\n"),
  ).toBe(true);
  expect(refused.code).toBe(1);
  const stranger = await doctor({ NATS_URL: `nats://web-1:wrong@127.0.0.1:${server.port}` });
  expect(stranger.code).toBe(1);
  expect(stranger.lines.join("\n")).not.toContain("wrong@");
});

test.each([
  [
    "missing optional permissions",
    `authorization { users: [{ user: u, password: p, permissions: {
      publish: { deny: ["rc.*.topic.>", "$SYS.>"] }, subscribe: { deny: "rc.*.topic.>" } } }] }`,
    [
      expect.stringContaining(
        "warn detection: NATS does not allow this user to publish to $SYS.REQ.ACCOUNT.PING.CONNZ.",
      ),
      ...["publish", "subscribe"].map(
        (verb) => `warn topics: NATS does not allow this user to ${verb} to "rc.*.topic.>".`,
      ),
    ],
  ],
  [
    "a low subscription limit",
    "max_subscriptions: 50",
    ["warn topics: NATS refused subscriptions when a node tried 100 topics."],
  ],
])("`doctor` only warns of %s", async (_problem, config, expected) => {
  await using server = await NatsServer.start({ config });
  const { code, lines } = await doctor({ NATS_URL: `nats://u:p@127.0.0.1:${server.port}` });
  expect(lines.filter((line) => /^(warn|fail) (?!cluster: Found no other)/.test(line))).toEqual(expected);
  expect(code).toBe(0);
});

test("`doctor` fails on a mismatched cluster secret, and warns if the embedded bus is in use", async () => {
  await using nats = await NatsServer.start();
  await using _ = await startNode({
    cluster: "default",
    secret: "this is the secret",
    bus: natsBus({ servers: nats.url }),
    // Silences this node, whose warnings would mix with the standard error under test.
    logger: { debug() {}, info() {}, warn() {}, error() {} },
  });
  const { code, lines } = await doctor({ NATS_URL: nats.url, ROLLCALL_SECRET: "this is another" });
  expect([code, lines.some((line) => line.startsWith("fail secret:"))], lines.join("\n")).toStrictEqual([
    1,
    true,
  ]);
  const alone = await doctor({ ROLLCALL_BUS_PORT: String(await freePort()) });
  expect(alone.code).toBe(0);
  expect(alone.lines.some((line) => /^warn bus: Nodes use the embedded bus/.test(line))).toBe(true);
});

test("`doctor` names a forgotten command with another secret, and passes", async () => {
  await using nats = await NatsServer.start();
  const logger = { debug() {}, info() {}, warn() {}, error() {} };
  const start = (name: string, secret: string) =>
    startNode({ cluster: "default", name, secret, logger, bus: natsBus({ servers: nats.url }) });
  // A command of 0.10.0 shows only in its name.
  await using command = await start("rollcall-cli-laptop", "this is the former secret");
  await using _ = await start("web-1", "this is the secret");
  const report = await doctor({ NATS_URL: nats.url, ROLLCALL_SECRET: "this is the secret" });
  expect(report.lines.filter((line) => line.includes("secret"))).toEqual([
    expect.stringMatching(new RegExp(`^warn secret: .*${command.id}`)),
  ]);
  expect(report.code).toBe(0);
});

test("`doctor` says that JetStream is not enabled on a cluster of three servers", async () => {
  await using cluster = await startNatsCluster({ size: 3 });
  const NATS_URL = cluster.servers.map(({ url }) => url).join();
  const { code, lines } = await doctor({ NATS_URL, ROLLCALL_LEASES: "jetstream" });
  expect(lines.join("\n")).toMatch(
    /^fail leases: Cannot use JetStream: it is not enabled on .*127\.0\.0\.1/m,
  );
  expect(code).toBe(1);
});

test("`doctor` names a silent program on the embedded bus's port", async () => {
  await using silent = await SilentServer.start();
  const { lines } = await doctor({ ROLLCALL_BUS_PORT: String(silent.port) });
  expect(lines.join("\n")).toContain("The program on that port did not answer");
});

test("`rollcall doctor` finishes even if the NATS server hangs", async () => {
  await using hung = await NatsServer.start({ jetstream: true });
  hung.signal("SIGSTOP");
  expect((await rollcall(["doctor"], { NATS_URL: hung.url })).code).toBe(1);
  hung.signal("SIGCONT");
  await using nats = await NatsServer.start();
  await using redis = await RedisServer.start();
  const variables = {
    NATS_URL: nats.url,
    REDIS_URLS: redis.url,
    ROLLCALL_LEASE_TTL_MS: String(TTL_MS),
  };
  await rollcallInProcess(["whereis", "nobody", "--strict"], variables);
  // A server's idle time cannot be observed from outside, so the test has to wait.
  await pause(2 * TTL_MS);
  const { code, lines } = await doctor(variables);
  expect([code, lines.filter((line) => line.startsWith("fail"))]).toEqual([0, []]);
});
