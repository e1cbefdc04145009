import { expect, test } from "vitest";
import { onThreeNodes } from "../node/three-nodes.ts";

test("a kill ends a handler's setTimeout, but not its sim.sleep", () =>
  onThreeNodes(async ([a], sim) => {
    const ended: string[] = [];
    const worker = a.spawn(() => {
      setTimeout(() => ended.push("setTimeout"), 100);
      void sim.sleep(100).then(() => ended.push("sleep"));
    });
    await a.call(worker, "start");
    sim.kill(a);
    await sim.sleep(200);
    expect(ended).toEqual(["sleep"]);
  }));
