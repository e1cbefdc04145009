import { expect, test } from "vitest";
import { Cluster } from "./cluster.ts";

test("M2: frames that vanish for 1.8 s cause no suspicion", () => {
  const cluster = new Cluster();
  cluster.reportsCuts = false;
  cluster.startMany(3);
  for (let loss = 0; loss < 20; loss += 1) {
    cluster.run(5_130);
    cluster.reaches = () => false;
    cluster.run(1_800);
    cluster.reaches = () => true;
  }
  expect(cluster.recorded.filter(({ effect }) => effect.kind === "suspect").length).toBe(0);
});
