import { describe, expect, test } from "vitest";
import { type ClusterNode, defineObject, type ObjectStore, startNode } from "../../../../src/index.ts";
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
    await Promise.all([a, b].map((node) => node.drain({ deadlineMs: 14_000 })));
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

describe.each(["self", "node"])("an onStop's call through %s.object", (by) => {
  /** Drains node a, whose hook calls an object that has a backlog from a. Returns how many sends had run before that call. */
  async function drainBehind(
    sim: Simulation,
    count: number,
    setUp: (host: (node: ClusterNode) => void) => void,
  ) {
    const [a] = sim.nodes as Nodes;
    const order: number[] = [];
    let before: number | undefined;
    const calls = {
      deliver: (_self: unknown, index: number) => sleep(200).then(() => order.push(index)),
      report: () => order.length,
    };
    const Mail = defineObject("mail", { state: () => 0, calls });
    const Document = defineObject("document", {
      state: () => 0,
      calls: { open: () => {} },
      async onStop(self) {
        await sleep(500);
        before = await (by === "self" ? self : a).object(Mail, "a").report();
      },
    });
    setUp((node) => void node.host(Mail, { store: sim.objects }));
    a.host(Document);
    await sleep(1_000);
    await a.object(Document, "a").open();
    const indexes = Array.from({ length: count }, (_, index) => index);
    for (const index of indexes) a.send({ object: "mail", key: "a" }, { call: "deliver", args: [index] });
    await sleep(100);
    await a.drain();
    await sleep(count * 200);
    expect(order).toEqual(indexes);
    return before;
  }

  test("G2: waits for a backlog that ends within its timeout", () =>
    run(async (sim, [, b]) => {
      expect(await drainBehind(sim, 25, (host) => host(b))).toBe(25);
    }));

  test("overtakes a long backlog on a host that stays", () =>
    run(async (sim, [, b]) => {
      expect(await drainBehind(sim, 100, (host) => host(b))).toBeLessThan(100);
    }));

  test("overtakes a long backlog that a new host takes over", () =>
    run(async (sim, [a, b]) => {
      const before = await drainBehind(sim, 100, (host) => {
        host(a);
        setTimeout(() => host(b), 3_000);
      });
      expect(before).toBeLessThan(100);
    }));
});

test.each([
  ["the hook's node", ["flush", "last", "closed"]],
  ["another node", ["closed", "flush", "last"]],
])("G2: an onStop's send keeps its place among those of its node, behind a backlog from %s", (from, order) =>
  run(async (_, [a, b, c]) => {
    const seen: string[] = [];
    const add = (_self: unknown, text: string) => sleep(200).then(() => text && seen.push(text));
    const Log = defineObject("log", { state: () => 0, calls: { add } });
    const send = (node: ClusterNode, text: string) =>
      node.send({ object: "log", key: "a" }, { call: "add", args: [text] });
    const Document = defineDocument(() => {
      send(a, "closed");
      return a.object(Log, "a").add("flush");
    });
    a.host(Document);
    b.host(Log);
    await a.object(Document, "a").edit();
    await sleep(1_000);
    for (const text of [...Array(50).fill(""), "last"]) send(from === "another node" ? c : a, text);
    await sleep(100);
    await a.drain();
    await sleep(10_000);
    expect(seen).toEqual(order);
  }),
);

test.each([
  ["the sender's limits.callMs is longer than the host's", 60_000, Array<number>(100).fill(100)],
  ["a slow method is ahead of a quick one", 5_000, [2_100, 2_100, 500, 1]],
])("G2: an onStop's call stays behind its node's sends if %s", (_, callMs, durations) =>
  run(async () => {
    let total: number | undefined;
    const Cart = defineObject("cart", {
      state: () => 0,
      calls: {
        add: (self, ms: number) => sleep(ms).then(() => self.state++),
        checkout: (self) => self.state,
      },
    });
    await using sender = await startNode({ cluster: "shop", limits: { callMs } });
    await using b = await startNode({ cluster: "shop" });
    const Session = defineObject("session", {
      state: () => 0,
      calls: { close: (self) => self.end() },
      async onStop(self) {
        total = await self.object(Cart, "a").checkout();
      },
    });
    b.host(Cart);
    sender.host(Session);
    await sleep(1_000);
    for (const ms of durations) sender.send({ object: "cart", key: "a" }, { call: "add", args: [ms] });
    await sleep(durations.length > 10 ? 1_000 : 0);
    await sender.object(Session, "a").close();
    await sleep(11_000);
    expect(total).toBe(durations.length);
  }),
);

describe("G2: an onStop's call stays behind its node's recent sends", () => {
  function defineShop(node: ClusterNode) {
    const totals: number[] = [];
    const Cart = defineObject("cart", {
      state: () => 0,
      calls: {
        add: (self, amount: number) => sleep(100).then(() => (self.state += amount)),
        checkout: (self) => self.state,
      },
    });
    const define = (by: string) =>
      defineObject("session", {
        state: () => 0,
        calls: { close: (self) => self.end() },
        onStop: async (self) =>
          void totals.push(await (by === "self" ? self : node).object(Cart, "a").checkout()),
      });
    const add = (sender: ClusterNode, count: number, amount: number) => {
      for (let sent = 0; sent < count; sent += 1)
        sender.send({ object: "cart", key: "a" }, { call: "add", args: [amount] });
    };
    const close = (by: string) => {
      const Session = define(by);
      node.host(Session);
      return node.object(Session, "a").close();
    };
    return { Cart, add, close, totals };
  }

  test.each(["self", "node"])("through %s.object, while a last host serves a handler", (by) =>
    run(async (_, [a]) => {
      const { Cart, add, close, totals } = defineShop(a);
      a.host(Cart);
      await sleep(1_000);
      add(a, 25, 1);
      await close(by);
      a.send(
        a.spawn(() => sleep(4_000)),
        "work",
      );
      await a.drain();
      expect(totals).toEqual([25]);
    }),
  );

  test("through node.object, while the only host is replaced", () =>
    run(async (sim, [a, b, c]) => {
      const { Cart, add, close, totals } = defineShop(a);
      b.host(Cart, { store: sim.objects });
      await sleep(1_000);
      add(a, 25, 1);
      await close("node");
      setTimeout(() => c.host(Cart, { store: sim.objects }), 1_500);
      await b.drain();
      await sleep(5_000);
      expect(totals).toEqual([25]);
    }));

  test("behind the backlog of a sender that has left", () =>
    run(async (_, [a, b, c]) => {
      const { Cart, add, close, totals } = defineShop(a);
      b.host(Cart);
      await sleep(1_000);
      add(c, 100, 0);
      await c.drain();
      add(a, 3, 1);
      await close("self");
      await sleep(1_000);
      expect(totals).toEqual([3]);
    }));
});

test("an onStop's call overtakes the backlog of a sender that has left", () =>
  run(async (_, [a, b, c]) => {
    let reports = 0;
    const report = () =>
      a.call({ object: "mail", key: "a" }, { call: "deliver" }, { timeoutMs: 1_000 }).then(() => reports++);
    const Document = defineDocument(report);
    a.host(Document);
    await a.object(Document, "a").edit();
    await queueMail(b, 100, () => sleep(200), c);
    await c.drain();
    await a.drain();
    expect(reports).toBe(1);
  }));

test("a moving object's onStop can send to a last host whose backlog outlasts the drain", () =>
  run(async (sim, [a, b, c]) => {
    let moving = 0;
    let reports = 0;
    const calls = { deliver: () => sleep(200), report: () => reports++ };
    const Document = defineDocument(async () => {
      moving += 1;
      a.send({ object: "mail", key: "a" }, { call: "report" });
    });
    a.host(defineObject("mail", { state: () => 0, calls }));
    for (const node of [a, b]) node.host(Document, { store: sim.objects });
    await sleep(1_000);
    for (let key = 0; key < 10; key += 1) await a.object(Document, `${key}`).edit();
    for (let sent = 0; sent < 200; sent += 1) c.send({ object: "mail", key: "a" }, { call: "deliver" });
    await sleep(100);
    await a.drain();
    expect(moving).toBeGreaterThan(0);
    expect(reports).toBe(moving);
  }));

test.each([
  ["stays behind", "has", 10, 50],
  ["overtakes", "is short of", 780_000, 25],
])("the call of an object's timer %s overdue sends if its node %s memory", (_, __, bytes, before) =>
  run(
    async (sim, [a, b]) => {
      let seen: number | undefined;
      const Log = defineObject("log", {
        state: () => 0,
        calls: { add: (self) => sleep(200).then(() => self.state++), count: (self) => self.state },
      });
      const Session = defineObject("session", {
        state: () => "x".repeat(bytes),
        calls: {
          open(self) {
            const log = self.object(Log, "a", { timeoutMs: 20_000 });
            setTimeout(() => log.count().then((count) => (seen = count)), 1_000);
          },
        },
        onStop() {},
      });
      b.host(Log);
      a.host(Session, { store: sim.objects });
      await sleep(1_000);
      await a.object(Session, "a").open();
      for (let sent = 0; sent < 50; sent += 1) a.send({ object: "log", key: "a" }, { call: "add" });
      await sleep(11_000);
      expect(seen).toBe(before);
    },
    { objectBytes: 1_000_000 },
  ),
);

test("an onStop's call is not shed behind a backlog in which other calls time out", () =>
  run(async (_, [a, b, c]) => {
    let reports = 0;
    const deliver = (node: ClusterNode) => node.call({ object: "mail", key: "a" }, { call: "deliver" });
    const Document = defineDocument(() => deliver(a).then(() => reports++));
    a.host(Document);
    await a.object(Document, "a").edit();
    await queueMail(b, 300, () => sleep(200));
    const poller = setInterval(() => deliver(c).catch(() => {}), 500);
    await sleep(20_000);
    await expect(deliver(c)).rejects.toMatchObject({ limit: "timeoutMs" });
    await a.drain();
    clearInterval(poller);
    expect(reports).toBe(1);
  }));

test("O5: an alarm runs after the backlog that was queued before it was due", () =>
  run(async (_, [a]) => {
    let handled = 0;
    let handledAtAlarm: number | undefined;
    const Batch = defineObject("batch", {
      state: () => 0,
      calls: { arm: (self) => self.alarm(1_000), add: () => sleep(200).then(() => handled++) },
      onAlarm: () => {
        handledAtAlarm = handled;
      },
    });
    a.host(Batch);
    await a.object(Batch, "a").arm();
    for (let sent = 0; sent < 50; sent += 1) a.send({ object: "batch", key: "a" }, { call: "add" });
    await sleep(11_000);
    expect(handledAtAlarm).toBe(50);
  }));

test("close() of a last host gives up on sends whose store keeps failing", () =>
  run(async (sim, [a, b]) => {
    const store: ObjectStore = {
      claim: () => Promise.reject(new Error("The store is down.")),
      save: (...args) => sim.objects.save(...args),
      due: (...args) => sim.objects.due(...args),
    };
    const host = a.host(defineObject("item", { state: () => 0, calls: { add: () => {} } }), { store });
    await sleep(1_000);
    for (let key = 0; key < 5; key += 1) b.send({ object: "item", key: `${key}` }, { call: "add" });
    await sleep(100);
    expect(await Promise.race([host.close().then(() => "closed"), sleep(7_000)])).toBe("closed");
    expect(b.stats().discarded?.receiverEnded).toBe(5);
  }));

test("close() of a last host does not wait for a silent store once more in each shard", () =>
  run(async (sim, [a, b]) => {
    const Item = defineObject("item", { state: () => 0, calls: { add: () => {} } });
    const host = a.host(Item, { store: sim.objects });
    await sleep(1_000);
    sim.objects.stall();
    for (let key = 0; key < 1_000; key += 1) b.send({ object: "item", key: `${key}` }, { call: "add" });
    await sleep(100);
    expect(await Promise.race([host.close().then(() => "closed"), sleep(55_000)])).toBe("closed");
  }));

test("an object that moves saves its sends after a store outage of 9 s", () =>
  run(async (sim, [a, b, c]) => {
    const keys = [..."abcdefghijklmnopqrst"];
    const Counter = defineObject("counter", { state: () => 0, calls: { add: (self) => ++self.state } });
    const addToAll = () => Promise.all(keys.map((key) => c.object(Counter, key).add()));
    for (const node of [a, b]) node.host(Counter, { store: sim.objects });
    await sleep(1_000);
    await addToAll();
    sim.objects.refuse();
    setTimeout(() => sim.heal(), 9_000);
    for (const key of keys) c.send({ object: "counter", key }, { call: "add" });
    await sleep(100);
    await a.drain();
    await sleep(10_000);
    expect(await addToAll()).toEqual(keys.map(() => 3));
  }));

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

test.each([
  ["drain", 3_500],
  ["drain", 4_500],
  ["close", 7_000],
])("a last host's %s finishes steps of %i ms that send the next step, and runs onStop", (how, ms) =>
  run(async (_, [node]) => {
    let [begun, saved] = [0, 0];
    const next = () => node.send({ object: "importer", key: "a" }, { call: "step" });
    const Importer = defineObject("importer", {
      state: () => saved,
      calls: {
        async step(self) {
          begun += 1;
          await sleep(ms);
          self.state += 1;
          self.after(next);
        },
      },
      onStop(self) {
        saved = self.state;
      },
    });
    const host = node.host(Importer);
    await sleep(1_000);
    next();
    await sleep(4 * ms - 9_500);
    await (how === "drain" ? node.drain() : host.close());
    expect(begun).toBeGreaterThan(4);
    expect(saved).toBe(begun);
  }),
);

test("a long poll that begins late in a last host's drain leaves time for onStop", () =>
  run(async (_, [node]) => {
    let stops = 0;
    const Feed = defineObject("feed", {
      state: () => 0,
      calls: {
        poll: ({ signal }) => new Promise<void>((done) => signal.addEventListener("abort", () => done())),
      },
      onStop: () => sleep(3_000).then(() => void stops++),
    });
    node.host(Feed);
    const feed = node.object(Feed, "a", { timeoutMs: 60_000 });
    node.send(
      node.spawn(() => sleep(9_000).then(() => feed.poll())),
      "poll",
    );
    await sleep(1_000);
    await node.drain({ deadlineMs: 20_000 });
    expect(stops).toBe(1);
  }));

test("without onStop, a call on a last host gets 10 s after another object's backlog", () =>
  run(async (_, [a, b]) => {
    await queueMail(a, 40, () => sleep(200));
    const calls = { build: () => sleep(15_000).then(() => "built") };
    const Report = defineObject("report", { state: () => 0, calls });
    a.host(Report);
    const report = b.object(Report, "a", { timeoutMs: 60_000 }).build();
    await sleep(500);
    expect(await Promise.all([report, a.drain()])).toEqual(["built", undefined]);
  }));

test.each([
  [20, "call", 0],
  [50, "nothing", 0],
  [50, "call", 1],
  [50, "send", 1],
])("%i sends of 200 ms, then %s: the host logs %i warnings of overload", async (count, then, expected) => {
  const warnings: object[] = [];
  const warn = (fields: object, text: string) => text.includes("overloaded") && warnings.push(fields);
  await simulate({
    seeds: 1,
    options: { logger: { debug() {}, info() {}, warn, error() {} } },
    async workload(sim) {
      const [a, b] = [...sim.nodes] as Nodes;
      await queueMail(a, count, () => sleep(200), b);
      const [to, message] = [{ object: "mail", key: "a" }, { call: "deliver" }];
      if (then === "call") b.call(to, message).catch(() => undefined);
      await sleep(6_000);
      if (then === "send") b.send(to, message);
      await sleep(6_000);
      expect(warnings).toMatchObject(Array(expected).fill({ object: "mail", key: "a" }));
    },
  });
});
