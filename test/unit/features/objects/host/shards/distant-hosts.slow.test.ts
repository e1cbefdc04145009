import { expect, test } from "vitest";
import { objectTypesOf } from "../../../../../../src/api/overview.ts";
import type { Key } from "../../../../../../src/features/objects/store.ts";
import { defineObject, objectNamed } from "../../../../../../src/index.ts";
import { run, times } from "../../../../../support/clusters/distant-nodes.ts";

const Counter = defineObject("counter", {
  state: () => 0,
  calls: { add: (self, amount: number) => (self.state += amount) },
  reads: { get: (state) => state },
});
const PATIENT = { timeoutMs: 60_000 };
/** Network delays that give round trips of just over 2 s. */
const FARTHEST = { delayMs: [1_000, 1_050] } as const;

test("a drain hands over all shards on a high-latency link", () =>
  run(async (sim, [a, b]) => {
    a.host(Counter);
    await Promise.all(times(1_000, (key) => a.object(Counter, `${key}`, PATIENT).add(1)));
    b.host(Counter);
    await sim.sleep(4_000);
    await a.drain();
    const counts = await Promise.all(times(1_000, (key) => b.object(Counter, `${key}`, PATIENT).get()));
    expect(counts.filter((count) => count !== 1)).toHaveLength(0);
  }));

test.each([
  ["with every type hosted on every node", { isEverywhere: true }],
  ["with types hosted on different nodes", { isEverywhere: false }],
])(
  "calls from objects' stop hooks are served when distant nodes drain together, %s",
  (_label, { isEverywhere }) =>
    run(
      async (sim, nodes) => {
        let paidOut = 0;
        const types = times(3, (level) =>
          defineObject(`level ${level}`, {
            ...Counter.definition,
            async onStop(self) {
              const amount = self.state;
              self.state = 0;
              if (level === 0) paidOut += amount;
              else
                await self
                  .object(objectNamed<typeof Counter>(`level ${level - 1}`), self.key, PATIENT)
                  .add(amount);
            },
          }),
        );
        for (const [level, type] of types.entries())
          for (const [index, node] of nodes.entries()) if (isEverywhere || index === level) node.host(type);
        await sim.sleep(10_000);
        await Promise.all(
          types.flatMap((type) => times(6, (key) => nodes[0].object(type, `${key}`, PATIENT).add(1))),
        );
        await sim.sleep(5_000);
        await Promise.all(nodes.map((node, index) => sim.sleep(index && 150).then(() => node.drain())));
        expect(paidOut).toBe(18);
      },
      { delayMs: [1_000, 1_000] },
    ),
);

test("messages from objects' stop hooks reach high-latency hosting nodes that are also draining", () =>
  run(
    async (sim, nodes) => {
      let received = 0;
      const Total = defineObject("total", {
        state: () => 0,
        calls: { add: () => (received += 1) },
        onStop: () => undefined,
      });
      for (const node of nodes) {
        const onStop = ({ key }: { key: Key }): void =>
          void node.send({ object: "total", key: `${key}x` }, { call: "add" });
        node.host(Total);
        node.host(defineObject("counter", { ...Counter.definition, onStop }));
      }
      await sim.sleep(10_000);
      await Promise.all(times(12, (key) => nodes[0].object(Counter, `${key}`).add(1)));
      await sim.sleep(5_000);
      await Promise.all(nodes.map((node) => node.drain()));
      expect(received).toBe(12);
    },
    { delayMs: [480, 500] },
  ));

test("a watcher of an object stays up to date when refresh requests overlap on a high-latency link", () =>
  run(async (sim, [a, b]) => {
    a.host(Counter);
    const watch = b.watch(Counter, "key", "get");
    await sim.eventually(() => watch.current.status === "live");
    const seen = await Promise.all(times(4, (index) => sim.sleep(300 * index).then(() => watch.refresh())));
    expect(seen).toEqual(times(4, () => ({ status: "live", value: 0 })));
  }));

test("a deadlock across three high-latency hosting nodes is detected", () =>
  run(async (sim, nodes) => {
    const linkOf = (index: number) => objectNamed<typeof Counter>(`link ${index % nodes.length}`);
    const links = nodes.map((node, index) => {
      const type = defineObject(`link ${index}`, {
        ...Counter.definition,
        calls: {
          ...Counter.definition.calls,
          callNext: (self) => self.object(linkOf(index + 1), "key", PATIENT).add(1),
        },
      });
      node.host(type);
      return node.object(type, "key", PATIENT);
    });
    await sim.sleep(10_000);
    await Promise.all(links.map((link) => link.get()));
    await sim.sleep(2_000);
    const results = await Promise.allSettled(links.map((link) => link.callNext()));
    expect(results.filter(({ status }) => status === "rejected")).toMatchObject([
      { reason: { cause: { code: "CALL_CIRCLE" } } },
    ]);
  }, FARTHEST));

test("the object overview includes the report of a high-latency node", () =>
  run(async (sim, [a, b]) => {
    a.host(Counter);
    await sim.sleep(5_000);
    expect(await objectTypesOf(b)).toMatchObject([{ hosts: [{ active: 0 }] }]);
  }, FARTHEST));
