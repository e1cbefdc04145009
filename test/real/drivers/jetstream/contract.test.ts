import { connect, DiscardPolicy, type NatsConnection } from "nats";
import { afterAll, beforeAll } from "vitest";
import { type JetstreamLeasesOptions, jetstreamLeases } from "../../../../src/jetstream.ts";
import { NEW_LOG_GUARD_MS } from "../../../../src/lease/limits.ts";
import { describeLeases, type LeaseHarness } from "../../../contract/lease.contract.ts";
import { pause } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { LONG_TTL_MS } from "../../../support/strict/ttl.ts";

// The tests of JetStream leases pass on nats-server 2.9.10, 2.10.27 and 2.15.1, on one machine. See `npm run test:servers`.

/** A new log grants nothing for a while. So that the tests wait for that only once, this many logs are begun ahead of them. */
const BUCKETS_AHEAD = 40;

let server: NatsServer;
let admin: NatsConnection;
const buckets: Promise<string>[] = [];
let taken = 0;

/** Begins a log with an empty message, which all readers skip. Resolves when the log is no longer new. */
async function prepareBucket(bucket: string): Promise<string> {
  const { streams } = await admin.jetstreamManager();
  const subjects = [`rollcall-lease.${bucket}.>`];
  await streams.add({ name: `rollcall-lease-${bucket}`, subjects, discard: DiscardPolicy.New });
  await admin.request(`rollcall-lease.${bucket}.part`, undefined, { timeout: LONG_TTL_MS });
  await pause(NEW_LOG_GUARD_MS);
  return bucket;
}

function takeBucket(): Promise<string> {
  if (taken === buckets.length)
    while (buckets.length < taken + BUCKETS_AHEAD) buckets.push(prepareBucket(`contract-${buckets.length}`));
  taken += 1;
  return buckets[taken - 1] as Promise<string>;
}

beforeAll(async () => {
  server = await NatsServer.start({ jetstream: true });
  admin = await connect({ servers: server.url, reconnect: false });
});
afterAll(async () => {
  await Promise.all(buckets);
  await admin.close();
  await server[Symbol.asyncDispose]();
});

/** A bucket that was never used. All connections go through one proxy. */
async function harness(ttlMs: number): Promise<LeaseHarness> {
  const bucket = await takeBucket();
  const proxy = await TcpProxy.start(server.port);
  const options: JetstreamLeasesOptions = {
    servers: `nats://127.0.0.1:${proxy.port}`,
    bucket,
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
