import { expect, test } from "vitest";
import { type ClusterNode, defineObject } from "../../../../src/index.ts";
import { simulate } from "../../../../src/testing.ts";
import { inCluster } from "./cluster.ts";
import { Archive, Chat, calls, inSource, logger } from "./drain-fixture.ts";

const Hooked = defineObject("hooked", { state: () => 0, calls, onStop() {} });

test("a source can use its node's service until the deadline, also while the objects stop", () =>
  inCluster(
    async ([node], sim) => {
      let saves = 0;
      node.host(Hooked, { store: sim.objects });
      node.serve(Archive);
      await node.object(Hooked, "ann").save();
      inSource(node, async () => {
        for (; saves < 500; saves += 1) await sim.sleep(5).then(() => node.service(Archive).save());
      });
      await node.drain({ deadlineMs: 5_000 });
      expect(saves).toBe(500);
    },
    { logger },
  ));

test.each([
  ["drains later", true, false, ["fulfilled", "fulfilled", "fulfilled"]],
  ["drains together with a last host", false, true, ["fulfilled", "rejected", "rejected"]],
  ["drains together with a node that hosts nothing", false, false, ["rejected", "rejected", "rejected"]],
])("what a source can use of another node that %s", (_when, isLater, isHost, expected) =>
  inCluster(
    async ([node, other], sim) => {
      if (isHost) node.host(Hooked);
      other.host(Chat);
      other.serve(Archive);
      other.singleton("index", () => ({ handle: () => "saved" }));
      await sim.sleep(2_000);
      let outcomes: string[] = [];
      inSource(node, async () => {
        await sim.sleep(3_000);
        const uses = [
          node.object(Chat, "ann").save(),
          node.service(Archive).save(),
          node.call({ name: "index" }, "save"),
        ];
        outcomes = (await Promise.allSettled(uses)).map(({ status }) => status);
      });
      const drained = node.drain({ acceptMs: 1_000 });
      if (isLater) await drained;
      await Promise.all([drained, other.drain({ acceptMs: 1_000 })]);
      expect(outcomes).toEqual(expected);
    },
    { logger },
  ),
);

test("onNotice can call the objects of other nodes when all nodes drain", () =>
  simulate({
    seeds: 3,
    setup: (node, sim) => void node.host(Chat, { store: sim.objects }),
    async workload(sim) {
      const [node] = sim.nodes as [ClusterNode];
      await sim.sleep(2_000);
      let saved = 0;
      node.spawn(undefined, {
        async onNotice() {
          for (; saved < 20; saved += 1) await node.object(Chat, `user${saved}`).save();
        },
      });
      await Promise.all(sim.nodes.map((each) => each.drain({ acceptMs: 1_000 })));
      expect(saved).toBe(20);
    },
  }));
