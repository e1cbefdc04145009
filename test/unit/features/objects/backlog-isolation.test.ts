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

async function queueMail(node: ClusterNode, count: number, deliver: () => unknown, sender = node) {
  node.host(defineObject("mail", { state: () => 0, calls: { deliver } }));
  await sleep(1_000);
  for (let sent = 0; sent < count; sent += 1) sender.send({ object: "mail", key: "a" }, { call: "deliver" });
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

test.each([
  ["its own", 40],
  ["another", 40],
  ["its own", 200],
  ["another", 200],
])("onStop can call an object on %s draining node that has %i sends queued", (where, count) =>
  run(async (_, [a, b, c]) => {
    let reports = 0;
    const node = where === "another" ? b : a;
    const report = () => node.call({ object: "mail", key: "a" }, { call: "deliver" }).then(() => reports++);
    const Document = defineDocument(report);
    node.host(Document);
    await node.object(Document, "a").edit();
    await queueMail(a, count, () => sleep(200), c);
    await Promise.all([a.drain(), b.drain()]);
    expect(reports).toBe(1);
  }),
);

test.each([
  [200, 9_000, 9_000],
  [8_500, 5_000, 5_000],
])(
  "a backlog of %i ms methods leaves time for an onStop of %i ms and saves of %i ms",
  (ms, hookMs, savesMs) =>
    run(async (sim, [a, b]) => {
      const keys = Array.from({ length: 100 }, (_, index) => `${index}`);
      const Draft = defineObject("draft", {
        state: () => "open",
        calls: { work: () => sleep(ms) },
        reads: { status: (state) => state },
        async onStop(self) {
          await sleep(hookMs);
          self.state = "closed";
        },
      });
      let lastSave = Promise.resolve();
      const store: ObjectStore = {
        claim: (...args) => sim.objects.claim(...args),
        due: (...args) => sim.objects.due(...args),
        save(...args) {
          lastSave = lastSave.then(() => sleep(savesMs / keys.length));
          return lastSave.then(() => sim.objects.save(...args));
        },
      };
      a.host(Draft, { store });
      for (const key of keys) await a.object(Draft, key).status();
      for (let sent = 0; sent < 200; sent += 1) a.send({ object: "draft", key: "0" }, { call: "work" });
      await a.drain();
      b.host(Draft, { store: sim.objects });
      const states = await Promise.all(keys.map((key) => b.object(Draft, key).status()));
      expect(new Set(states)).toEqual(new Set(["closed"]));
    }),
);

test.each(["its own", "the called"])(
  "with a backlog on %s node, onStop can call a node that has a shorter deadline",
  (where) =>
    run(async (_, [a, b]) => {
      let entries = 0;
      const Ledger = defineObject("ledger", { state: () => 0, calls: { add: () => entries++ } });
      const Document = defineDocument(() => sleep(2_000).then(() => a.object(Ledger, "a").add()));
      a.host(Document);
      b.host(Ledger);
      await a.object(Document, "a").edit();
      await queueMail(where === "its own" ? a : b, 200, () => sleep(200));
      await Promise.all([a.drain({ deadlineMs: 30_000 }), b.drain({ deadlineMs: 10_000 })]);
      expect(entries).toBe(1);
    }),
);

test.each(["its own", "another draining"])(
  "sends from %s node that ran out of time do not return ahead of a call from onStop",
  (from) =>
    run(async (_, [a, b]) => {
      let reports = 0;
      const sender = from === "its own" ? a : b;
      const Document = defineDocument(async () => {
        await sleep(1_200);
        await sender.call({ object: "mail", key: "a" }, { call: "deliver" });
        reports += 1;
      });
      sender.host(Document);
      await sender.object(Document, "a").edit();
      await queueMail(a, 200, () => sleep(200), sender);
      await Promise.all([a.drain(), b.drain()]);
      expect(reports).toBe(1);
    }),
);

test("the backlog of a sender that has left does not return ahead of a call from onStop", () =>
  run(async (_, [a, b]) => {
    let reports = 0;
    const report = () =>
      a.call({ object: "mail", key: "a" }, { call: "deliver" }, { timeoutMs: 3_000 }).then(() => reports++);
    const Document = defineDocument(() => sleep(500).then(report));
    a.host(Document);
    await a.object(Document, "a").edit();
    await queueMail(a, 200, () => sleep(200), b);
    await Promise.all([a.drain(), b.drain()]);
    expect(reports).toBe(1);
  }));

test.each(["self", "node"])("a moving object's onStop overtakes a last host's backlog with %s.object", (by) =>
  run(async (sim, [a, b]) => {
    const sender = by === "self" ? a : b;
    let delivered = 0;
    let moving = 0;
    let reports = 0;
    const calls = { deliver: () => sleep(200).then(() => delivered++), report: () => reports++ };
    const Mail = defineObject("mail", { state: () => 0, calls });
    const Document = defineObject("document", {
      state: () => 0,
      calls: { open: () => {} },
      async onStop(self) {
        moving += 1;
        await (by === "self" ? self : a).object(Mail, "a").report();
      },
    });
    a.host(Mail);
    for (const node of [a, b]) node.host(Document, { store: sim.objects });
    await sleep(1_000);
    for (let key = 0; key < 10; key += 1) await a.object(Document, `${key}`).open();
    for (let sent = 0; sent < 40; sent += 1) sender.send({ object: "mail", key: "a" }, { call: "deliver" });
    await sleep(100);
    await a.drain();
    expect(moving).toBeGreaterThan(0);
    expect({ delivered, reports }).toEqual({ delivered: 40, reports: moving });
  }),
);

test("sends outlast a slow onStart of nearly maxObjects objects", () =>
  run(async (_, [a]) => {
    let handled = 0;
    const definition = { state: () => 0, onStart: () => sleep(7_000), calls: { add: () => handled++ } };
    a.host(defineObject("item", definition), { maxObjects: 10 });
    for (let key = 0; key < 8; key += 1) a.send({ object: "item", key: `${key}` }, { call: "add" });
    await sleep(10_000);
    expect(handled).toBe(8);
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
    await Promise.all([a, b].map((node) => node.drain({ deadlineMs: 70_000 })));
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
