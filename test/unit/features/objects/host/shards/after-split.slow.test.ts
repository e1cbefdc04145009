import { expect, test } from "vitest";
import { defineObject } from "../../../../../../src/features/objects/define.ts";
import { startCluster } from "../../cluster.ts";

const KEYS = ["1", "2", "3", "4", "5", "6"];

/** Nodes a and b host the door objects. Node c hosts nothing. */
async function setUp(seed: string) {
  const { nodes, shells, store } = await startCluster(seed, "a", "b", "c");
  const [a, b, c] = nodes;
  const rung: unknown[] = [];
  const stopped: unknown[] = [];
  const Door = defineObject("door", {
    state: () => "new",
    calls: {
      set(self, state: string) {
        self.state = state;
      },
      ringIn: (self, ms: number) => self.alarm(ms),
    },
    reads: { look: (state) => state },
    onAlarm: (self) => void rung.push(self.key),
    onStop: (self) => void stopped.push(self.key),
  });
  a.host(Door, { store, deployment: 1 });
  b.host(Door, { store });
  await shells.run(2_000);
  const onAll = <T>(call: (key: string) => Promise<T>) => shells.until(Promise.all(KEYS.map(call)));
  await onAll((key) => a.object(Door, key).set("open"));
  return {
    ...{ c, shells, stopped },
    async changeOnBAndDrain() {
      await onAll((key) => b.object(Door, key).set("closed"));
      await onAll((key) => b.object(Door, `bell ${key}`).ringIn(500));
      await shells.until(b.drain());
    },
    async expectChangesOnA() {
      // Checked before any read, to show that alarms fire without a call to their object.
      expect(rung).toHaveLength(KEYS.length);
      expect(await onAll((key) => a.object(Door, key).look())).toEqual(KEYS.map(() => "closed"));
    },
  };
}

test("a node reloads its objects after a partition, even if the returning peer hosts none", async () => {
  const { changeOnBAndDrain, expectChangesOnA, shells } = await setUp("bystander");
  shells.network.partition([["a"], ["b", "c"]]);
  await shells.run(13_000);
  await changeOnBAndDrain();
  shells.network.heal();
  await shells.run(4_000);
  await expectChangesOnA();
});

test.each([
  ["before", 13_000, 3_000],
  ["after", 3_000, 13_000],
])(
  "a reconnected node reloads objects that a departed peer changed (peer lost %s reconnect)",
  async (_, awayMs, backMs) => {
    const { c, changeOnBAndDrain, expectChangesOnA, shells } = await setUp("cut off");
    await shells.until(c.stop());
    shells.network.disconnect("a");
    await shells.run(awayMs);
    await changeOnBAndDrain();
    shells.network.reconnect("a");
    await shells.run(backMs);
    await expectChangesOnA();
  },
);

test("nodes do not reload their objects after events that do not indicate a network partition", async () => {
  const { shells, stopped } = await setUp("crash");
  shells.network.disconnect("a");
  shells.network.reconnect("a");
  await shells.run(35_000);
  shells.network.kill("b");
  await shells.run(5_000);
  await shells.start("d");
  await shells.run(5_000);
  expect(stopped).toEqual([]);
});
