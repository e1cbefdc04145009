import { describe, expect, test } from "vitest";
import { type ClusterNode, natsBus, startNode } from "../../../../src/index.ts";
import { type RedisLeasesOptions, redisLeases } from "../../../../src/redis.ts";
import { eventually, pause, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { ownedPerTest, perTest } from "../../../support/per-test.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";
import { SHORT_TTL_MS } from "../../../support/strict/ttl.ts";

/** For tests that pass even if a stall ends a lease early. */
const TTL_MS = 3_000;
const OTHER_TTL_MS = 4_000;
/** The guard period of `TTL_MS`, rounded up. */
const GUARD_MS = 3_400;
const WAIT = { wait: true, timeoutMs: WAIT_TIMEOUT_MS };

const nats = perTest(() => NatsServer.start());
const own = ownedPerTest();

const startServers = () => Promise.all([1, 2, 3].map(async () => own(await RedisServer.start())));

async function join(
  servers: readonly { port: number }[],
  options: RedisLeasesOptions = {},
  warnings: string[] = [],
): Promise<ClusterNode> {
  const urls = servers.map(({ port }) => `redis://127.0.0.1:${port}`);
  const warn = (...entry: unknown[]): void => void warnings.push(JSON.stringify(entry));
  return own(
    await startNode({
      cluster: "procedures",
      bus: natsBus({ servers: nats().url }),
      leases: redisLeases(urls, { ttlMs: TTL_MS, ...options }),
      logger: { debug() {}, info() {}, warn, error: warn },
    }),
  );
}

const reaches = (node: ClusterNode, count: number) => eventually(() => node.stats().leases.reached === count);

function register(node: ClusterNode, name = "billing") {
  const holder = node.spawn(() => {});
  return node.strictNames.register(name, holder, WAIT);
}

async function startHolder(servers: readonly { port: number }[], options?: RedisLeasesOptions) {
  const node = await join(servers, options);
  const lease = await register(node);
  await reaches(node, servers.length);
  return { node, lease };
}

async function expectTakeover(node: ClusterNode, old: Awaited<ReturnType<typeof register>>): Promise<void> {
  const { token } = await register(node);
  expect(old.isHeld()).toBe(false);
  expect(token).toBeGreaterThan(old.token);
}

async function restart(servers: readonly RedisServer[]): Promise<void> {
  await Promise.all(servers.map((server) => server.kill()));
  await Promise.all(servers.map((server) => server.run()));
}

// Each `pause` is a step of the procedure.
describe.concurrent("the procedures of docs/redis.md", () => {
  test("a strict name stays held while all servers move to new machines", async () => {
    // A proxy stands for a host name.
    const hosts = await Promise.all(
      (await startServers()).map(async (old) => ({ old, name: own(await TcpProxy.start(old.port)) })),
    );
    const names = hosts.map(({ name }) => name);
    const { node, lease } = await startHolder(names, { ttlMs: SHORT_TTL_MS });
    for (const { old, name } of hosts) {
      const replacement = own(await RedisServer.start());
      await old.kill();
      await Promise.all([pause(SHORT_TTL_MS), reaches(node, 2)]);
      await register(node, `without ${old.port}`);
      name.redirect(replacement.port);
      await reaches(node, 3);
    }
    expect([lease.isHeld(), node.stats().leases.lost]).toEqual([true, 0]);
    const next = await join(names, { ttlMs: SHORT_TTL_MS });
    await node.drain();
    await expectTakeover(next, lease);
  });

  test.each([TTL_MS, OTHER_TTL_MS])("strict names move to new addresses with ttlMs %i", async (ttlMs) => {
    const [oldServers, newServers] = await Promise.all([startServers(), startServers()]);
    const { node, lease } = await startHolder(oldServers);
    await Promise.all(oldServers.map((server) => server.kill()));
    await pause(GUARD_MS);
    const next = await join(newServers, { ttlMs });
    await expectTakeover(next, lease);
    expect(await next.call(node.spawn(() => "running").pid, "status")).toBe("running");
    await node.drain();
  });

  test.each([
    [TTL_MS, OTHER_TTL_MS],
    [OTHER_TTL_MS, TTL_MS],
  ])("ttlMs changes from %i to %i on the same servers", async (oldMs, newMs) => {
    const servers = await startServers();
    const { node, lease } = await startHolder(servers, { ttlMs: oldMs });
    const warnings: string[] = [];
    const next = await join(servers, { ttlMs: newMs }, warnings);
    await expect(next.strictNames.withLock("free", () => {}, { timeoutMs: 500 })).rejects.toThrow();
    await eventually(() => warnings.join().includes("different settings"));
    expect(warnings.join()).toContain(node.id);
    await register(node, "free");
    await node.drain();
    await restart(servers);
    await expectTakeover(next, lease);
  });

  test("a stopped cluster starts with another namespace and ttlMs", async () => {
    const servers = await startServers();
    const { node, lease } = await startHolder(servers);
    await node.stop();
    await pause(TTL_MS);
    await expectTakeover(await join(servers, { namespace: "next", ttlMs: OTHER_TTL_MS }), lease);
  });

  test.each([
    [2, "empty", "running"],
    [2, "with saved data", "stopped"],
    [3, "with saved data", "running"],
    [3, "empty", "stopped"],
  ])("strict names return after %i servers restart %s, with nodes %s", async (count, data, nodes) => {
    const servers = await startServers();
    const { node, lease } = await startHolder(servers);
    if (nodes === "stopped") await node.stop();
    if (data !== "empty") await Promise.all(servers.map((server) => server.ask("SAVE")));
    await restart(servers.slice(0, count));
    const next = nodes === "stopped" ? await join(servers) : node;
    await expectTakeover(next, lease);
    await reaches(next, 3);
  });
});
