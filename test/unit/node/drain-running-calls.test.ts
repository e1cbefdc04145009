import { expect, test } from "vitest";
import { type ClusterNode, createPresence, createPubSub, defineName } from "../../../src/index.ts";
import { simulate } from "../../../src/testing.ts";
import { ROUTINGS } from "../../support/routings.ts";

type Pair = readonly [ClusterNode, ClusterNode];

test("V2: a drain grants only strict names with duringDrain", () =>
  simulate({
    seeds: 1,
    nodes: 2,
    async workload(sim) {
      const [leaves, stays] = sim.nodes as Pair;
      const scope = await leaves.scope("bank");
      const held = await stays.strictNames.register("lock", stays.spawn());
      const owner = leaves.spawn(() => sim.sleep(3_000));
      const standby = leaves.strictNames
        .register("lock", leaves.spawn(), { wait: true })
        .catch((error) => error);
      const waiting = leaves.strictNames.register("lock", owner, { wait: true, duringDrain: true });
      leaves.send(owner, "work");
      await sim.sleep(100);
      const drained = leaves.drain();
      await sim.sleep(500);
      expect(await standby).toMatchObject({ code: "BUS_CLOSED" });
      await held.release();
      expect((await waiting).token).toBeGreaterThan(held.token);
      const account = scope.strictNames.of(defineName("account"));
      await expect(account.register(owner)).rejects.toMatchObject({ code: "BUS_CLOSED" });
      expect((await account.register(owner, { duringDrain: true })).pid).toBe(owner.pid);
      await stays.strictNames.register("taken", stays.spawn());
      const late = leaves.strictNames.register("taken", owner, { wait: true, duringDrain: true });
      await expect(late).rejects.toMatchObject({ code: "BUS_CLOSED" });
      await drained;
      expect(await stays.strictNames.lookup("lock")).toBeUndefined();
    },
  }));

test.each(ROUTINGS)("V2: a draining node subscribes and tracks with %s routing", async (routing) => {
  await simulate({
    seeds: 1,
    nodes: 2,
    async workload(sim) {
      const [leaves, stays] = sim.nodes as Pair;
      const [here, there] = [createPubSub(leaves, { routing }), createPubSub(stays, { routing })];
      const worker = leaves.spawn(() => sim.sleep(3_000));
      leaves.send(worker, "work");
      const drained = leaves.drain();
      await sim.sleep(500);
      const received: unknown[] = [];
      here.subscribe("job", (message) => received.push(message));
      createPresence(here).track(worker, "job", "ann");
      await leaves.settled();
      there.broadcast("job", "done");
      const present = async () => Object.keys(await createPresence(there).fetch("job"));
      expect(await present()).toEqual(["ann"]);
      await drained;
      await sim.settle();
      expect([received, await present()]).toEqual([["done"], []]);
    },
  });
});
