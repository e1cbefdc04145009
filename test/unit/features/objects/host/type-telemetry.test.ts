import { SpanStatusCode } from "@opentelemetry/api";
import { describe, expect, test, vi } from "vitest";
import { defineObject, memoryObjects } from "../../../../../src/index.ts";
import { openTelemetry } from "../../../../../src/otel.ts";
import { simulate } from "../../../../../src/testing/simulate.ts";
import { RecordedSpans } from "../../../../support/recorded-spans.ts";

describe.each(["onStart", "onAlarm"])("an %s hook", (name) => {
  test.each([
    ["returns", {}],
    ["throws", { MINE: 1 }],
    ["fails to save its changes", { OBJECT_MOVED: 1 }],
  ])("that %s is counted in the metrics", async (ending, failures) => {
    const spans = new RecordedSpans();
    await simulate({
      seeds: 1,
      nodes: 1,
      options: { telemetry: openTelemetry() },
      async workload(sim) {
        const store = memoryObjects();
        let runs = 0;
        const hook = async (self: { state: number }) => {
          // Only the first run ends.
          if (++runs > 1) return sim.sleep(2_000);
          if (ending === "throws") throw Object.assign(new Error("no"), { code: "MINE" });
          if (ending !== "returns") vi.spyOn(store, "save").mockResolvedValueOnce("superseded");
          self.state += 1;
        };
        const Clock = defineObject("clock", {
          state: () => 0,
          calls: { set: (self) => void (name === "onAlarm" && self.alarm(100)) },
          [name]: hook,
        });
        for (const node of sim.nodes) {
          node.host(Clock, { store });
          spans.within("request", () => node.object(Clock, "a").set()).catch(() => undefined);
          await sim.sleep(500);
          const counted = node.stats().objects.byType["clock"]?.methods[name];
          expect([counted?.calls, counted?.latency.count, counted?.failures]).toEqual([1, 1, failures]);
          const traced = spans.all.filter((span) => span.name.includes(name));
          if (name === "onStart")
            expect(traced.map(({ status }) => status.code === SpanStatusCode.ERROR)).toEqual([
              ending !== "returns",
            ]);
        }
      },
    });
  });
});

test("a save's trace span is a child of the call or read that caused the save", async () => {
  const spans = new RecordedSpans();
  await simulate({
    seeds: 1,
    nodes: 1,
    options: { telemetry: openTelemetry() },
    async workload(sim) {
      const Cart = defineObject("cart", {
        state: () => sim.random(),
        calls: { add: (self) => sim.sleep(100).then(() => ++self.state) },
        reads: { get: (state) => state },
      });
      for (const node of sim.nodes) {
        node.host(Cart, { store: memoryObjects() });
        const cart = node.object(Cart, "a");
        const added = spans.within("call", () => cart.add());
        await sim.sleep(50);
        // The read must save the initial state that it reveals, while the call is running.
        await spans.within("read", () => cart.get());
        await added;
        await spans.unsampled(() => cart.add());
      }
    },
  });
  expect(spans.parentsOf("save cart")).toEqual(["read: cart/get", "call: cart/add"]);
});
