import { context, metrics, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { AlwaysOffSampler, NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
import { expect, test } from "vitest";
import {
  createPubSub,
  defineObject,
  memoryObjects,
  type NodeOptions,
  type Telemetry,
} from "../../../../src/index.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { DEFAULT_LEASE_SETTINGS } from "../../../../src/lease/settings.ts";
import { openTelemetry } from "../../../../src/otel.ts";
import { CuttableLeases } from "../../../../src/testing/memory-leases.ts";
import { Shells } from "../../../support/clusters/shells.ts";
import { ServiceFixture } from "../../../support/http/service-fixture.ts";
import { exporter, own, paths, pointsOf, useSdk } from "./sdk.ts";

useSdk();

const Stock = defineObject("stock", {
  state: () => ({ left: 1 }),
  onStart: () => undefined,
  calls: {
    async take(self) {
      await Promise.resolve();
      if (self.state.left === 0) throw Object.assign(new Error("sold out"), { code: "SOLD_OUT" });
      self.state.left -= 1;
      self.after(() => own("effect"));
    },
  },
  reads: { left: (state) => state.left },
});

async function start(
  telemetry: Telemetry = openTelemetry(),
  options: (shells: Shells) => Partial<NodeOptions> = () => ({}),
) {
  const shells = new Shells("otel");
  const all = { telemetry, ...options(shells) };
  const [a, b, c] = [
    await shells.start("a", all),
    await shells.start("b", all),
    await shells.start("c", all),
  ];
  a.host(Stock, { store: memoryObjects() });
  await shells.until(
    b.names.register(
      "shop",
      b.spawn(() => b.call({ name: "orders" }, 1)),
    ),
  );
  await shells.until(
    c.names.register(
      "orders",
      c.spawn(() => c.object(Stock, "apple").take()),
    ),
  );
  await shells.run(100);
  return { shells, a, b, c, buy: () => shells.until(a.call({ name: "shop" }, 1)) };
}

test("three nested calls across nodes form a single trace when the innermost call throws", async () => {
  const { a, buy } = await start();
  await buy();
  exporter.reset();
  await expect(
    trace.getTracer("test").startActiveSpan("request", (span) => buy().finally(() => span.end())),
  ).rejects.toThrow("sold out");
  const hops = [
    "request",
    "process/call@a",
    "process/call@b",
    "process/call@b",
    "process/call@c",
    "stock/take@c",
    "stock/take@a",
  ];
  expect(paths()).toEqual(hops.map((_, index) => hops.slice(0, index + 1).join(" > ")));
  const spans = exporter.getFinishedSpans();
  expect(new Set(spans.map((span) => span.spanContext().traceId)).size).toBe(1);
  expect(spans[0]).toMatchObject({
    kind: SpanKind.SERVER,
    status: { code: SpanStatusCode.ERROR, message: "sold out" },
    attributes: {
      "rpc.service": "stock",
      "rpc.method": "take",
      "rollcall.object.key": "apple",
      "error.type": "SOLD_OUT",
    },
    events: [{ name: "exception" }],
  });
  expect(spans.at(-2)).toMatchObject({
    kind: SpanKind.CLIENT,
    attributes: { "rollcall.name": "shop", "error.type": "CALL_FAILED" },
  });
  expect(a.stats().objects.byType["stock"]?.methods["take"]?.failures).toEqual({ SOLD_OUT: 1 });
  expect(await pointsOf("rollcall.object.call.failures")).toMatchObject([
    { attributes: { type: "stock", method: "take", code: "SOLD_OUT" }, value: 1 },
  ]);
  expect(await pointsOf("rollcall.call.failures")).toMatchObject([
    { attributes: { target: "object" }, value: 1 },
    { attributes: { target: "process" }, value: 2 },
  ]);
  expect(await pointsOf("rollcall.object.queue.wait")).toMatchObject([{ value: { count: 2 } }]);
  expect(await pointsOf("rollcall.object.mailbox")).toMatchObject([{ value: 0 }]);
});

test("a durable object's load, start and save spans are children of the call's span", async () => {
  const { shells, b } = await start();
  await shells.until(b.object(Stock, "pear").take());
  await shells.until(b.object(Stock, "pear").left());
  const call = "stock/take@b > stock/take@a";
  expect(paths().filter((path) => path.startsWith(call))).toEqual(
    ["", " > effect", " > load stock@a", " > save stock@a", " > stock/onStart@a"].map((end) => call + end),
  );
  expect(paths()).toContain("stock/left@b > stock/left@a");
});

test("trace context reaches the handlers of sends, publishes and broadcasts", async () => {
  const { shells, a, b } = await start();
  for (const node of [a, b]) {
    node.groups.join(
      "room:7",
      node.spawn(() => own("member")),
    );
    createPubSub(node).subscribe("news:7", () => Promise.reject(new Error("no")));
  }
  await shells.run(100);
  a.send(b.spawn(() => own("receiver")).pid, 1);
  a.groups.publish("room:7", new Uint8Array(1));
  createPubSub(a).broadcast("news:7", 1);
  await shells.run(100);
  expect(paths()).toEqual([
    ...["", " > process@a", " > process@b"].map((end) => `broadcast@a${end}`),
    ...["", " > process@a", " > process@a > member", " > process@b", " > process@b > member"].map(
      (end) => `publish@a${end}`,
    ),
    ...["", " > process@b", " > process@b > receiver"].map((end) => `send@a${end}`),
  ]);
  const failed = exporter.getFinishedSpans().filter(({ status }) => status.code === SpanStatusCode.ERROR);
  expect(failed.map(({ attributes }) => attributes["messaging.destination.name"])).toEqual([
    "news:7",
    "news:7",
  ]);
});

test("lease and singleton operations are traced, but their internal messages are not", async () => {
  const { shells, a, b } = await start(openTelemetry(), ({ clock }) => ({
    leases: new CuttableLeases(3, DEFAULT_LEASE_SETTINGS, clock, new SeededRandom("leases")),
  }));
  b.singleton("billing", () => ({ handle: () => own("bill") }), { strict: true });
  await shells.until(
    b.strictNames.register(
      "lock",
      b.spawn(() => own("locked")),
    ),
  );
  a.watch(Stock, "apple", "left");
  await shells.run(30_000);
  expect(paths()).toEqual(["strictNames.register@b"]);
  a.send({ strictName: "lock" }, 1);
  await shells.until(a.call({ strictName: "billing" }, 1));
  await shells.run(100);
  expect(paths()).toEqual(
    expect.arrayContaining(["send@a > process@b > locked", "process/call@a > process/call@b > bill"]),
  );
});

test("the handler of an untraced message does not inherit the previous message's span", async () => {
  const { shells, a, b } = await start();
  const plain = await shells.start("plain");
  const { pid } = b.spawn(() => trace.getActiveSpan() !== undefined);
  for (const node of [a, plain, b, plain]) expect(await shells.until(node.call(pid, 1))).toBe(node !== plain);
  expect(await shells.until(a.call(plain.spawn(() => trace.getActiveSpan() !== undefined).pid, 1))).toBe(
    false,
  );
});

test("an unsampled trace stays unsampled on other nodes", async () => {
  const { shells } = await start();
  const tracerProvider = new NodeTracerProvider({ sampler: new AlwaysOffSampler() });
  const client = await shells.start("client", { telemetry: openTelemetry({ tracerProvider }) });
  await shells.until(client.call({ name: "shop" }, 1));
  expect(paths()).toEqual([]);
});

const broken = (): never => {
  throw new Error("broken");
};
const hook = { startSpan: broken, resume: broken, series: () => broken, detach: broken };

test.each<[string, Telemetry]>([
  ["attach throws", { attach: broken }],
  ["startSpan throws", { attach: () => hook }],
  [
    "a span throws",
    { attach: () => ({ ...hook, startSpan: () => ({ context: "x", enter: broken, end: broken }) }) },
  ],
  ["there is no SDK", openTelemetry()],
])("calls still work when telemetry is broken or incomplete: %s", async (what, telemetry) => {
  for (const api of [trace, context, metrics]) api.disable();
  const { shells, a, buy } = await start(telemetry);
  await buy();
  await expect(buy()).rejects.toThrow("sold out");
  await shells.until(a.stop());
  expect(shells.log.some(({ message }) => message.includes("telemetry"))).toBe(what !== "there is no SDK");
});

test("the HTTP service continues the trace of a traceparent header, and serves metrics", async () => {
  const fixture = await ServiceFixture.start();
  try {
    const { node, service } = await fixture.serve({}, { name: "web", telemetry: openTelemetry() });
    node.host(Stock);
    const [traceId, spanId] = ["1".repeat(32), "2".repeat(16)];
    for (const traceparent of [
      `00-${traceId}-${spanId}-01`,
      "nonsense",
      `00-${"0".repeat(32)}-${spanId}-01`,
    ]) {
      const response = await fetch(`${service.url}/v1/call`, {
        method: "POST",
        headers: { "content-type": "application/json", traceparent, tracestate: "shop=7" },
        body: JSON.stringify({ to: { object: "stock", key: "apple" }, message: { call: "left" } }),
      });
      expect(await response.json()).toEqual({ result: 1 });
    }
    await fetch(`${service.url}/readyz`);
    const roots = paths().filter((path) => !/@web > /.test(path));
    expect(roots).toEqual([`${spanId} > stock/left@web`, "stock/left@web", "stock/left@web"]);
    expect(exporter.getFinishedSpans()[0]?.spanContext().traceState?.serialize()).toBe("shop=7");
    const text = await (await fetch(`${service.url}/metrics`)).text();
    const labels = 'type="stock",method="left"';
    expect(text).toContain(`\nrollcall_object_calls_total{${labels}} 3\n`);
    expect(text).toContain(`\nrollcall_object_call_duration_seconds_bucket{${labels},le="+Inf"} 3\n`);
    expect(text).toContain('\nrollcall_calls_total{target="process"} 0\n');
  } finally {
    await fixture[Symbol.asyncDispose]();
  }
});
