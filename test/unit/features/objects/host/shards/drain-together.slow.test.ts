import { expect, test } from "vitest";
import type { ClusterNode } from "../../../../../../src/api/cluster-node.ts";
import { defineObject, objectNamed } from "../../../../../../src/features/objects/define.ts";
import { memoryObjects } from "../../../../../../src/features/objects/stores/memory.ts";
import { SeededRandom } from "../../../../../../src/kernel/random.ts";
import { pause } from "../../../../../../src/kernel/time/clock.ts";
import { repeated } from "../../../../marathon.ts";
import { setUp } from "../../../../node/strict/fixture.ts";

const SEEDS = repeated(10);
const KEYS = 6;

const Adder = defineObject("adder", { state: () => 0, calls: { add: (_, _amount: number) => undefined } });
const levelNamed = (level: number) => objectNamed<typeof Adder>(`level ${level}`);

/**
 * In onStop, each object passes its count to an object of the next type, and the last type adds it to the total. The
 * total is complete only if every call from every `onStop` was served.
 */
test.each(Array.from({ length: SEEDS }, (_, seed) => seed))(
  "calls from objects' stop hooks are served when all hosting nodes drain together (seed %d)",
  async (seed) => {
    const random = new SeededRandom(`drain together ${seed}`);
    const below = (count: number): number => random.u32() % count;
    const pick = <T>(...choices: [T, ...T[]]): T => choices[below(choices.length)] ?? choices[0];
    const { shells, start } = setUp(`drain together ${seed}`);
    const { clock, network } = shells;
    const nodes: ClusterNode[] = [];
    for (let count = pick(2, 3, 5); count > 0; count -= 1) nodes.push(await start(`n${count}`));
    const [strict, store, slowMs] = [pick(false, true), pick(memoryObjects(), undefined), pick(1, 1, 400)];
    let paidOut = 0;
    const types = Array.from({ length: pick(2, 3, 5) }, (_, level) =>
      defineObject(`level ${level}`, {
        strict,
        state: () => ({ held: 0 }),
        calls: {
          add: (self, amount: number) => {
            self.state.held += amount;
          },
          async passLater(self, afterMs: number) {
            await pause(clock, afterMs);
            await self.object(levelNamed(level - 1), "0").add(1);
          },
        },
        async onStop(self) {
          const { held } = self.state;
          self.state.held = 0;
          await pause(clock, below(slowMs));
          if (level === 0) paidOut += held;
          else if (held > 0) await self.object(levelNamed(level - 1), `${below(2 * KEYS)}`).add(held);
        },
      }),
    );
    const isEverywhere = pick(true, false);
    for (const type of types) {
      const sure = below(nodes.length);
      for (const [index, node] of nodes.entries())
        if (isEverywhere || index === sure || below(3) === 0) node.host(type, { store });
    }
    await shells.run(500);
    const putIn = (type: (typeof types)[number], key: number) =>
      nodes[key % nodes.length]?.object(type, `${key}`).add(1);
    const keys = Array.from({ length: KEYS }, (_, key) => key);
    await shells.until(Promise.all(types.flatMap((type) => keys.map((key) => putIn(type, key)))));
    const [delayMs, apartMs] = [pick(1, 10, 60), pick(1, 5, 150)];
    for (const from of nodes)
      for (const to of nodes) if (from !== to) network.clog(from.name, to.name, below(delayMs));
    // These calls are running when the drains begin, and call another object later.
    for (const node of nodes)
      for (const type of types.slice(-1))
        void node
          .object(type, node.name)
          .passLater(300)
          .catch(() => undefined);
    await shells.run(250);
    const drains = nodes.map((node) => pause(clock, below(apartMs)).then(() => node.drain()));
    await shells.until(Promise.all(drains), 12_000);
    expect(paidOut).toBe(types.length * KEYS + nodes.length);
    expect(shells.problems).toEqual([]);
  },
);

test.each([
  ["directly while the only hosting node drains", { via: "node", hosts: 1, totalStops: false }],
  ["directly while both hosting nodes drain", { via: "node", hosts: 2, totalStops: true }],
  ["through a process while both hosting nodes drain", { via: "process", hosts: 2, totalStops: false }],
  ["through a process while the only hosting node drains", { via: "process", hosts: 1, totalStops: true }],
])("objects' stop hooks can call another object %s", async (_label, { hosts, totalStops, via }) => {
  const { shells, start } = setUp("plain calls");
  const store = memoryObjects();
  const Total = defineObject("total", {
    state: () => 0,
    calls: { add: (self, amount: number) => (self.state += amount) },
    ...(totalStops && { onStop: () => undefined }),
  });
  const [first, later] = [await start("first"), await start("later")];
  const nodes = hosts === 1 ? [first] : [first, await start("second")];
  const clerk = first.spawn(() => first.object(Total, "all").add(1));
  for (const node of nodes) {
    const onStop = async (): Promise<void> => {
      await (via === "node" ? node.object(Total, "all").add(1) : node.call(clerk, 1));
    };
    node.host(Total, { store });
    node.host(defineObject("adder", { ...Adder.definition, onStop }), { store });
  }
  await shells.run(100);
  await shells.until(
    Promise.all(Array.from({ length: KEYS }, (_, key) => later.object(Adder, `${key}`).add(1))),
  );
  await shells.until(Promise.all(nodes.map((node) => node.drain())), totalStops ? 2_000 : 1_000);
  later.host(Total, { store });
  expect(await shells.until(later.object(Total, "all").add(0))).toBe(KEYS);
});

test.each([
  { from: "another node", stopMs: 1_500, rounds: 1 },
  { from: "the leaving node", stopMs: 500, rounds: 1 },
  { from: "the leaving node", stopMs: 1_500, rounds: 3 },
])(
  "constant calls from $from cannot stall a drain whose stop hooks take $stopMs ms",
  async ({ from, rounds, stopMs }) => {
    const { shells, start } = setUp("steady calls");
    const [host, other] = [await start("host"), await start("other")];
    host.host(defineObject("adder", { ...Adder.definition, onStop: () => pause(shells.clock, stopMs) }));
    const caller = from === "another node" ? other : host;
    let isDrained = false;
    const call = async (key: number): Promise<unknown> => caller.object(Adder, `${key}`).add(1);
    const callSteadily = async (): Promise<void> => {
      for (let key = 0; !isDrained; key += 1) {
        call(key).catch(() => undefined);
        await pause(shells.clock, 50);
      }
    };
    void callSteadily();
    await shells.run(200);
    const drained = host.drain().finally(() => (isDrained = true));
    await expect(shells.until(drained, rounds * stopMs + 400)).resolves.toBeUndefined();
  },
);

test.each([
  ["the only hosting node drains", { hosts: 1, hasSuccessor: false }],
  ["all three hosting nodes drain", { hosts: 3, hasSuccessor: false }],
  ["two nodes drain and another takes over", { hosts: 2, hasSuccessor: true }],
])("messages from objects' stop hooks are delivered while %s", async (_label, { hasSuccessor, hosts }) => {
  const { shells, start } = setUp("sends");
  const store = memoryObjects();
  const Total = defineObject("total", {
    state: () => 0,
    calls: { add: (self, amount: number) => (self.state += amount) },
    onStop: () => undefined,
  });
  const later = await start("later");
  const nodes: ClusterNode[] = [];
  while (nodes.length < hosts) nodes.push(await start(`n${nodes.length}`));
  for (const node of nodes) {
    const onStop = async (): Promise<void> => {
      // With a successor, these onStop hooks start at once, while the last hosts of the total's type still serve all
      // calls.
      if (hasSuccessor) await pause(shells.clock, 400);
      node.send({ object: "total", key: "all" }, { call: "add", args: [1] });
    };
    node.host(Total, { store });
    node.host(defineObject("adder", { ...Adder.definition, onStop }), { store });
  }
  await shells.run(100);
  await shells.until(
    Promise.all(Array.from({ length: KEYS }, (_, key) => later.object(Adder, `${key}`).add(1))),
  );
  if (hasSuccessor) later.host(Adder, { store });
  await shells.until(Promise.all(nodes.map((node) => node.drain())), 2_000);
  later.host(Total, { store });
  expect(await shells.until(later.object(Total, "all").add(0))).toBe(KEYS);
  expect(shells.problems).toEqual([]);
});

test("a stop hook's undeliverable message delays a drain by at most 2 s", async () => {
  const { shells, start } = setUp("lost send");
  const node = await start("host");
  const onStop = (): void => node.send({ object: "unhosted", key: "all" }, { call: "add" });
  node.host(defineObject("adder", { ...Adder.definition, onStop }));
  await shells.until(node.object(Adder, "a").add(1));
  await shells.until(node.drain(), 2_400);
  await shells.run(1);
  expect(JSON.stringify(shells.log)).toContain("may be lost");
});
