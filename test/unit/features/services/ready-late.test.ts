import { expect, test } from "vitest";
import { defineService } from "../../../../src/index.ts";
import { simulate } from "../../../../src/testing.ts";

const Jobs = defineService("jobs", { calls: { work: () => "done" } });
const logger = { debug() {}, info() {}, warn() {}, error() {} };

test.each([
  ["before the next check", 1_500],
  ["during the next check", 2_500],
])("V19: a ready check does not count if it succeeds too late, %s", async (_, lateMs) => {
  await simulate({
    seeds: 1,
    nodes: 1,
    options: { logger, limits: { callMs: 1_000 } },
    async workload(sim) {
      const node = sim.nodes[0] ?? expect.unreachable();
      let checkMs = lateMs;
      node.serve(Jobs, { ready: () => sim.sleep(checkMs) });
      const jobs = node.service(Jobs, { timeoutMs: 5_000 });
      await expect(jobs.work()).rejects.toMatchObject({ message: expect.stringContaining("`ready`") });
      checkMs = 500;
      expect(await jobs.work()).toBe("done");
    },
  });
});
