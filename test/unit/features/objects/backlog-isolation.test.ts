import { expect, test } from "vitest";
import { type ClusterNode, defineObject, type ObjectStore } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

type Nodes = [ClusterNode, ClusterNode, ClusterNode];

async function run(workload: (sim: Simulation, nodes: Nodes) => Promise<void>, limits = {}) {
  await simulate({
    seeds: 1,
    options: { limits },
    workload: (sim) => workload(sim, [...sim.nodes] as Nodes),
  });
}

const sleep = (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms));

async function queueMail(node: ClusterNode, count: number, deliver: () => unknown) {
  node.host(defineObject("mail", { state: () => 0, calls: { deliver } }));
  await sleep(1_000);
  for (let sent = 0; sent < count; sent += 1) node.send({ object: "mail", key: "a" }, { call: "deliver" });
  await sleep(100);
}

const defineDocument = (onStop: () => Promise<unknown>) =>
  defineObject("document", { state: () => 0, calls: { edit: (self) => ++self.state }, onStop });

test.each([
  [60, 200],
  [1, 9_000],
])("%i sends of %i ms on another draining node leave time for onStop", (count, ms) =>
  run(async (_, [a, b]) => {
    let stops = 0;
    const Document = defineDocument(() => sleep(5_000).then(() => stops++));
    b.host(Document);
    await b.object(Document, "a").edit();
    await queueMail(a, count, () => sleep(ms));
    await Promise.all([a, b].map((node) => node.drain({ deadlineMs: 10_000 })));
    expect(stops).toBe(1);
  }),
);

test("an idle object's onStop does not wait for a backlog, which can start it again", () =>
  run(async (_, [a]) => {
    const events: unknown[] = [];
    const Document = defineDocument(async () => events.push("stop"));
    a.host(Document);
    const edit = async () => events.push(await a.object(Document, "a").edit());
    await edit();
    await queueMail(a, 2, () => sleep(4_000).then(edit));
    await a.drain();
    expect(events).toEqual([1, "stop", 2, 3, "stop"]);
  }));

test("a last host serves the backlog of another draining node to its end", () =>
  run(async (_, [a, b]) => {
    let edits = 0;
    const Document = defineDocument(async () => {});
    b.host(Document);
    await queueMail(a, 20, async () => {
      await sleep(2_000);
      edits = await a.object(Document, "a").edit();
    });
    await Promise.all([a, b].map((node) => node.drain({ deadlineMs: 60_000 })));
    expect(edits).toBe(20);
  }));

test.each([
  ["maxObjects", "cannot load", 1_000, 0],
  ["inboundBytes", "cannot load", 1, 20_000],
  ["inboundBytes", "hang", 3, 20_000],
])("healthy objects keep a part of %s beside sends to objects that %s", (_, fault, keys, bytes) =>
  run(
    async (sim, [a, b]) => {
      const calls = { hang: () => new Promise(() => {}), check(_self: unknown, _text: string) {} };
      const Item = defineObject("item", { state: () => 0, calls });
      const store: ObjectStore = {
        save: (...args) => sim.objects.save(...args),
        due: (...args) => sim.objects.due(...args),
        async claim(id, ...args) {
          if (fault === "cannot load" && `${id.key}`.startsWith("bad"))
            throw new Error("This shard is down.");
          return sim.objects.claim(id, ...args);
        },
      };
      a.host(Item, { store, maxObjects: 60 });
      const text = "x".repeat(bytes);
      for (let sent = 0; sent < 120; sent += 1) {
        b.send({ object: "item", key: `bad ${sent % keys}` }, { call: "hang", args: [text] });
        await sleep(500);
        if (sent % 10 === 9) await b.object(Item, `good ${sent}`).check(text);
      }
      expect(b.stats().discarded?.limit).toBeGreaterThan(0);
    },
    { inboundBytes: 2_000_000 },
  ),
);
