import { expect, test } from "vitest";
import { defineObject } from "../../../../src/index.ts";
import { simulate } from "../../../../src/testing.ts";

const Session = defineObject("session", {
  strict: true,
  state: () => ({ devices: [] as string[] }),
  calls: {
    open(self, device: string) {
      if (!self.state.devices.includes(device)) self.state.devices.push(device);
      return self.state.devices.length;
    },
  },
  reads: { devices: (state) => state.devices },
});

test("a lease-backed object keeps its state when a simulated node crashes between two calls", async () => {
  let kept = 0;
  await simulate({
    seeds: 5,
    async workload(sim) {
      for (const node of sim.nodes) node.host(Session, { store: sim.objects });
      const devices = ["phone", "tablet", "laptop"];
      for (const device of devices) {
        if (device === "tablet") sim.kill(sim.pick(sim.nodes));
        await sim.pick(sim.nodes).object(Session, "ann", { id: device, timeoutMs: 60_000 }).open(device);
      }
      const found = await sim.pick(sim.nodes).object(Session, "ann").devices();
      if (found.join() !== devices.join()) throw new Error(`only ${found.join()} is left`);
      kept += 1;
    },
  });
  expect(kept).toBe(5);
});
