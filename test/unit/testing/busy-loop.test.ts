import { expect, test } from "vitest";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import { BusyProcessClock } from "../../../tools/sim/cluster/busy-process-clock.ts";
import { betweenJobs, keepBusy, simulateBusy } from "../../support/clocks/busy-node.ts";

test.each([
  ["amongTimers", { timer: 100, read: 100, endOfTurn: 200, nested: 300 }],
  ["beforeEndOfTurn", { timer: 100, read: 100, endOfTurn: 200, nested: 300 }],
  ["afterEndOfTurn", { timer: 100, read: 100, endOfTurn: 100, nested: 200 }],
] as const)("a busy loop runs one job per turn, %s", (position, expected) => {
  const global = new VirtualClock();
  const clock = new BusyProcessClock(global);
  const seen: Record<string, number> = {};
  const note = (what: string): void => {
    seen[what] = clock.now().monotonicMs;
  };
  clock.keepBusy({ jobMs: 100, position });
  clock.after(10, () => {
    note("timer");
    clock.endOfTurn(() => {
      note("endOfTurn");
      clock.endOfTurn(() => note("nested"));
    });
  });
  global.after(20, () => clock.read(() => note("read")));
  global.runUntil(1_000);
  expect(seen).toEqual(expected);
});

test("a busy node gets replies of the bus and of lease servers only between jobs", async () => {
  await simulateBusy({
    seeds: 1,
    nodes: 2,
    async workload(sim) {
      const [busy, idle] = [sim.pick(sim.nodes.slice(0, 1)), sim.pick(sim.nodes.slice(1))];
      const { pid } = idle.spawn(() => "pong");
      await busy.strictNames.lookup("warm-up");
      const sinceMs = sim.nowMs;
      const stop = keepBusy(busy, 100);
      const operations = [
        () => busy.call(pid, "ping"),
        () => busy.strictNames.lookup("x"),
        () => busy.flushed(),
      ];
      for (const operation of operations) {
        await betweenJobs<unknown>(busy, operation);
        const jobs = (sim.nowMs - sinceMs) / 100;
        expect(jobs).toBeCloseTo(Math.max(1, Math.round(jobs)), 6);
      }
      stop();
      await sim.settle();
    },
  });
});
