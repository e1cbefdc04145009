import { expect, test } from "vitest";
import type { ObjectStore } from "../../../../src/index.ts";
import { scenario } from "./schedule-fixture.ts";

test("a wait can exceed the longest timer", () =>
  scenario(1, async (jobs, sim) => {
    const everyMs = 40 * 86_400_000;
    jobs.openAll({ everyMs });
    await sim.sleep(2 * everyMs);
    expect(jobs.runs.map(({ dueAt, startedMs }) => startedMs - Number(dueAt) < 1_000)).toEqual([true, true]);
  }));

test("a thousand idle schedules leave the store alone", () =>
  scenario(2, async (jobs, sim) => {
    let [requests, runs] = [0, 0];
    const counted = <T>(answer: T): T => {
      requests += 1;
      return answer;
    };
    const store: ObjectStore = {
      claim: (...given) => counted(sim.objects.claim(...given)),
      save: (...given) => counted(sim.objects.save(...given)),
      due: (...given) => counted(sim.objects.due(...given)),
    };
    const dueAt = new Date(Date.now() + 60_000);
    const when = { nextRun: (after: Date) => (after < dueAt ? dueAt : null) };
    for (const node of sim.nodes)
      for (let index = 0; index < 1_000; index += 1)
        node.schedule(`job${index}`, when, () => runs++, { store });
    await sim.sleep(15_000);
    requests = 0;
    await sim.sleep(44_000);
    expect(requests).toBe(0);
    await sim.sleep(20_000);
    expect([runs, requests, jobs.warnings]).toEqual([1_000, 2_000, []]);
  }));
