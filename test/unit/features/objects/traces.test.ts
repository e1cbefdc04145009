import { SpanStatusCode } from "@opentelemetry/api";
import { expect, onTestFinished, test, vi } from "vitest";
import { shardOf } from "../../../../src/features/objects/shards.ts";
import { defineObject, memoryObjects } from "../../../../src/index.ts";
import { pause } from "../../../../src/kernel/time/clock.ts";
import { openTelemetry } from "../../../../src/otel.ts";
import { Outbox } from "../../../../src/wire/outbox.ts";
import { Shells } from "../../../support/clusters/shells.ts";
import { RecordedSpans } from "../../../support/recorded-spans.ts";
import { failureOf } from "./cluster.ts";

async function setUp() {
  const spans = new RecordedSpans();
  const shells = new Shells("traces");
  const node = await shells.start("a", { telemetry: openTelemetry() });
  const query = () => spans.within("query", () => undefined);
  const Cart = defineObject("cart", {
    state: () => 0,
    onStart: query,
    calls: {
      add(self) {
        self.state += 1;
        self.after(query);
      },
    },
    reads: { count: query },
  });
  const store = memoryObjects();
  node.host(Cart, { store });
  const cart = node.object(Cart, "x");
  const traced = (name: string, call: () => Promise<unknown>) =>
    shells.until(failureOf(spans.within(name, call)));
  return { cart, spans, store, traced };
}

test("onStart, after-save callbacks and reads run in the trace of their call", async () => {
  const { cart, spans, traced } = await setUp();
  await traced("first", () => cart.add());
  await traced("second", () => cart.count());
  expect(spans.parentsOf("query")).toEqual([
    expect.stringMatching(/^first: .*onStart/),
    "first: cart/add",
    "second: cart/count",
  ]);
});

test("each save of an object is traced as one span, marked as an error if the store refuses", async () => {
  const { cart, spans, store, traced } = await setUp();
  for (const name of ["first", "second"]) await traced(name, () => cart.add());
  await store.claim({ type: "cart", key: "x", shard: shardOf("cart", "x") }, undefined);
  await traced("third", () => cart.add());
  expect(spans.parentsOf("save cart")).toEqual(["first: cart/add", "second: cart/add", "third: cart/add"]);
  expect(spans.links).toEqual([]);
  const saves = spans.all.filter(({ name }) => name === "save cart");
  expect(saves.map(({ status }) => status.code === SpanStatusCode.ERROR)).toEqual([false, false, true]);
});

/** Starts a node whose logger opens a span for each warning, named after its first 16 characters. */
async function setUpWarnings() {
  const spans = new RecordedSpans();
  const shells = new Shells("warnings");
  const ignore = (): void => undefined;
  const warn = (_: object, message: string): void => void spans.within(message.slice(0, 16), ignore);
  const logger = { debug: ignore, info: ignore, error: ignore, warn };
  const node = await shells.start("a", { telemetry: openTelemetry(), logger });
  return { node, shells, spans };
}

test("the warning that a call's cached result was dropped is logged in that call's trace", async () => {
  const { node, shells, spans } = await setUpWarnings();
  const caller = await shells.start("caller", { telemetry: openTelemetry() });
  const full = vi.spyOn(Outbox.prototype, "sendCallNotice").mockReturnValue(false);
  onTestFinished(() => full.mockRestore());
  const Broken = defineObject("broken", {
    state: () => 0,
    calls: { fail: () => Promise.reject(new Error("no")) },
  });
  node.host(Broken);
  await shells.until(
    failureOf(spans.within("request", () => caller.object(Broken, "x", { timeoutMs: 200 }).fail())),
  );
  expect(spans.parentsOf("An answer to a c")).toEqual(["request: broken/fail"]);
});

test("warnings about overload are logged in the affected call's trace", async () => {
  const { node, shells, spans } = await setUpWarnings();
  const Till = defineObject("till", {
    state: () => 0,
    calls: { pay: (_self, _amount: number) => pause(shells.clock, 100) },
  });
  node.host(Till);
  await shells.until(node.object(Till, "x").pay(1));
  for (let calls = 0; calls < 300; calls += 1) {
    void failureOf(spans.within("flood", () => node.object(Till, "x", { timeoutMs: 500 }).pay(1)));
    await shells.run(10);
  }
  await shells.run(1_000);
  expect(spans.parentsOf("Objects get more")).toEqual(["flood: till/pay"]);
});
