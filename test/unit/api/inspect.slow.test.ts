import { createServer } from "node:http";
import { expect, test } from "vitest";
import { z } from "zod";
import { askNode } from "../../../src/api/running-node.ts";
import { createChannels } from "../../../src/channels.ts";
import {
  BusClosedError,
  type ClusterNode,
  createPubSub,
  defineError,
  defineObject,
  defineService,
  type Inspected,
  InvalidArgumentError,
} from "../../../src/index.ts";
import { type SimulateOptions, type Simulation, simulate } from "../../../src/testing.ts";

const hang = () => new Promise<void>(() => {});
const idle = () => {};
const Cart = defineObject("cart", { state: () => ({ card: "secret" }), calls: { hang, idle } });
const Shop = defineService("shop", { calls: { hang, idle } });

async function inCluster(
  run: (a: ClusterNode, b: ClusterNode, sim: Simulation) => Promise<void>,
  options: SimulateOptions["options"] = {},
) {
  await simulate({
    seeds: 1,
    nodes: 2,
    options,
    workload: (sim) => run(...(sim.nodes as [ClusterNode, ClusterNode]), sim),
  });
}

const summary = <R extends Inspected>(rows: readonly R[], field: keyof R) =>
  rows.map((row) => `${row.kind} ${row.label} ${row[field]}`).sort();

test.each(["table", "bus"] as const)(
  "inspect() lists each kind of stuck callback with routing %s",
  (routing) =>
    inCluster(async (a, b, sim) => {
      const process = b.spawn(hang);
      await b.names.register("plain", process, { meta: "secret" });
      await b.strictNames.register("strict", process, { wait: true, timeoutMs: 60_000 });
      for (let group = 0; group < 7; group += 1) b.groups.join(`g${group}`, process);
      const pubsub = createPubSub(b, { routing });
      pubsub.matching({ prefix: "room:" }).subscribe(hang);
      pubsub.messages("room:1");
      b.host(Cart);
      b.serve(Shop);
      b.singleton("job", () => ({ handle: hang }));
      await sim.sleep(20_000);
      a.service(Shop).hang().catch(idle);
      await sim.sleep(20_000);
      for (let index = 0; index < 3; index += 1) {
        a.send(process.pid, "secret");
        a.send({ name: "job" }, "secret");
        pubsub.broadcast("room:1", "secret");
        a.object(Cart, "ann").hang().catch(idle);
      }
      const result = await a.inspect();
      expect(summary(result.mailboxes, "queued")).toEqual([
        "listener hang 2",
        "listener messages 3",
        "object cart 2",
        "process hang 2",
        "singleton job 2",
      ]);
      expect(summary(result.counts, "count")).toEqual([
        "listener hang 1",
        "listener messages 1",
        "object cart 1",
        "process hang 1",
        "singleton job 1",
      ]);
      expect(summary(result.running, "callback")).toEqual([
        "listener hang listener",
        "object cart cart.hang",
        "process hang handler",
        "service shop shop.hang",
        expect.stringMatching(/^singleton job .*handle/),
      ]);
      expect(result.running[0]?.label).toBe("shop");
      expect(result.running).toContainEqual(expect.objectContaining({ topic: "room:" }));
      expect(result.counts.find(({ pid }) => pid === process.pid)).toMatchObject({
        names: ["plain", "strict"],
        groups: { length: 5 },
      });
      expect(JSON.stringify(result)).not.toContain("secret");
      expect(JSON.parse(JSON.stringify(result))).toStrictEqual(result);
      sim.kill(b);
    }),
);

test("a window has one row per owner and audience, and a seed repeats it", async () => {
  const results: unknown[] = [];
  for (let run = 0; run < 2; run += 1)
    await inCluster(async (a, b, sim) => {
      b.host(Cart);
      b.serve(Shop);
      const process = b.spawn(idle);
      await sim.sleep(20_000);
      await a.call(process.pid, "before");
      const inspections = Array.from({ length: 16 }, () => a.inspect({ windowMs: 3_000 }));
      await sim.sleep(100);
      for (let index = 0; index < 3; index += 1) {
        await Promise.all([a.call(process.pid, 1), a.object(Cart, "ann").idle(), a.service(Shop).idle()]);
        createPubSub(b, { name: "game" }).broadcast("a:b", 1);
      }
      a.groups.publish("empty", 1);
      process.exit();
      for (const { broadcasts, busiest } of await Promise.all(inspections)) {
        // The object's first callback is `state`.
        expect(summary(busiest, "runs")).toEqual(["object cart 4", "process idle 3", "service shop 3"]);
        expect(broadcasts).toEqual([
          { node: b.id, pubsub: "game", topic: "a:b", count: 3 },
          { node: a.id, scope: "default", group: "empty", count: 1 },
        ]);
      }
      results.push(await inspections[0]);
    });
  expect(results[0]).toEqual(results[1]);
});

test("counts rank the cluster's labels, which end before a string", () =>
  inCluster(async (a, b) => {
    a.spawn(idle);
    for (let index = 0; index < 2; index += 1) b.spawn();
    for (let index = 0; index < 3; index += 1) a.spawn(() => "secret");
    expect((await a.inspect({ limit: 2 })).counts).toMatchObject([
      { label: "() => ", count: 3 },
      { label: "(no handler)", count: 2 },
    ]);
    for (const node of [b.id, b.name])
      expect((await a.inspect({ node })).nodes).toEqual([{ id: b.id, status: "ok" }]);
  }));

test.each([
  ["double-quoted string", '"secret"'],
  ["single-quoted string", "'secret'"],
  ["template string", "`secret`"],
  ["regular expression", "/secret/"],
  ["comment", "/* secret */ 1"],
])("a label ends before a %s in its handler", (_, source) =>
  inCluster(async (a) => {
    // Built from text, because the formatter and the compiler rewrite quotes and remove comments.
    const handler: () => unknown = new Function(`return () => ${source}`)();
    a.spawn(handler);
    createPubSub(a).subscribe("news", handler);
    const { counts } = await a.inspect({ windowMs: 0 });
    expect(counts.map(({ kind, label }) => `${kind} ${label}`).sort()).toEqual([
      "listener () => ",
      "process () => ",
    ]);
  }),
);

test("a dominant group survives over 10,000 others", () =>
  inCluster(async (a) => {
    const inspection = a.inspect({ limit: 1 });
    for (let index = 0; index < 11_000; index += 1) a.groups.publish(index < 50 ? "hot" : `g${index}`, 1);
    expect((await inspection).broadcasts).toMatchObject([{ group: "hot", count: 50 }]);
  }));

test("the oldest of many abandoned callbacks stays listed", () =>
  inCluster(async (a, b, sim) => {
    b.serve(Shop, { concurrency: 200 });
    b.service(Shop).hang().catch(idle);
    await sim.sleep(20_000);
    for (let index = 0; index < 120; index += 1) b.service(Shop).hang().catch(idle);
    await sim.sleep(20_000);
    expect((await a.inspect()).running[0]?.ms).toBeGreaterThan(30_000);
    sim.kill(b);
  }));

test.each(["pause", "kill", "stop"] as const)("a node is unanswered after a %s", (fault) =>
  inCluster(async (a, b, sim) => {
    const inspection = a.inspect();
    await sim.sleep(100);
    await sim[fault](b);
    expect((await inspection).nodes.map(({ status }) => status)).toEqual(["ok", "unanswered"]);
  }),
);

test("a node with an oversized report is unanswered", () =>
  inCluster(
    async (a, b) => {
      b.spawn(Object.defineProperty(() => {}, "name", { value: "x".repeat(70_000) }));
      for (const node of [a, b])
        expect((await node.inspect()).nodes.filter(({ status }) => status !== "ok")).toEqual([
          { id: b.id, status: "unanswered" },
        ]);
    },
    { limits: { messageBytes: 65_536 } },
  ));

test("inspect() rejects bad options and aborts, and delays no drain", () =>
  inCluster(async (a, b, sim) => {
    for (const options of [
      { limit: 0 },
      { limit: 101 },
      { windowMs: -1 },
      { windowMs: 10_001 },
      { node: "" },
    ])
      await expect(a.inspect(options)).rejects.toThrow(InvalidArgumentError);
    for (let index = 0; index < 40; index += 1) {
      const controller = new AbortController();
      const aborted = a.inspect({ node: a.id, windowMs: 10_000, signal: controller.signal });
      controller.abort("reason");
      await expect(aborted).rejects.toBe("reason");
    }
    expect((await a.inspect()).nodes[0]?.status).toBe("ok");
    const [own, other] = [a, b].map((node) =>
      node.inspect({ windowMs: 10_000 }).catch((error: unknown) => error),
    );
    await sim.sleep(100);
    expect(await Promise.race([a.drain(), sim.sleep(3_000).then(() => "late")])).toBeUndefined();
    expect(await own).toBeInstanceOf(BusClosedError);
    expect(await other).toMatchObject({ nodes: [{ status: "unanswered" }, { status: "ok" }] });
  }));

test("the total of messages counts each broadcast once", () =>
  inCluster(async (a) => {
    const app = createChannels(a, { connect: () => ({ id: "ann" }) })
      .channel("room", { join: () => true, emits: { said: z.object({}) } })
      .attach(createServer().listen(3000, "127.0.0.1"));
    await app.to("room").broadcast("said", {});
    for (const routing of ["table", "bus"] as const)
      createPubSub(a, { name: routing, routing }).broadcast("news", 1);
    expect(await askNode(a, a.id, { kind: "application" })).toMatchObject({
      processes: [{}, { name: "messages", count: 2 }],
      clients: [{ count: 1 }],
    });
  }));

test("inspect() lists streams by their bytes, and not their waiting readers", () =>
  inCluster(async (a, b, sim) => {
    const small = a.streams.spawn(["secret"]);
    const large = b.streams.spawn(async function* () {
      yield "secret".repeat(100);
      await hang();
    });
    await b.names.register("answer", large);
    for (const node of [a, b]) node.streams.read(large.pid, { start: 1 }).next().catch(idle);
    await sim.sleep(20_000);
    const result = await a.inspect();
    expect(result).toMatchObject({ running: [], mailboxes: [], busiest: [], stalls: [] });
    expect(result.streams).toMatchObject([
      { node: b.id, pid: large.pid, names: ["answer"], readers: 2, bytes: b.stats().streams?.bytes },
      { node: a.id, pid: small.pid, names: [], readers: 0, bytes: a.stats().streams?.bytes },
    ]);
    expect(summary(result.counts, "count")).toEqual(["process stream 1", "process stream 1"]);
    expect(JSON.stringify(result)).not.toContain("secret");
    expect((await a.inspect({ limit: 1 })).streams).toHaveLength(1);
    for (const stream of [small, large]) stream.exit();
    expect((await a.inspect()).streams).toEqual([]);
  }));

function crash(): never {
  throw Object.assign(new RangeError("secret"), { code: "E_CARD" });
}

test.each([
  crash,
  async function reject() {
    crash();
  },
])("failures count calls and sends until they cease: %o", (fail) =>
  inCluster(async (a, b, sim) => {
    const Till = defineObject("till", { state: () => ({}), calls: { fail } });
    const Bank = defineService("bank", { calls: { fail } });
    b.host(Till);
    b.serve(Bank);
    b.singleton("job", () => ({ handle: fail }));
    const { pid } = b.spawn(fail);
    createPubSub(b).subscribe("news", fail);
    await sim.sleep(20_000);
    for (const target of [pid, { name: "job" }]) {
      a.send(target, 1);
      await a.call(target, 1).catch(idle);
    }
    createPubSub(a).broadcast("news", 1);
    await Promise.allSettled([a.object(Till, "ann").fail(), a.service(Bank).fail()]);
    a.send({ object: "till", key: "ann" }, { call: "fail", args: [] });
    a.send({ service: "bank" }, { call: "fail", args: [] });
    await sim.sleep(10_000);
    const { failures = [] } = await a.inspect();
    expect(summary(failures, "count")).toEqual([
      `listener ${fail.name} 1`,
      "object till 2",
      `process ${fail.name} 2`,
      "service bank 2",
      "singleton job 2",
    ]);
    for (const row of failures)
      expect(row).toMatchObject({ node: b.id, error: "RangeError", code: "E_CARD" });
    expect(JSON.stringify(failures)).not.toContain("secret");
    await sim.sleep(300_000);
    await a.call(pid, 1).catch(idle);
    expect((await a.inspect()).failures).toMatchObject([{ pid, count: 1 }]);
  }),
);

test.each([
  ["secret", ["String"]],
  [null, ["other"]],
  [{ code: "secret".repeat(11) }, ["Object"]],
  [Object.assign(new Error(), { name: "secret", code: "a secret" }), ["Error"]],
  [new (defineError("SOLD_OUT"))(), []],
])("failures have no text and no defined errors: %#", (thrown, errors) =>
  inCluster(async (a) => {
    await a
      .call(
        a.spawn(() => Promise.reject(thrown)),
        1,
      )
      .catch(idle);
    const { failures = [] } = await a.inspect();
    expect(failures.map(({ error }) => error)).toEqual(errors);
    expect(JSON.stringify(failures)).not.toContain("secret");
  }),
);

test("counts have a program's watches until they end", () =>
  inCluster(async (a) => {
    const Clock = defineObject("clock", { state: () => ({}), calls: {}, reads: { idle } });
    const watches = [
      a.names.watch("x"),
      a.groups.watch({ prefix: "y" }),
      a.watchNodes(),
      a.watch(Clock, "z", "idle"),
    ];
    expect(summary((await a.inspect()).counts, "watched")).toEqual([
      "other groups.watch y",
      "other names.watch x",
      "other watch clock.idle",
      "other watchNodes ",
    ]);
    for (const watch of watches) await watch.return?.();
    expect((await a.inspect()).counts).toEqual([]);
  }));
