import { SeededRandom } from "../../../src/kernel/random.ts";
import { MultiServerNetwork } from "../../../tools/sim/cluster/multi-server-network.ts";
import { type BusHarness, describeBus } from "../../contract/bus.contract.ts";
import { RealClock } from "../../support/clocks/real-clock.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";

async function memoryHarness(): Promise<BusHarness> {
  const network = new MultiServerNetwork({ clock: new RealClock(), random: new SeededRandom("contract") });
  const peers: BusPeer[] = [];
  return {
    echoes: false,
    async connect(name, options) {
      const peer = await BusPeer.connect(network.bus(name), name, options);
      peers.push(peer);
      return peer;
    },
    cut: (name) => network.disconnect(name),
    heal: (name) => network.reconnect(name),
    async [Symbol.asyncDispose]() {
      await Promise.all(peers.map((peer) => peer.connection.close()));
    },
  };
}

describeBus("MemoryNetwork on a real clock", memoryHarness);
