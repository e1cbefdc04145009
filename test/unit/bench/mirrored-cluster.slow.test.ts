import { expect, test } from "vitest";
import { MirroredCluster } from "../../../bench/mirrored-cluster.ts";
import { MachineCluster } from "../../support/clusters/machine-cluster.ts";

const NODES = 12;
const SETTLING_MS = 20_000;
const MEASURED_MS = 200_000;

test("the benchmark's mock cluster sends a node about as much traffic as a fully simulated cluster does", () => {
  const whole = new MachineCluster({ seed: "idle" });
  whole.startMany(Array.from({ length: NODES }, (_, index) => `n${index}`));
  whole.run(SETTLING_MS);
  const before = whole.frames;
  whole.run(MEASURED_MS);
  const expected = (whole.frames - before) / NODES;

  const mirrored = new MirroredCluster(NODES);
  mirrored.clock.advanceBy(SETTLING_MS);
  expect(mirrored.isReady).toBe(true);
  const { frames } = mirrored;
  mirrored.clock.advanceBy(MEASURED_MS);
  expect((mirrored.frames - frames) / expected).toBeCloseTo(1, 1);
});
