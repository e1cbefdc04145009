import { expect, test } from "vitest";
import { onThreeNodes } from "../three-nodes.ts";

test("a watch misses a member that came and went on the other side of a split", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    const events = a.groups.watch("room");
    await events.next();
    sim.partition([a], [b, c]);
    await sim.eventually(() => a.nodes().length === 1);
    const visitor = b.spawn();
    b.groups.join("room", visitor, { meta: "visitor" });
    await sim.sleep(100);
    visitor.exit();
    await sim.sleep(100);
    sim.heal();
    await sim.settle();
    b.groups.join("room", b.spawn(), { meta: "later" });
    expect((await events.next()).value).toMatchObject({ kind: "joined", member: { meta: "later" } });
  }));
