import { describe, expect, test } from "vitest";
import { createPubSub } from "../../../../src/index.ts";
import { ROUTINGS } from "../../../support/routings.ts";
import { onThreeNodes } from "../../node/three-nodes.ts";

describe.each(ROUTINGS)("with %s routing", (routing) => {
  test("missed marks a listener's first message after a gap, and messages() goes on", () =>
    onThreeNodes(async ([a, b], sim) => {
      const [sender, pubsub] = [createPubSub(a, { routing }), createPubSub(b, { routing })];
      const seen = {
        fast: [] as string[],
        slow: [] as string[],
        prefix: [] as string[],
        late: [] as string[],
      };
      const listener =
        (name: keyof typeof seen) =>
        (message: unknown, { missed }: { missed: number }) =>
          seen[name].push(`${message} ${missed}`) === 1 && name === "slow" ? sim.sleep(10_000) : undefined;
      pubsub.subscribe("room", listener("fast"));
      pubsub.subscribe("room", listener("slow"));
      pubsub.matching({ prefix: "ro" }).subscribe(listener("prefix"));
      const messages = pubsub.messages("room");
      await b.settled();
      for (const message of ["a", "b"]) sender.broadcast("room", message);
      await sim.sleep(100);
      sim.disconnect(b);
      await sim.sleep(2_000);
      sender.broadcast("room", "lost");
      await sim.sleep(100);
      sim.reconnect(b);
      await sim.sleep(4_000);
      pubsub.subscribe("room", listener("late"));
      for (const message of ["c", "d"]) sender.broadcast("room", message);
      await sim.sleep(5_000);
      const all = ["a 0", "b 0", "c 1", "d 0"];
      expect(seen).toEqual({ fast: all, slow: all, prefix: all, late: ["c 0", "d 0"] });
      for (const message of "abcd") expect((await messages.next()).value).toBe(message);
    }));
});

test("bus routing yields a gap for each peer when its loss begins, and when it has ended", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    const sender = createPubSub(a, { routing: "bus" });
    const got: unknown[] = [];
    createPubSub(b, { routing: "bus" }).subscribe("room", (message) => void got.push(message));
    await b.settled();
    const gaps: string[] = [];
    void (async () => {
      for await (const event of b.watchNodes())
        if (event.kind === "gap" && gaps.push(event.node.id) === 4) sender.broadcast("room", "after");
    })();
    sim.disconnect(b);
    await sim.sleep(200);
    expect(gaps).toEqual([a.id, c.id]);
    sim.reconnect(b);
    await sim.sleep(3_000);
    expect([gaps, got]).toEqual([[a.id, c.id, a.id, c.id], ["after"]]);
  }));
