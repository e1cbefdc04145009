import { SpanStatusCode } from "@opentelemetry/api";
import { expect, test } from "vitest";
import { defineObject, memoryObjects } from "../../../src/index.ts";
import { shardOf } from "../../../src/objects/shards.ts";
import { openTelemetry } from "../../../src/otel.ts";
import { RecordedSpans } from "../../support/recorded-spans.ts";
import { Shells } from "../../support/shells.ts";
import { failureOf } from "./stage.ts";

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

test("onStart, effects and reads run in the trace of their call", async () => {
  const { cart, spans, traced } = await setUp();
  await traced("first", () => cart.add());
  await traced("second", () => cart.count());
  expect(spans.parentsOf("query")).toEqual([
    expect.stringMatching(/^first: .*onStart/),
    "first: cart/add",
    "second: cart/count",
  ]);
});

test("each save has one span in its call's trace, which fails if the save is refused", async () => {
  const { cart, spans, store, traced } = await setUp();
  for (const name of ["first", "second"]) await traced(name, () => cart.add());
  await store.claim({ type: "cart", key: "x", shard: shardOf("cart", "x") }, undefined);
  await traced("third", () => cart.add());
  expect(spans.parentsOf("save cart")).toEqual(["first: cart/add", "second: cart/add", "third: cart/add"]);
  expect(spans.links).toEqual([]);
  const saves = spans.all.filter(({ name }) => name === "save cart");
  expect(saves.map(({ status }) => status.code === SpanStatusCode.ERROR)).toEqual([false, false, true]);
});
