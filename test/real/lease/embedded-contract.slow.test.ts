import { afterAll } from "vitest";
import { withLeases } from "../../../src/api/embedded-leases.ts";
import { QUIET_MS } from "../../../src/api/hosted-leases.ts";
import { type EmbeddedBus, embeddedBus } from "../../../src/bus/embedded/bus.ts";
import type { LeaseStore } from "../../../src/lease/port.ts";
import type { LeaseSettings } from "../../../src/lease/settings.ts";
import { describeLeases, type LeaseHarness } from "../../contract/lease.contract.ts";
import { RealClock } from "../../support/clocks/real-clock.ts";
import { pause } from "../../support/eventually.ts";
import { BUS_KEY, proxyForNodes } from "../../support/network/bus-key.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { freePort } from "../../support/network/free-port.ts";

/** One host for each TTL. */
const hosts = new Map<number, Promise<{ bus: EmbeddedBus; peer: BusPeer }>>();
afterAll(async () => {
  for (const host of hosts.values()) await (await host).peer.connection.close();
});

async function startHost(settings: LeaseSettings) {
  const { bus } = withLeases(
    embeddedBus({ port: await freePort(), key: BUS_KEY }),
    "host",
    new RealClock(),
    settings,
  );
  const peer = await BusPeer.connect(bus, "host");
  // The contract initializes an unused server at once, which a host refuses in its quiet time.
  await pause(QUIET_MS + 5);
  return { bus, peer };
}

let clusters = 0;

/** Creates a fresh cluster. All connections go through one proxy. */
async function harness(ttlMs: number): Promise<LeaseHarness> {
  const hostSettings = { ttlMs, clockRateBound: 0, serverStepMs: 0 };
  const host = hosts.get(ttlMs) ?? startHost(hostSettings);
  hosts.set(ttlMs, host);
  const { bus } = await host;
  const proxy = await proxyForNodes(bus.port);
  clusters += 1;
  const cluster = `contract-${clusters}`;
  const storeWith = (settings: LeaseSettings): LeaseStore => {
    const { leases } = withLeases(
      embeddedBus({ port: proxy.port, key: BUS_KEY }),
      cluster,
      new RealClock(),
      settings,
    );
    // Replies are addressed by client name. Nodes have unique ones, but the peers of concurrent tests do not.
    return {
      ...leases,
      open: (options) => leases.open({ ...options, clientName: `${options.clientName} of ${cluster}` }),
    };
  };
  return {
    store: storeWith(hostSettings),
    misconfiguredStore: storeWith({ ...hostSettings, clockRateBound: 0.01 }),
    pass: pause,
    cut: () => proxy.cut(),
    heal: () => proxy.heal(),
    [Symbol.asyncDispose]: () => proxy[Symbol.asyncDispose](),
  };
}

describeLeases("the leases of the embedded bus", "single", harness);
