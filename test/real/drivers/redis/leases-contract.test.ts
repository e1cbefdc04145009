import { afterAll, beforeAll, expect, vi } from "vitest";
import { redisLeases } from "../../../../src/redis.ts";
import { describeLeases, type LeaseHarness } from "../../../contract/lease.contract.ts";
import { eventually, pause } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";

/** Short, because these tests use real time, but long enough for a busy machine to act within half a TTL. */
const TTL_MS = 2_000;

/** Tests that wait for time to pass run concurrently, each on its own server. */
const AT_ONCE = 5;
vi.setConfig({ maxConcurrency: AT_ONCE });

let servers: readonly RedisServer[];
/** Servers that no test uses now, the longest idle first. */
let idle: RedisServer[];
beforeAll(async () => {
  servers = await Promise.all(Array.from({ length: AT_ONCE }, () => RedisServer.start()));
  idle = [...servers];
});
afterAll(async () => {
  await Promise.all(servers.map((server) => server[Symbol.asyncDispose]()));
});

async function redisHarness(): Promise<LeaseHarness> {
  const server = idle.shift() ?? expect.unreachable("more tests run than there are servers");
  await server.ask("FLUSHALL");
  // Resets the statistics, which would otherwise reveal that the server was wiped while running.
  await server.ask("CONFIG", "RESETSTAT");
  // First use can be distinguished from data loss only after the server has been up for longer than a session lasts.
  await eventually(async () => (await server.uptimeSeconds()) * 1_000 > TTL_MS + 1_000);
  const proxy = await TcpProxy.start(server.port);
  // The contract suite uses one server. Nothing listens on the other two ports.
  const ports = [proxy.port, await freePort(), await freePort()];
  const urls = ports.map((port) => `redis://127.0.0.1:${port}`);
  return {
    store: redisLeases(urls, { ttlMs: TTL_MS }),
    misconfiguredStore: redisLeases(urls, { ttlMs: TTL_MS, clockRateBound: 0.02 }),
    pass: pause,
    cut: () => proxy.cut(),
    heal: () => proxy.heal(),
    dataLoss: {
      restart: async (_index, data) => {
        if (data === "lost") await server.ask("FLUSHALL");
        await server.ask("SAVE");
        await server.kill();
        await server.run();
      },
      wipe: async () => {
        proxy.cut();
        await server.ask("FLUSHALL");
        proxy.heal();
      },
    },
    async [Symbol.asyncDispose]() {
      await proxy[Symbol.asyncDispose]();
      idle.push(server);
    },
  };
}

describeLeases("redisLeases", redisHarness);
