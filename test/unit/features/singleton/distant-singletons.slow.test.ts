import { expect, test } from "vitest";
import type { Simulation } from "../../../../src/testing.ts";
import { type Nodes, run } from "../../../support/clusters/distant-nodes.ts";

/**
 * Starts a singleton that hands over `state` and whose handler never returns. Records the length of the state that each
 * instance received.
 */
async function startJob(sim: Simulation, nodes: Nodes, state = "x") {
  const handedOver: (number | undefined)[] = [];
  const candidates = nodes.map((node) => ({
    node,
    job: node.singleton<string>("job", ({ handed }) => {
      handedOver.push(handed?.length);
      return { handle: () => new Promise(() => undefined), stop: () => state };
    }),
  }));
  await sim.sleep(10_000);
  const holder = candidates.find(({ job }) => job.runsHere);
  if (holder === undefined) throw new Error("The singleton has not started.");
  return { handedOver, ...holder };
}

test("a drain hands over a singleton's state on a high-latency link", () =>
  run(
    async (sim, nodes) => {
      const { handedOver, node } = await startJob(sim, nodes);
      await node.drain();
      await sim.sleep(10_000);
      expect(handedOver).toEqual([undefined, 1]);
    },
    { seeds: 4, delayMs: [950, 1_020] },
  ));

test("a large singleton state is handed over on a slow link", () =>
  run(
    async (sim, nodes) => {
      const { handedOver, node } = await startJob(sim, nodes, "x".repeat(200_000));
      await node.drain();
      await sim.sleep(20_000);
      expect(handedOver).toEqual([undefined, 200_000]);
    },
    { delayMs: [1, 2], bytesPerSecond: 64_000 },
  ));

test("a drain hands over a singleton's state despite a hung handler and a slow network", () =>
  run(
    async (sim, nodes) => {
      const { handedOver, node } = await startJob(sim, nodes);
      node.send({ name: "job" }, "hang");
      await sim.sleep(100);
      await node.drain({ deadlineMs: 10_000 });
      await sim.sleep(10_000);
      expect(handedOver).toEqual([undefined, 1]);
    },
    { seeds: 2, delayMs: [240, 250] },
  ));
