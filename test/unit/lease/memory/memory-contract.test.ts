import { SeededRandom } from "../../../../src/kernel/random.ts";
import type { LeaseStore } from "../../../../src/lease/port.ts";
import { MemoryLeases } from "../../../../src/testing/memory-lease-store.ts";
import { describeLeases, type LeaseHarness } from "../../../contract/lease.contract.ts";
import { RealClock } from "../../../support/clocks/real-clock.ts";

/** The servers' clock advances only when the test moves it. */
async function memoryHarness(): Promise<LeaseHarness> {
  let serverMs = 1_000_000;
  const store = new MemoryLeases({
    clock: new RealClock(),
    random: new SeededRandom("contract"),
    serverNow: () => serverMs,
    delayMs: { min: 0, max: 1 },
  });
  const [server] = store.members;
  const misconfiguredStore: LeaseStore = {
    kind: "memory",
    servers: store.servers,
    settings: store.settings,
    open: (options) => store.open({ ...options }, "another configuration"),
  };
  return {
    store,
    misconfiguredStore,
    pass: async (ms) => {
      serverMs += ms;
    },
    cut: (index) => store.cut(index),
    heal: (index) => store.heal(index),
    dataLoss: {
      restart: (index, data) => {
        store.cut(index);
        server?.restart(data === "kept" ? server.snapshot() : undefined);
        store.heal(index);
      },
      wipe: (index) => {
        store.cut(index);
        server?.wipe();
        store.heal(index);
      },
    },
    async [Symbol.asyncDispose]() {},
  };
}

describeLeases("in-memory lease servers", "quorum", memoryHarness);
