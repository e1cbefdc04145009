import { expect, test } from "vitest";
import { type ClusterNode, TimeoutError } from "../../../../src/index.ts";
import { simulate } from "../../../../src/testing.ts";

const timeoutMs = 700;
const OPERATIONS: Record<string, (node: ClusterNode) => Promise<unknown>> = {
  "a call to a strict name": (node) => node.call({ strictName: "held" }, 0, { timeoutMs }),
  "a waiting registration": (node) => node.names.register("held", node.spawn(), { wait: true, timeoutMs }),
};

test.each(Object.entries(OPERATIONS))("%s reports the caller's timeout", async (_name, begin) => {
  await simulate({
    seeds: 2,
    async workload(sim) {
      const node = await sim.start("holder");
      const holder = node.spawn(() => new Promise(() => {}));
      await node.names.register("held", holder);
      await node.strictNames.register("held", holder);
      await expect(begin(await sim.start("caller"))).rejects.toMatchObject({
        timeoutMs,
        message: expect.stringContaining("timed out after 700 ms."),
      });
    },
  });
});

test("a timeout message has whole milliseconds", () => {
  expect(new TimeoutError("call()", 1_000 / 3).message).toBe("call() timed out after 333 ms.");
});
