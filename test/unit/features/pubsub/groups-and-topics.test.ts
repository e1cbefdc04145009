import { expect, test } from "vitest";
import { type ClusterNode, createPubSub } from "../../../../src/index.ts";
import { simulate } from "../../../../src/testing.ts";

test("a group and a topic of the same name are unrelated", async () => {
  await simulate({
    ...{ seeds: 1, nodes: 2 },
    async workload(sim) {
      const [a, b] = sim.nodes as [ClusterNode, ClusterNode];
      const got = { member: [] as unknown[], subscriber: [] as unknown[] };
      const member = b.spawn((message) => got.member.push(message));
      b.groups.join("room", member);
      createPubSub(b).subscribe("room", (message) => got.subscriber.push(message));
      await b.settled();
      a.groups.publish("room", "published");
      createPubSub(a).broadcast("room", "broadcast");
      await sim.sleep(100);
      expect(got).toEqual({ member: ["published"], subscriber: ["broadcast"] });
      expect(a.groups.list().toSorted()).toEqual(["pubsub:default:room", "room"]);
    },
  });
});
