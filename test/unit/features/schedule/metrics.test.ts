import { expect, test } from "vitest";
import { startService } from "../../../../src/http.ts";
import { memoryObjects } from "../../../../src/index.ts";
import { simulate } from "../../../../src/testing.ts";

test("the metrics and the HTTP API say when a schedule ran and is due", () =>
  simulate({
    seed: "1",
    nodes: 1,
    async workload(sim) {
      for (const node of sim.nodes) {
        await using service = await startService(node, { host: "127.0.0.1", port: 0, tokens: false });
        const fail = () => Promise.reject(new Error("no mail server"));
        const schedule = node.schedule("report", { everyMs: 30_000 }, fail, { store: memoryObjects() });
        await sim.eventually(() => schedule.lastRun?.status === "failed");
        // By now, retries are seconds apart.
        await sim.sleep(10_000);
        const { lastRun, nextDueAt } = schedule;
        const metrics = await (await fetch(`${service.url}/metrics`)).text();
        const values = metrics.match(/(?<=^rollcall_schedule_\w+\{schedule="report"\} ).+/gm)?.map(Number);
        expect(values).toEqual([Number(lastRun?.startedAt) / 1_000, Number(nextDueAt) / 1_000, 1]);
        expect(await (await fetch(`${service.url}/v1/application`)).json()).toMatchObject({
          schedules: [{ name: "report", holder: node.id, nextDueAtMs: Number(nextDueAt) }],
        });
      }
    },
  }));
