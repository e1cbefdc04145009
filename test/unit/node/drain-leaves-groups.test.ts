import { expect, test } from "vitest";
import type { Pid } from "../../../src/index.ts";
import { onThreeNodes } from "./three-nodes.ts";

const logger = { debug() {}, info() {}, warn() {}, error() {} };

test.each([
  ["an idle node", false],
  ["a node that is busy until the deadline", true],
])("the drain of %s loses no send to a hash pick", (_, isBusy) =>
  onThreeNodes(
    async ([first, second, producer], sim) => {
      const unhandled = new Set<unknown>();
      for (const node of [first, second])
        node.groups.join(
          "pool",
          node.spawn((key) => void unhandled.delete(key)),
        );
      await sim.settle();
      if (isBusy)
        first.send(
          first.spawn(() => sim.sleep(1_000)),
          "slow",
        );
      const drained = sim.sleep(20).then(() => first.drain({ deadlineMs: 300 }));
      for (let key = 0; key < 800; key += 1) {
        unhandled.add(key);
        producer.send(producer.groups.pick("pool", { hash: `${key}` })?.pid as Pid, key);
        if (key % 2 === 0) await sim.sleep(1);
      }
      await drained;
      await sim.sleep(1_000);
      expect([...unhandled]).toEqual([]);
    },
    { logger },
  ),
);

test.each([{}, { acceptMs: 0 }])("watchers see shutdown if drain(%j) makes a member leave", (options) =>
  onThreeNodes(async ([node, watcher], sim) => {
    node.groups.join(
      "pool",
      node.spawn(() => {}),
    );
    const own = node.spawn(() => {}, { onNotice: () => void node.groups.leave("pool", own) });
    node.groups.join("pool", own);
    await sim.settle();
    const watch = watcher.groups.watch("pool");
    await node.drain(options);
    const reasons: string[] = [];
    for await (const event of watch)
      if (event.kind === "left" && reasons.push(event.reason.kind) === 2) break;
    expect(reasons).toEqual(["released", "shutdown"]);
  }),
);
