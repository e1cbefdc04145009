import { afterAll, beforeAll } from "vitest";
import { withLeases } from "../../../src/api/embedded-leases.ts";
import { type EmbeddedBus, embeddedBus } from "../../../src/bus/embedded/bus.ts";
import type { LeaseStore } from "../../../src/lease/port.ts";
import { describeLeases, type LeaseHarness } from "../../contract/lease.contract.ts";
import { RealClock } from "../../support/clocks/real-clock.ts";
import { pause } from "../../support/eventually.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { freePort } from "../../support/network/free-port.ts";
import { TcpProxy } from "../../support/network/tcp-proxy.ts";

/** The same TTL as in the JetStream tests: short, but long enough for a busy machine. */
const SETTINGS = { ttlMs: 2_000, clockRateBound: 0, serverStepMs: 0 };

let bus: EmbeddedBus;
let host: BusPeer;

beforeAll(async () => {
  const served = withLeases(embeddedBus({ port: await freePort() }), "host", new RealClock(), SETTINGS);
  bus = served.bus;
  host = await BusPeer.connect(bus, "host");
  // A new host grants nothing for one TTL, because leases from a previous host could still be valid.
  await pause(SETTINGS.ttlMs);
});
afterAll(() => host.connection.close());

let clusters = 0;

/** Creates a fresh cluster. All connections go through one proxy. */
async function harness(): Promise<LeaseHarness> {
  const proxy = await TcpProxy.start(bus.port);
  clusters += 1;
  const cluster = `contract-${clusters}`;
  const storeWith = (settings: typeof SETTINGS): LeaseStore => {
    const { leases } = withLeases({ ...bus, port: proxy.port }, cluster, new RealClock(), settings);
    // Replies are addressed by client name. Nodes have unique ones, but the peers of concurrent tests do not.
    return {
      ...leases,
      open: (options) => leases.open({ ...options, clientName: `${options.clientName} of ${cluster}` }),
    };
  };
  return {
    store: storeWith(SETTINGS),
    misconfiguredStore: storeWith({ ...SETTINGS, clockRateBound: 0.01 }),
    pass: pause,
    cut: () => proxy.cut(),
    heal: () => proxy.heal(),
    [Symbol.asyncDispose]: () => proxy[Symbol.asyncDispose](),
  };
}

describeLeases("the leases of the embedded bus", harness);
