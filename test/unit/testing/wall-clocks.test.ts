import { describe, expect, test } from "vitest";
import { type ClusterNode, defineObject } from "../../../src/index.ts";
import { type Simulation, simulate } from "../../../src/testing.ts";

const DAY = 86_400_000;

async function run(workload: (sim: Simulation, node: ClusterNode) => Promise<void>): Promise<void> {
  await simulate({ seeds: 1, nodes: 1, workload: (sim) => workload(sim, sim.nodes[0] as ClusterNode) });
}

test("skews add up in both directions, and heal() undoes them", () =>
  run(async (sim, node) => {
    const clock = node.spawn(() => Date.now());
    const offsetMs = async () => Number(await node.call(clock, "now")) - Date.now();
    for (const days of [1, -3, -3]) sim.skew(node, days * DAY);
    expect(await offsetMs()).toBe(-5 * DAY);
    sim.heal();
    expect(await offsetMs()).toBe(0);
  }));

describe.each([0, -10, 10])("on a clock that is skewed by %i days", (days) => {
  test.each(["a call", "an import"])("an alarm from %s rings on time after earlier skips", (source) =>
    run(async (sim, node) => {
      const rings: number[] = [];
      const Reminder = defineObject("reminder", {
        state: () => 0,
        calls: { begin: (self) => self.alarm(DAY) },
        onAlarm: () => void rings.push(Date.now()),
      });
      node.host(Reminder, { store: sim.objects });
      await sim.sleep(DAY);
      sim.skew(node, days * DAY);
      await sim.sleep(DAY);
      const alarmMs = Date.now() + (days + 1) * DAY;
      if (source === "a call") await node.object(Reminder, "one").begin();
      else await node.states(Reminder).import(JSON.stringify({ key: "one", state: 0, alarmMs }));
      await sim.sleep(3 * DAY);
      expect(rings).toEqual([expect.closeTo(alarmMs, -3)]);
    }),
  );
});
