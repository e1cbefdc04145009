import { afterAll, beforeAll } from "vitest";
import { type JetstreamLeasesOptions, jetstreamLeases } from "../../../../src/jetstream.ts";
import { describeLeases, type LeaseHarness } from "../../../contract/lease.contract.ts";
import { pause } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";

// The tests of JetStream leases pass on nats-server 2.9.10, 2.10.27 and 2.15.1, on one machine. See `npm run test:servers`.

let server: NatsServer;
beforeAll(async () => {
  server = await NatsServer.start({ jetstream: true });
});
afterAll(() => server[Symbol.asyncDispose]());

let buckets = 0;

/** A bucket that was never used. All connections go through one proxy. */
async function harness(ttlMs: number): Promise<LeaseHarness> {
  const proxy = await TcpProxy.start(server.port);
  buckets += 1;
  const options: JetstreamLeasesOptions = {
    servers: `nats://127.0.0.1:${proxy.port}`,
    bucket: `contract-${buckets}`,
    ttlMs,
    replicas: 1,
  };
  return {
    store: jetstreamLeases(options),
    misconfiguredStore: jetstreamLeases({ ...options, clockRateBound: 0.02 }),
    pass: pause,
    cut: () => proxy.cut(),
    heal: () => proxy.heal(),
    async [Symbol.asyncDispose]() {
      await proxy[Symbol.asyncDispose]();
    },
  };
}

describeLeases("jetstreamLeases", "single", harness);
