import { embeddedBus } from "../../../src/index.ts";
import { type BusHarness, describeBus } from "../../contract/bus.contract.ts";
import { BUS_KEY, proxyForNodes } from "../../support/network/bus-key.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { freePort } from "../../support/network/free-port.ts";
import type { TcpProxy } from "../../support/network/tcp-proxy.ts";

/**
 * Starts a broker host, and a proxy for each other peer. A cut proxy keeps listening, so its peer finds the port in use
 * and waits instead of becoming a host itself.
 */
async function embeddedHarness(): Promise<BusHarness> {
  const port = await freePort();
  const host = await BusPeer.connect(embeddedBus({ port, key: BUS_KEY }), "host");
  const proxies = new Map<string, TcpProxy>();
  const peers: BusPeer[] = [];
  return {
    echoes: false,
    async connect(name, options) {
      const proxy = await proxyForNodes(port);
      proxies.set(name, proxy);
      const peer = await BusPeer.connect(embeddedBus({ port: proxy.port, key: BUS_KEY }), name, options);
      peers.push(peer);
      return peer;
    },
    cut: (name) => proxies.get(name)?.cut(),
    heal: (name) => proxies.get(name)?.heal(),
    async [Symbol.asyncDispose]() {
      await Promise.all(peers.map((peer) => peer.connection.close()));
      await Promise.all([...proxies.values()].map((proxy) => proxy[Symbol.asyncDispose]()));
      await host.connection.close();
    },
  };
}

describeBus("embeddedBus", embeddedHarness);
