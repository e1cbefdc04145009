import { expect, test } from "vitest";
import { simulate } from "../../../src/testing.ts";

/** Returns the bytes that a new node receives from each peer while it starts. */
async function joinBytesPerPeer(nodes: number): Promise<number> {
  let bytes = 0;
  await simulate({
    seeds: 1,
    nodes: 1,
    delayMs: [1, 2],
    async workload(simulation) {
      const names = Array.from({ length: nodes - 1 }, (_, index) => `a-node-with-a-long-name-${index}`);
      await Promise.all(names.map((name) => simulation.start(name)));
      bytes = (await simulation.start("last")).stats().frames.bytesReceived;
    },
  });
  return bytes / nodes;
}

test("the join traffic per peer does not grow with the cluster size", async () => {
  expect(await joinBytesPerPeer(24)).toBeLessThan(1.3 * (await joinBytesPerPeer(8)));
});

test("a startup timeout error names the peer that could not be reached", async () => {
  await simulate({
    seeds: 1,
    nodes: 3,
    options: { limits: { startMs: 3_000 } },
    async workload(simulation) {
      const hidden = simulation.nodes[1]?.id;
      const starting = simulation.start("late");
      simulation.deafen("n2", "late");
      simulation.deafen("late", "n2");
      await expect(starting).rejects.toMatchObject({
        code: "TIMEOUT",
        lagging: [hidden],
        message: expect.stringContaining(`${hidden}`),
      });
    },
  });
});
