import { expect, test } from "vitest";
import { type ClusterNode, defineObject } from "../../../../src/index.ts";
import { simulate } from "../../../../src/testing.ts";

const RESULTS = { unsupported: new WeakMap(), large: "x".repeat(600_000), plain: "receipt" };
type Kind = keyof typeof RESULTS;

const Counter = defineObject("counter", {
  state: () => 0,
  // The sender does not know this at first, so the host has to correct the shard.
  together: () => "shop",
  calls: {
    async add(self, kind: Kind): Promise<unknown> {
      self.state += 1;
      return RESULTS[kind];
    },
  },
  reads: { count: (state) => state, look: (_, kind: Kind): unknown => RESULTS[kind] },
});
const TO = { object: "counter", key: "a" };

async function run(workload: (sender: ClusterNode, count: () => Promise<unknown>) => Promise<void>) {
  const warnings: string[] = [];
  const warn = (_: object, message: string) => void warnings.push(message);
  await simulate({
    seeds: 1,
    nodes: 2,
    options: { logger: { debug() {}, info() {}, warn, error: warn } },
    async workload(sim) {
      const [host, sender] = sim.nodes as [ClusterNode, ClusterNode];
      host.host(Counter, { store: sim.objects });
      await workload(sender, () => sim.sleep(2_000).then(() => sender.call(TO, { call: "count" })));
    },
  });
  expect(warnings).toEqual([]);
}

test.each(["unsupported", "large"])("a send ignores its %s result, which fails a call", (kind) =>
  run(async (sender, count) => {
    sender.send(TO, { call: "add", args: [kind] });
    sender.send(TO, { call: "look", args: [kind] });
    await expect(sender.call(TO, { call: "add", args: [kind] })).rejects.toThrow("answer");
    expect(await count()).toBe(1);
  }),
);

test.each(["unsupported", "large"])("a send with an id runs once despite its %s result", (kind) =>
  run(async (sender, count) => {
    const message = { call: "add", args: [kind], id: "order 7" };
    sender.send(TO, message);
    sender.send(TO, message);
    await expect(sender.call(TO, message)).rejects.toThrow("answer");
    expect(await count()).toBe(1);
  }),
);

test("a call that repeats the id of a send gets its result", () =>
  run(async (sender, count) => {
    const message = { call: "add", args: ["plain"], id: "order 7" };
    sender.send(TO, message);
    expect([await sender.call(TO, message), await count()]).toEqual(["receipt", 1]);
  }));
