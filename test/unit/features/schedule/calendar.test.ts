import { Cron } from "croner";
import { expect, test } from "vitest";
import type { ClusterNode, ScheduleTick } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

// These tests check what docs/jobs.md says about a daily job.

const DAY_MS = 86_400_000;

/** Schedules a job for 02:30 in Berlin, which adds each of its ticks to `ticks`, in UTC. */
function scheduleDaily(sim: Simulation, node: ClusterNode, ticks: string[]): void {
  const run = ({ dueAt }: ScheduleTick) => ticks.push(dueAt.toISOString().slice(5, 16));
  node.schedule("report", new Cron("30 2 * * *", { timezone: "Europe/Berlin" }), run, { store: sim.objects });
}

test.each([
  ["begins", "2024-03-30", ["03-30T01:30", "03-31T01:00", "04-01T00:30"]],
  ["ends", "2024-10-26", ["10-26T00:30", "10-27T00:30", "10-28T01:30"]],
])("a daily job runs once when daylight saving time %s", async (_, firstDay, expected) => {
  await simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const ticks: string[] = [];
      await sim.sleep(Date.parse(firstDay) - Date.now());
      scheduleDaily(sim, sim.nodes[0] as ClusterNode, ticks);
      await sim.sleep(2.5 * DAY_MS);
      expect(ticks).toEqual(expected);
    },
  });
});

test("after all nodes were down, only the latest missed tick runs", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const ticks: string[] = [];
      await sim.sleep(Date.parse("2024-01-01") - Date.now());
      scheduleDaily(sim, sim.nodes[0] as ClusterNode, ticks);
      await sim.sleep(DAY_MS / 2);
      sim.kill("n1");
      await sim.sleep(3 * DAY_MS);
      scheduleDaily(sim, await sim.start("n2"), ticks);
      await sim.sleep(DAY_MS / 4);
      expect(ticks).toEqual(["01-01T01:30", "01-04T01:30"]);
    },
  }));
