import { expect, test } from "vitest";
import { type ClusterNode, defineObject } from "../../../../../../src/index.ts";
import { simulate } from "../../../../../../src/testing.ts";

test.each([
  ["drain", true],
  ["drain", false],
  ["join", true],
  ["join", false],
])("an alarm that is always due moves promptly: %s, store %s", async (move, hasStore) => {
  await simulate({
    seed: "1",
    nodes: 2,
    async workload(sim) {
      const [a, b] = [...sim.nodes] as [ClusterNode, ClusterNode];
      const keys = ["p", "q", "r", "s"];
      const hasMoved = new Map<unknown, boolean>();
      const Ticker = defineObject("ticker", {
        state: () => 0,
        calls: { start: (self) => self.alarm(0) },
        async onAlarm(self) {
          self.alarm(0);
          hasMoved.set(self.key, self.pid.startsWith(b.id));
          await sim.sleep(100);
        },
      });
      const options = hasStore ? { store: sim.objects } : {};
      a.host(Ticker, options);
      await Promise.all(keys.map((key) => a.object(Ticker, key).start()));
      b.host(Ticker, options);
      await sim.sleep(100);
      if (move === "drain") void a.drain();
      // Rebalancing begins 5 s after a join.
      await sim.sleep(move === "drain" ? 2_000 : 8_000);
      hasMoved.clear();
      await sim.sleep(500);
      expect(hasMoved.size).toBe(keys.length);
      expect(new Set(hasMoved.values())).toEqual(new Set([true, move === "drain"]));
      await Promise.all([a.stop(), b.stop()]);
    },
  });
});
