import { expect, test } from "vitest";
import { type ClusterNode, defineObject, TimeoutError } from "../../../../src/index.ts";
import { simulate } from "../../../../src/testing.ts";

const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

test("a method and self.signal outlive a call's timeout, until the object stops", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const [node] = sim.nodes as [ClusterNode];
      const signals: AbortSignal[] = [];
      const Slow = defineObject("slow", {
        state: () => "new",
        calls: {
          async work(self) {
            signals.push(self.signal);
            await sleep(6_000);
            self.state = "worked";
          },
          end: (self) => self.end(),
        },
      });
      node.host(Slow, { store: sim.objects });
      await expect(node.object(Slow, "a").work()).rejects.toThrow(TimeoutError);
      await sim.sleep(2_000);
      expect(await node.states(Slow).get("a")).toMatchObject({ state: "worked" });
      expect(signals.map(({ aborted }) => aborted)).toEqual([false]);

      await node.object(Slow, "a").end();
      await sim.eventually(() => signals.every(({ aborted }) => aborted));
    },
  }));

test("more alarms run at once than a host loads at once", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const [node] = sim.nodes as [ClusterNode];
      const alarms = { running: 0, most: 0 };
      const Bell = defineObject("bell", {
        state: () => 0,
        idleMs: 1_000,
        calls: { set: (self) => self.alarm(90_000) },
        async onAlarm() {
          alarms.running += 1;
          alarms.most = Math.max(alarms.most, alarms.running);
          await sleep(5_000);
          alarms.running -= 1;
        },
      });
      node.host(Bell, { store: sim.objects });
      await Promise.all(Array.from({ length: 300 }, (_, key) => node.object(Bell, `${key}`).set()));
      await sim.sleep(10_000);
      expect(node.stats().objects.active).toBe(0);
      await sim.sleep(90_000);
      expect(alarms).toEqual({ running: 0, most: 300 });
    },
  }));
