import { inspect } from "node:util";
import { SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { expect, test } from "vitest";
import {
  defineError,
  defineObject,
  defineService,
  type Logger,
  serviceNamed,
} from "../../../../src/index.ts";
import { openTelemetry } from "../../../../src/otel.ts";
import { Shells } from "../../../support/clusters/shells.ts";
import { exporter, own, paths, pointsOf, useSdk } from "./sdk.ts";

useSdk();

const Tax = defineService("tax", { reads: { rate: () => own("lookup") } });

const Pricing = defineService("pricing", {
  calls: {
    async order(context) {
      await context.service(Tax).rate();
      own("insert");
    },
    refund() {
      throw Object.assign(new Error("too late"), { code: "TOO_LATE" });
    },
  },
  streams: {
    async *history(_context, rows: number) {
      try {
        for (let row = 0; row < rows; row += 1) yield "x".repeat(40_000);
        own("last row");
      } finally {
        own("close cursor");
      }
    },
  },
});

const Named = serviceNamed<typeof Pricing>("pricing");

async function start(logger?: Logger) {
  const shells = new Shells("otel services");
  const options = { telemetry: openTelemetry(), ...(logger && { logger }) };
  const [a, b, c] = [
    await shells.start("a", options),
    await shells.start("b", options),
    await shells.start("c", options),
  ];
  b.serve(Pricing);
  c.serve(Tax);
  await shells.run(100);
  return { shells, a, b };
}

/** The paths of the spans that have no children. */
function leaves(): readonly string[] {
  return paths().filter((path, _, all) => !all.some((other) => other.startsWith(`${path} > `)));
}

test.each(["call", "send"] as const)(
  "a service request's client, server and nested spans form one trace: %s()",
  async (how) => {
    const { a, shells } = await start();
    void a[how]({ service: "pricing", key: "ann" }, { call: "order" });
    await shells.run(100);
    expect(leaves()).toEqual([
      "pricing/order@a > pricing/order@b > insert",
      "pricing/order@a > pricing/order@b > tax/rate@b > tax/rate@c > lookup",
    ]);
    const spans = exporter.getFinishedSpans().filter(({ name }) => name === "pricing/order");
    const attributes = {
      "rpc.system": "rollcall",
      "rpc.service": "pricing",
      "rpc.method": "order",
      "rollcall.service.name": "pricing",
    };
    const [server, client] = spans.sort((left, right) => left.kind - right.kind);
    expect(server).toMatchObject({ kind: SpanKind.SERVER, attributes });
    expect(client).toMatchObject({ kind: SpanKind.CLIENT, attributes });
    expect(client?.attributes["rollcall.service.key"]).toBe("ann");
    expect(client?.attributes).not.toHaveProperty(["rollcall.object.key"]);
  },
);

test.each([
  ["is read to its end", Pricing, 5, ["close cursor", "last row"]],
  ["is read by a caller that knows only the service's name", Named, 5, ["close cursor", "last row"]],
  ["the reader abandons early", Pricing, 1_000, ["close cursor"]],
])(
  "a streaming service call has one client span and one server span: a stream that %s",
  async (_label, type, rows, inner) => {
    const { a, shells } = await start();
    const read = async () => {
      let count = 0;
      for await (const _row of a.service(type).history(rows)) if (++count > 5) break;
    };
    await shells.until(read());
    await shells.run(100);
    const [client, server] = ["pricing/history@a", "pricing/history@a > pricing/history@b"];
    expect(paths()).toEqual([client, server, ...inner.map((name) => `${server} > ${name}`)]);
    expect(exporter.getFinishedSpans().filter(({ status }) => status.code === SpanStatusCode.ERROR)).toEqual(
      [],
    );
  },
);

test("an error in a service method marks the client and server spans as failed, and is counted in metrics", async () => {
  const { a, shells } = await start();
  await expect(shells.until(a.service(Pricing).refund())).rejects.toThrow("too late");
  expect(exporter.getFinishedSpans()).toMatchObject([
    {
      kind: SpanKind.SERVER,
      status: { code: SpanStatusCode.ERROR },
      attributes: { "error.type": "TOO_LATE" },
    },
    { kind: SpanKind.CLIENT, status: { code: SpanStatusCode.ERROR } },
  ]);
  const attributes = { service: "pricing", method: "refund" };
  expect(await pointsOf("rollcall.service.calls")).toMatchObject([{ attributes, value: 1 }]);
  expect(await pointsOf("rollcall.service.call.duration")).toMatchObject([
    { attributes, value: { count: 1 } },
  ]);
  expect(await pointsOf("rollcall.service.call.failures")).toMatchObject([
    { attributes: { ...attributes, code: "TOO_LATE" }, value: 1 },
  ]);
  expect(await pointsOf("rollcall.calls")).toMatchObject([{ attributes: { target: "service" }, value: 1 }]);
});

test.each([
  ["method", "pricing", "pricing/_OTHER"],
  ["service", "made-up", "_OTHER/_OTHER"],
])(
  "a call to an unknown service or method gets a generic span name: unknown %s",
  async (_label, service, name) => {
    const { a, shells } = await start();
    a.send({ service }, { call: "guess" });
    await expect(shells.until(a.call({ service }, { call: "guess" }))).rejects.toThrow("guess");
    await shells.run(100);
    const attributes = {
      "rpc.method": "_OTHER",
      "rpc.method_original": "guess",
      "rollcall.service.name": service,
    };
    expect(exporter.getFinishedSpans()).toMatchObject([
      { name, attributes },
      { name, attributes },
    ]);
  },
);

test.each(["call", "send"] as const)(
  "a request made before its service starts gets a span named after the method: %s()",
  async (how) => {
    const { a, b, shells } = await start();
    void a[how]({ service: "late" }, { call: "run" });
    await shells.run(100);
    b.serve(defineService("late", { calls: { run: () => undefined } }));
    await shells.run(100);
    expect(leaves()).toEqual(["late/run@a > late/run@b"]);
    for (const span of exporter.getFinishedSpans())
      expect(span.attributes).not.toHaveProperty(["rpc.method_original"]);
  },
);

test("a service's warnings about failed messages and slow methods carry the request's trace context", async () => {
  const traceIds: unknown[] = [];
  const ignore = () => undefined;
  const warn = () => void traceIds.push(trace.getActiveSpan()?.spanContext().traceId);
  const { a, b, shells } = await start({ debug: ignore, info: ignore, warn, error: ignore });
  const wait = () => new Promise<void>((resolve) => shells.clock.after(20_000, resolve));
  const Slow = defineService("slow", { calls: { wait } });
  b.serve(Slow);
  a.send({ service: "pricing" }, { call: "refund" });
  await shells.until(a.service(Slow, { timeoutMs: 60_000 }).wait());
  const traceOf = (name: string) =>
    exporter
      .getFinishedSpans()
      .find((span) => span.name === name)
      ?.spanContext().traceId ?? expect.fail();
  expect(traceIds).toEqual([traceOf("pricing/refund"), traceOf("slow/wait")]);
});

test("a defined error is no failure in the spans and metrics of services, objects and processes", async () => {
  const { a, b, shells } = await start();
  const SoldOut = defineError("SOLD_OUT");
  const take = () => Promise.reject(new SoldOut());
  b.serve(defineService("stock", { calls: { take } }));
  b.host(defineObject("shelf", { state: () => ({}), calls: { take } }));
  await shells.run(1_000);
  for (const to of [{ service: "stock" }, { object: "shelf", key: "a" }, b.spawn(take).pid])
    await expect(shells.until(a.call(to, { call: "take" }))).rejects.toBeInstanceOf(SoldOut);
  const spans = exporter.getFinishedSpans().filter(({ kind }) => kind !== SpanKind.INTERNAL);
  expect(spans.map(({ events, status }) => [status.code, events])).toEqual(
    Array(6).fill([SpanStatusCode.UNSET, []]),
  );
  expect(JSON.stringify([a.stats(), b.stats()])).not.toMatch(/SOLD_OUT|CALL_FAILED/);
});

test("meta appears in no span or log line", async () => {
  const lines: unknown[] = [];
  const log = (...line: unknown[]) => void lines.push(line);
  const { a, shells } = await start({ debug: log, info: log, warn: log, error: log });
  for (const call of ["order", "refund", "lost"]) {
    const message = { call, meta: { token: "hunter2" } };
    a.send({ service: "pricing" }, message);
    a.call({ service: "pricing" }, message).catch(log);
  }
  await shells.run(6_000);
  const spans = exporter
    .getFinishedSpans()
    .map(({ attributes, events, status }) => [attributes, events, status]);
  for (const written of [lines, spans]) {
    const text = inspect(written, { depth: null, maxArrayLength: null });
    expect(text).toContain("too late");
    expect(text).not.toContain("hunter2");
  }
});
