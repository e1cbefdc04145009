import { expect, test } from "vitest";
import { defineObject } from "../../../../../../src/features/objects/define.ts";
import { failureOf, startCluster } from "../../cluster.ts";

const Mixed = defineObject("mixed", {
  state: () => 0,
  calls: {
    returns: (self) => ++self.state,
    resolves: async (self) => ++self.state,
    throws() {
      throw new Error("thrown");
    },
    rejects: () => Promise.reject(new Error("rejected")),
  },
});

const METHODS = ["returns", "resolves", "throws", "rejects"] as const;

test.each(["local", "remote"])(
  "%s calls to an object settle in call order, however they end",
  async (where) => {
    const { nodes, shells } = await startCluster("reply order", "a", "b");
    const [a, b] = nodes;
    a.host(Mixed);
    const mixed = (where === "local" ? a : b).object(Mixed, "x");
    await shells.until(mixed.returns());
    for (const first of METHODS)
      for (const second of METHODS) {
        const methods = [first, second, "returns"] as const;
        const settled: number[] = [];
        const calls = methods.map((method, index) =>
          failureOf(mixed[method]()).then(() => settled.push(index)),
        );
        await shells.until(Promise.all(calls));
        expect(settled, methods.join()).toEqual([0, 1, 2]);
      }
  },
);
