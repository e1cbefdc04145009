import { spawnSync } from "node:child_process";
import { afterAll, beforeAll, expect, test } from "vitest";
import { describeService } from "../../../../src/addons/http/page/model/application-rows.js";
import { defineError, defineObject, defineService } from "../../../../src/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { HttpClient } from "../../../support/http/http-client.ts";
import { type Served, ServiceFixture } from "../../../support/http/service-fixture.ts";
import { SocketClient } from "../../../support/http/socket-client.ts";
import { describeWith } from "../../../support/optional.ts";

const orders: string[] = [];
const waiting: AbortSignal[] = [];
const Pricing = defineService("pricing", {
  calls: {
    order: (_, sku: string) => orders.push(sku),
    fail: () => Promise.reject(Object.assign(new Error("sold out"), { code: "SOLD_OUT" })),
    wait: ({ signal }) =>
      new Promise((resolve) => {
        waiting.push(signal);
        signal.addEventListener("abort", resolve);
      }),
  },
  reads: { quote: (_, sku: string) => sku.length },
  streams: { history: () => [1] },
});
const PRICING = { service: "pricing" };

let fixture: ServiceFixture;
let here: Served;
let there: Served;

beforeAll(async () => {
  fixture = await ServiceFixture.start();
  here = await fixture.serve();
  there = await fixture.serve();
  there.node.serve(Pricing, { concurrency: 8 });
  await eventually(() => here.node.groups.count("services:pricing") === 1);
});

afterAll(async () => {
  await fixture[Symbol.asyncDispose]();
});

const post = (path: string, to: object, message: unknown, more = {}) =>
  here.client.ask("POST", `/v1/${path}`, { to, message, ...more });
const metricsOf = async ({ service }: Served) => (await fetch(`${service.url}/metrics`)).text();

test("the HTTP API calls a service and sends messages to it, also over a WebSocket", async () => {
  const message = { call: "quote", args: ["apple"] };
  for (const to of [PRICING, { ...PRICING, key: "user-7" }])
    expect((await post("call", to, message)).body).toEqual({ result: 5 });
  using socket = await SocketClient.connect(here.service.url);
  expect((await socket.ask("call", { to: PRICING, message })).ok).toEqual({ result: 5 });
  expect((await post("send", PRICING, { call: "order", args: ["pear"] })).status).toBe(202);
  await eventually(() => orders.includes("pear"));
});

test.each([
  ["a thrown error", PRICING, { call: "fail" }, 5_000, [502, "CALL_FAILED", "unknown"]],
  ["an unknown method", PRICING, { call: "lost" }, 50, [504, "TIMEOUT", "none"]],
  ["an unknown service", { service: "lost" }, { call: "quote" }, 50, [504, "TIMEOUT", "none"]],
  ["a message without a method", PRICING, "quote", 50, [400, "INVALID_ARGUMENT", "none"]],
  [
    "a service name that is too long",
    { service: "x".repeat(600) },
    { call: "quote" },
    50,
    [400, "INVALID_ARGUMENT", "none"],
  ],
])(
  "the HTTP error for a failed service call says whether the method may have run: %s",
  async (_, to, message, timeoutMs, expected) => {
    const { body, status } = await post("call", to, message, { timeoutMs });
    expect([status, body["code"], body["outcome"]]).toEqual(expected);
    expect(body["cause"]).toEqual(status === 502 ? { name: "Error", code: "SOLD_OUT" } : undefined);
  },
);

const ANY_FORM = /^to: .*one of { pid }, { name, scope\? }, .*{ object, key }, { service, key\? }$/;

test.each<[string, unknown, RegExp]>([
  ["a number as a service's key", { ...PRICING, key: 7 }, /^to\.key: .*expected string, received number/],
  ["a number as a service name", { service: 7, key: "a" }, /^to\.service: .*expected string/],
  ["a service with a scope field", { ...PRICING, scope: "a" }, /^to: Unrecognized key: "scope"/],
  ["a number as a pid", { pid: 7 }, /^to\.pid: .*expected string/],
  ["null as a name", { name: null }, /^to\.name: .*expected string/],
  ["a number as a scope", { strictName: "a", scope: 7 }, /^to\.scope: .*expected string/],
  ["an object type without a key", { object: "list" }, /^to\.key: .*a string or an array of strings/],
  ["a number in an object's key", { object: "list", key: ["a", 7] }, /^to\.key: .*an array of strings/],
  ["both a service and a registered name", { ...PRICING, name: "a" }, ANY_FORM],
  ["a misspelled field name", { servce: "pricing" }, ANY_FORM],
  ["a bare string", "pricing", ANY_FORM],
])("the HTTP error for an invalid recipient (%s) explains the expected format", async (_, to, detail) => {
  const request = { to, message: { call: "quote" } };
  const problem = { status: 400, detail: expect.stringMatching(detail) };
  for (const path of ["/v1/call", "/v1/send"])
    expect((await here.client.ask("POST", path, request)).body).toMatchObject(problem);
  using socket = await SocketClient.connect(here.service.url);
  expect((await socket.ask("call", request)).error).toMatchObject(problem);
});

test("the HTTP error for an invalid monitor target or call reply says which field is invalid", async () => {
  const session = await here.client.openSession();
  const monitored = await session.ask("POST", "/monitors", { target: { node: 7 } });
  expect(monitored.body["detail"]).toMatch(/^target\.node: .*expected string/);
  const replied = await session.ask("POST", "/replies", { call: "c1", error: 7 });
  expect(replied.body["detail"]).toMatch(/^error: .*expected string/);
});

test.each(["call", "send"])(
  "invoking a service's streaming method over HTTP is refused with 400: POST /v1/%s",
  async (path) => {
    expect(await post(path, PRICING, { call: "history" })).toMatchObject({
      status: 400,
      body: { outcome: "none", detail: expect.stringContaining("pricing.history() is a stream") },
    });
  },
);

test("a running service method is aborted when its HTTP caller disconnects", async () => {
  const client = new AbortController();
  const response = fetch(`${here.service.url}/v1/call`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ to: PRICING, message: { call: "wait" }, timeoutMs: 300_000 }),
    signal: client.signal,
  });
  await eventually(() => waiting.length === 1);
  client.abort();
  await expect(response).rejects.toThrow("aborted");
  await eventually(() => waiting[0]?.aborted === true);
});

test("a running service method is aborted when its caller's WebSocket closes, and no error is logged", async () => {
  const errors: string[] = [];
  const ignore = () => undefined;
  const logger = {
    debug: ignore,
    info: ignore,
    warn: ignore,
    error: (_: unknown, text: string) => errors.push(text),
  };
  const { service } = await fixture.serve({ logger });
  const before = waiting.length;
  {
    using socket = await SocketClient.connect(service.url);
    socket.ask("call", { to: PRICING, message: { call: "wait" }, timeoutMs: 300_000 }).catch(ignore);
    await eventually(() => waiting.length > before);
  }
  await eventually(() => waiting[before]?.aborted === true);
  expect(errors).toEqual([]);
});

test("an HTTP call is rejected without running when too many requests are waiting", async () => {
  const { client, service } = await fixture.serve({ limits: { waits: 1 } });
  using socket = await SocketClient.connect(service.url);
  const before = waiting.length;
  socket.ask("call", { to: PRICING, message: { call: "wait" }, timeoutMs: 300_000 }).catch(() => undefined);
  await eventually(() => waiting.length > before);
  const { body } = await client.ask("POST", "/v1/call", { to: PRICING, message: { call: "order" } });
  expect(body).toMatchObject({ limit: "waits", outcome: "none" });
});

test("listing services over HTTP needs only a read token, but calling them needs a write token", async () => {
  const tokens = (["read", "write"] as const).map((scope) => ({
    scope,
    token: `${scope}-token-of-the-test`,
  }));
  const { service } = await fixture.serve({ tokens });
  const statuses = [];
  for (const { token } of tokens) {
    const client = new HttpClient(service.url, { authorization: `Bearer ${token}` });
    const called = await client.ask("POST", "/v1/call", {
      to: PRICING,
      message: { call: "order", args: ["fig"] },
    });
    statuses.push((await client.get("/v1/services")).status, called.status);
  }
  expect(statuses).toEqual([200, 403, 200, 200]);
});

test("HTTP clients cannot directly address or impersonate a service's internal processes", async () => {
  const [member] = here.node.groups.members<{ control: string }>("services:pricing");
  const session = await here.client.openSession();
  const answers = [
    await post("call", { pid: member?.pid }, 1),
    await post("send", { pid: member?.meta?.control }, 1),
    await here.client.ask("POST", "/v1/groups/services:pricing/publish", { message: 1 }),
    await session.ask("PUT", "/groups/services:pricing"),
    await session.ask("PUT", "/groups/services:later", { meta: member?.meta }),
  ];
  expect(answers.map(({ status }) => status)).toEqual([403, 403, 403, 403, 403]);
});

test("service calls are never routed to an HTTP session in the service's process group", async () => {
  const session = await here.client.openSession();
  expect((await session.ask("PUT", "/groups/services:later")).status).toBe(201);
  expect((await here.client.get("/v1/services/later")).status).toBe(404);
  await using _ = there.node.serve(defineService("later", { calls: { ping: () => "pong" } }));
  for (let key = 0; key < 10; key += 1)
    expect((await post("call", { service: "later", key: `${key}` }, { call: "ping" })).body).toEqual({
      result: "pong",
    });
  expect((await session.ask("GET", "")).body["waiting"]).toBe(0);
});

test("every HTTP server lists the services, with their instances and calls", async () => {
  const pricing = {
    service: "pricing",
    instances: [{ node: there.node.id, concurrency: 8, reads: ["quote"], streams: ["history"] }],
    methods: expect.arrayContaining([expect.objectContaining({ method: "quote", kind: "read", calls: 3 })]),
  };
  expect((await here.client.get("/v1/services/pricing")).body).toMatchObject(pricing);
  expect((await there.client.get("/v1/services")).body).toMatchObject({ items: [pricing] });
  expect((await here.client.get(`/v1/services/${"x".repeat(600)}`)).status).toBe(404);
});

test("Prometheus metrics count calls per service and method, and outgoing calls to services", async () => {
  expect((await metricsOf(there)).split("\n")).toEqual(
    expect.arrayContaining([
      'rollcall_service_calls_total{service="pricing",method="quote"} 3',
      'rollcall_service_call_failures_total{service="pricing",method="fail",code="SOLD_OUT"} 1',
      'rollcall_service_call_duration_seconds_bucket{service="pricing",method="quote",le="+Inf"} 3',
      'rollcall_service_instances{service="pricing"} 1',
      'rollcall_service_running{service="later"} 0',
      'rollcall_service_busy_total{service="pricing"} 0',
    ]),
  );
  expect(await metricsOf(here)).toContain(
    '\nrollcall_call_failures_total{target="service",code="TIMEOUT"} 2\n',
  );
});

describeWith("promtool", "the metrics of services", (promtool) => {
  test("service metrics pass promtool's checks, also with quotes and line breaks in names", async () => {
    const Odd = defineService('a "b"\n\\', { reads: { 'c"\n': () => 1 } });
    there.node.serve(Odd);
    await there.node.service(Odd)['c"\n']();
    const input = await metricsOf(there);
    expect(input).toContain('rollcall_service_calls_total{service="a \\"b\\"\\n\\\\"');
    const { status, stderr } = spawnSync(promtool, ["check", "metrics"], { input, encoding: "utf8" });
    expect([status, stderr]).toEqual([0, ""]);
  });
});

test("HTTP and WebSocket clients pass meta to a service", async () => {
  const seen: unknown[] = [];
  const Audit = defineService("audit", { calls: { note: ({ meta }) => seen.push(meta) } });
  await using _ = there.node.serve(Audit);
  const request = { to: { service: "audit" }, message: { call: "note", meta: { user: "ann" } } };
  using socket = await SocketClient.connect(here.service.url);
  for (const how of ["call", "send"]) {
    await post(how, request.to, request.message);
    await socket.ask(how, request);
  }
  await eventually(() => seen.length === 4);
  expect(seen).toEqual(Array(4).fill({ user: "ann" }));
});

test("a problem has the code and data of a defined error from a service, object or process", async () => {
  const SoldOut = defineError<unknown[]>("SOLD_OUT");
  const take = () => Promise.reject(new SoldOut([3n, new Date(0), Buffer.from("a")]));
  there.node.serve(defineService("stock", { calls: { take } }));
  there.node.host(defineObject("shelf", { state: () => ({}), calls: { take } }));
  const { pid } = there.node.spawn(take);
  const data = [{ $bigint: "3" }, { $date: "1970-01-01T00:00:00.000Z" }, { $bytes: "YQ==" }];
  const problem = { status: 502, code: "CALL_FAILED", cause: { name: "Error", code: "SOLD_OUT", data } };
  using socket = await SocketClient.connect(here.service.url);
  for (const to of [{ service: "stock" }, { object: "shelf", key: "a" }, { pid }]) {
    expect((await post("call", to, { call: "take" })).body).toMatchObject(problem);
    expect((await socket.ask("call", { to, message: { call: "take" } })).error).toMatchObject(problem);
  }
});

test("reports, metrics and the page show an unready instance, whose group is internal", async () => {
  await using _ = there.node.serve(defineService("cold", {}), { ready: () => false });
  const { client } = there;
  expect((await client.get("/v1/services/cold")).body).toMatchObject({ instances: [{ ready: false }] });
  expect(await metricsOf(there)).toContain('\nrollcall_service_unready_instances{service="cold"} 1\n');
  const services = (await client.get("/v1/application")).body["services"] as Parameters<
    typeof describeService
  >[0][];
  expect(services.flatMap((service) => describeService(service, 1).faults)).toEqual([
    "1 instance not ready.",
  ]);
  const group = "rollcall.unready:cold";
  expect((await client.get(`/v1/groups/${group}/members`)).body).toMatchObject({
    items: [{ internal: true }],
  });
  expect((await client.ask("POST", `/v1/groups/${group}/publish`, { message: 1 })).status).toBe(403);
});
