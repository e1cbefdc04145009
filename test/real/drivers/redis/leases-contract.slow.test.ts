import { afterAll } from "vitest";
import { redisLeases } from "../../../../src/redis.ts";
import { describeLeases, type LeaseHarness } from "../../../contract/lease.contract.ts";
import { pause } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";

/** Each running test has a server of its own. These are free for the next one. */
const idle: RedisServer[] = [];
afterAll(async () => {
  await Promise.all(idle.map((server) => server[Symbol.asyncDispose]()));
});

async function redisHarness(ttlMs: number): Promise<LeaseHarness> {
  const server = idle.shift() ?? (await RedisServer.start());
  await server.ask("FLUSHALL");
  // Resets the statistics, which would otherwise reveal that the server was wiped while running.
  await server.ask("CONFIG", "RESETSTAT");
  const proxy = await TcpProxy.start(server.port);
  // The contract suite uses one server. Nothing listens on the other two ports.
  const ports = [proxy.port, await freePort(), await freePort()];
  const urls = ports.map((port) => `redis://127.0.0.1:${port}`);
  return {
    store: redisLeases(urls, { ttlMs }),
    misconfiguredStore: redisLeases(urls, { ttlMs, clockRateBound: 0.02 }),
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

describeLeases("redisLeases", "quorum", redisHarness);
