import { AsyncLocalStorage } from "node:async_hooks";
import pg from "pg";
import { expect, onTestFinished, test } from "vitest";
import { Durability } from "../../../../src/drivers/redis/objects/durability.ts";
import { defineObject, memoryObjects, type ObjectStore } from "../../../../src/index.ts";
import { openTelemetry } from "../../../../src/otel.ts";
import { postgresObjects } from "../../../../src/postgres.ts";
import { Shells } from "../../../support/clusters/shells.ts";
import { eventually } from "../../../support/eventually.ts";
import { clientWith } from "../../../support/postgres-client.ts";
import { RecordedSpans } from "../../../support/recorded-spans.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";

const Cart = defineObject("cart", {
  state: () => ({ items: 0 }),
  calls: {
    add: (self) => ++self.state.items,
    clear: (self) => self.end({ forget: true }),
    hang: () => new Promise(() => undefined),
  },
  reads: { items: (state) => state.items },
});

/** A node whose store makes a span for each request. `before` may delay or fail a request. */
async function start(before: (method: string) => unknown = () => undefined) {
  const inner = memoryObjects();
  const spans = new RecordedSpans();
  const shells = new Shells("stores");
  const node = await shells.start("a", { telemetry: openTelemetry() });
  const query = <T>(method: string, run: () => Promise<T>): Promise<T> =>
    spans.within(method, async () => {
      await before(method);
      return run();
    });
  const store: ObjectStore = {
    claim: (...args) => query("claim", () => inner.claim(...args)),
    save: (...args) => query("save", () => inner.save(...args)),
    due: (...args) => inner.due(...args),
  };
  node.host(Cart, { store });
  await shells.run(1_000);
  return { spans, shells, node, cart: node.object(Cart, "ann") };
}

test("object store requests and their retries are traced under the span of the state load or save", async () => {
  const failed = new Set<string>();
  const transaction = new AsyncLocalStorage<string>();
  onTestFinished(() => transaction.disable());
  const transactions = new Set<string | undefined>();
  const { cart, shells, spans } = await start((method) => {
    transactions.add(transaction.getStore());
    if (!failed.has(method) && failed.add(method)) throw new Error("refused");
  });
  await shells.until(transaction.run("open", () => spans.within("first", () => cart.add())));
  await shells.until(spans.within("second", () => cart.clear()));
  expect(spans.parentsOf("claim")).toEqual(["first: load cart", "first: load cart"]);
  expect(spans.parentsOf("save")).toEqual(["first: save cart", "first: save cart", "second: save cart"]);
  expect([...transactions]).toEqual([undefined]);
});

test("object store queries of an unsampled call are not exported as spans", async () => {
  const { cart, shells, spans } = await start();
  await shells.until(spans.unsampled(() => cart.add()));
  expect(spans.all).toEqual([]);
});

test("a state save shared by several calls is traced under the first sampled call", async () => {
  let held: Promise<void> | undefined;
  let release = (): void => undefined;
  const { cart, shells, spans } = await start(() => held);
  await shells.until(spans.unsampled(() => cart.add()));
  held = new Promise((resolve) => {
    release = resolve;
  });
  const calls = [
    spans.within("alone", () => cart.add()),
    spans.unsampled(() => cart.add()),
    spans.within("one", () => cart.add()),
    spans.within("two", () => cart.add()),
  ];
  await shells.run(10);
  release();
  await shells.until(Promise.all(calls));
  expect(spans.parentsOf("save")).toEqual(["alone: save cart", "one: save cart"]);
  expect(spans.links).toEqual(["one: save cart -> two: save cart", "two: save cart -> one: save cart"]);
});

test("when a read-only call triggers a state save, the save's span joins that call's trace", async () => {
  const { cart, shells, spans } = await start();
  spans.within("call", () => cart.hang()).catch(() => undefined);
  await shells.run(10);
  await shells.until(spans.within("read", () => cart.items()));
  expect(spans.parentsOf("save")).toEqual(["read: save cart"]);
});

/** Runs a node on virtual time against a real server, whose replies take real time. */
async function answered<T>(shells: Shells, calls: Promise<T>): Promise<void> {
  let isDone = false;
  const done = calls.finally(() => {
    isDone = true;
  });
  await eventually(async () => {
    await shells.run(1);
    return isDone;
  });
  await done;
}

test("a batch of PostgreSQL saves is traced under the span of one of those saves", async () => {
  const server = await PostgresServer.start();
  onTestFinished(async () => {
    await pool.end();
    await server[Symbol.asyncDispose]();
  });
  const spans = new RecordedSpans();
  const shells = new Shells("postgres");
  const node = await shells.start("a", { telemetry: openTelemetry() });
  const releases: (() => void)[] = [];
  let isHolding = false;
  const Client = clientWith((text, send) =>
    spans.within(isHolding && text.startsWith("UPDATE") ? "save" : text.slice(0, 6), async () => {
      if (isHolding && releases.length < 2) await new Promise<void>((resolve) => releases.push(resolve));
      return send();
    }),
  );
  const pool = new pg.Pool({ connectionString: server.url, Client });
  const store = postgresObjects(pool);
  node.host(Cart, { store });
  const add = (key: string, trace = key) => spans.within(trace, () => node.object(Cart, key).add());
  await answered(shells, Promise.all(["a", "b", "c", "d"].map((key) => add(key, "start"))));
  await eventually(() => spans.parentsOf("DELETE").length > 0);
  expect(spans.parentsOf("DELETE")).toEqual(["none"]);

  // Two statements are in flight, so the other two saves wait and share the next one.
  isHolding = true;
  const calls: Promise<unknown>[] = [];
  for (const key of ["a", "b", "c", "d"]) {
    calls.push(add(key));
    await shells.run(1);
  }
  for (const release of releases) release();
  await answered(shells, Promise.all(calls));
  expect(spans.parentsOf("save").toSorted()).toEqual(["a: save cart", "b: save cart", "c: save cart"]);
  expect(spans.links.filter((link) => !link.startsWith("start"))).toEqual([
    "c: save cart -> d: save cart",
    "d: save cart -> c: save cart",
  ]);
});

test("each Redis save stays in its caller's trace when several saves share one WAIT command", async () => {
  const spans = new RecordedSpans();
  const shells = new Shells("redis");
  const node = await shells.start("a", { telemetry: openTelemetry() });
  const waits: (() => void)[] = [];
  const command = () => spans.within("WAIT", () => new Promise((resolve) => waits.push(() => resolve(1))));
  const access = { label: "a:6379", warn: () => undefined };
  const durability = new Durability({ command }, { access, mayLoseStates: true, replicas: 1 });
  const inner = memoryObjects();
  const store: ObjectStore = {
    claim: (...args) => inner.claim(...args),
    due: (...args) => inner.due(...args),
    async save(id, turn, seq, record, request = { timeoutMs: 1, signal: AbortSignal.abort() }) {
      await spans.within("write", () => inner.save(id, turn, seq, record));
      await durability.confirm(request);
      return "saved";
    },
  };
  node.host(Cart, { store });
  const calls: Promise<unknown>[] = [];
  for (const key of ["a", "b", "c"]) {
    calls.push(spans.within(key, () => node.object(Cart, key).add()));
    await shells.run(200);
  }
  for (const index of [0, 1]) {
    waits[index]?.();
    await shells.run(10);
  }
  await shells.until(Promise.all(calls));
  expect(spans.parentsOf("write")).toEqual(["a: save cart", "b: save cart", "c: save cart"]);
  expect(spans.parentsOf("WAIT")).toEqual(["a: save cart", "b: save cart"]);
});
