import { inspect } from "node:util";
import { headers } from "nats";
import { expect, test } from "vitest";
import { createPubSub, defineService, InvalidArgumentError, natsBus } from "../../../../src/index.ts";
import { openTelemetry } from "../../../../src/otel.ts";
import { eventually } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { RecordedSpans } from "../../../support/recorded-spans.ts";
import { NatsServer, startNatsCluster } from "../../../support/servers/nats-server.ts";
import {
  ask,
  client,
  describeBridge,
  failureDetection,
  held,
  hold,
  log,
  methods,
  nodes,
  range,
  release,
  request,
  respond,
  Shop,
  server,
} from "./bridge-fixture.ts";

const isServed = (subject: string) =>
  request(subject).then(
    () => true,
    ({ code }) => code !== "503",
  );

describeBridge(({ start, startShop }) => {
  test("only listed methods are reachable, and bad options are refused (guarantee B1)", async () => {
    const { bridge } = await startShop();
    expect([await isServed("shop.echo"), await isServed("shop.unlisted")]).toEqual([true, false]);
    const lists = [[], ["items"], ["toString"], "echo"].map((list) => ({ methods: list }));
    for (const bad of [...lists, { name: "a.b" }, { version: "1.0.0-01" }, { timeoutMs: 0 }, { meta: {} }])
      await expect(bridge.expose(Shop, { methods, ...(bad as object) })).rejects.toThrow(
        InvalidArgumentError,
      );
    for (const subject of ["", "a b", "a..b", "a.>.b", "a\n", "a".repeat(5_000)])
      await expect(bridge.feed("a", subject, hold)).rejects.toThrow(InvalidArgumentError);
    expect(() => bridge.service("a.*")).toThrow(InvalidArgumentError);
    expect(() => bridge.service("a", { timeoutMs: -1 })).toThrow(InvalidArgumentError);
  });

  test("the body is one argument, and the reply is the result (guarantee B2)", async () => {
    await startShop();
    expect(await ask("shop.echo", "[1,2]")).toEqual({ args: [[1, 2]], meta: null });
    expect(await ask("shop.echo", '{"meta":{}}')).toEqual({ args: [{ meta: {} }], meta: null });
    expect(await ask("shop.echo")).toEqual({ args: [], meta: null });
    expect(await ask("shop.dated")).toEqual({ $date: "1970-01-01T00:00:00.000Z" });
    client.publish("shop.buy", "1");
    await eventually(() => log.join().includes("SOLD_OUT"));
  });

  test("each method logs its unanswered failures, without the body", async () => {
    const { intake } = await startShop();
    client.publish("shop.echo", '{"pears":1,"pears":2}');
    client.publish("shop.echo", "{");
    client.publish("shop.buy", "1");
    await client.flush();
    await intake.close();
    expect.soft(log.join()).not.toContain("pears");
    expect(log).toEqual([/BAD_REQUEST/, /SOLD_OUT/].map((line) => expect.stringMatching(line)));
  });

  test("requests run concurrently on another node, up to the limits (guarantee B3)", async () => {
    (await start()).node.serve(Shop);
    const { bridge } = await start({ limits: { pendingMessages: 2, pendingBytes: 5 } });
    await bridge.expose(Shop, { methods });
    const refused = { status: 429, outcome: "none" };
    const pending = [ask("shop.hold", "123")];
    expect(await ask("shop.echo", "123")).toMatchObject({ ...refused, limit: "pendingBytes" });
    pending.push(ask("shop.hold"));
    expect(await ask("shop.echo")).toMatchObject({ ...refused, limit: "pendingMessages" });
    await eventually(() => held.length === 2);
    release();
    expect(await Promise.all(pending)).toEqual([null, null]);
    expect(await ask("shop.echo", "12345")).toMatchObject({ args: [12345] });
  });

  test.each(["local", "remote"])(
    "a failure of a %s instance replies with a problem (guarantee B4)",
    async (place) => {
      const { bridge, node } = await start();
      (place === "local" ? node : (await start()).node).serve(Shop);
      await bridge.expose(Shop, { methods });
      for (const [method, body, status, code, outcome] of [
        ["echo", "{", 400, "BAD_JSON", "none"],
        ["echo", Uint8Array.of(34, 255, 34), 400, "BAD_JSON", "none"],
        ["echo", "9007199254740993", 400, "BAD_REQUEST", "none"],
        ["quote", "1", 400, "INVALID_ARGUMENT", "none"],
        ["quote", '"tea"', 502, "CALL_FAILED", "unknown"],
        ["buy", "70000", 502, "CALL_FAILED", "unknown"],
        ["large", "70000", 413, "LIMIT_EXCEEDED", "unknown"],
        ["large", "20000000", 413, "LIMIT_EXCEEDED", "unknown"],
      ] as const) {
        const reply = await request(`shop.${method}`, body);
        expect(reply.json(), reply.string()).toMatchObject({ status, code, outcome });
        expect(reply.string()).not.toMatch(/ {4}at |undefined/);
        expect(reply.headers?.get("Nats-Service-Error-Code")).toBe(String(status));
        expect(reply.headers?.get("Nats-Service-Error")).toMatch(/^[ -~]{1,200}$/);
      }
      expect(await ask("shop.buy", "2")).toMatchObject({ cause: { code: "SOLD_OUT", data: "xx" } });
      await bridge.expose(Shop, { methods, name: "hasty", timeoutMs: 20 });
      expect(await ask("hasty.hold")).toMatchObject({ status: 504, code: "TIMEOUT" });
    },
  );

  test("discovery reports methods, schemas and statistics (guarantees B5, B6)", async () => {
    await startShop();
    const { id, ...ping } = await ask<{ id: string }>("$SRV.PING");
    expect(ping).toEqual({
      type: "io.nats.micro.v1.ping_response",
      name: "shop",
      version: "0.0.0",
      metadata: {},
    });
    const info = await ask<{ endpoints: { metadata: object }[] }>(`$SRV.INFO.shop.${id}`);
    expect(info.endpoints.slice(0, 3).map(({ metadata }) => metadata)).toEqual([
      {},
      { request_schema: expect.stringContaining('"string"') },
      {},
    ]);
    expect(JSON.stringify(info)).not.toContain("bridged");
    await Promise.all([ask("shop.echo"), ask("shop.echo", "{")]);
    const time = expect.toSatisfy((ns: number) => Number.isInteger(ns) && ns > 0);
    expect((await ask<typeof info>("$SRV.STATS.shop")).endpoints[0]).toEqual({
      name: "echo",
      subject: "shop.echo",
      queue_group: "q",
      num_requests: 2,
      num_errors: 1,
      last_error: "BAD_JSON",
      processing_time: time,
      average_processing_time: time,
      data: null,
    });
  });

  test.each(["close", "drain"])(
    "a %s on the last node answers all that it received (guarantee B7)",
    async (how) => {
      const { connection, intake, node } = await startShop();
      const slow = ask("shop.hold");
      await eventually(() => held.length === 1);
      // These reach the server before the unsubscription, and the node after it.
      const late = range(50).map(async () =>
        (await connection.request("shop.large", "1", { timeout: 60_000 })).string(),
      );
      const closed = (how === "close" ? intake.close() : node.drain()).then(() => connection.close());
      expect(new Set(await Promise.all(late))).toEqual(new Set(['"x"']));
      await eventually(async () => !(await isServed("shop.echo")));
      release();
      expect(await slow).toBeNull();
      await Promise.all([closed, intake.close()]);
      expect(log).toEqual([]);
    },
  );

  test("a stop unsubscribes, and leaves the connection open (guarantee B7)", async () => {
    const { bridge, connection, node } = await startShop();
    await bridge.feed("orders", "orders", () => {});
    await node.stop();
    await connection.flush();
    expect(await Promise.all(["shop.echo", "$SRV.PING", "orders"].map(isServed))).toEqual([
      false,
      false,
      false,
    ]);
    expect(log).toEqual([]);
  });

  test("a handle sends one request, and types each failure (guarantee B8)", async () => {
    const { bridge, connection } = await startShop();
    type Remote = Record<"echo" | "bad" | "silent" | "missing" | "buy", (input?: unknown) => unknown>;
    let requests = 0;
    await respond("tax.echo", (message) => message.respond(message.data));
    await respond("tax.bad", (message) => message.respond("{"));
    await respond("tax.silent", () => requests++);
    const tax = await bridge.service<Remote>("tax");
    const sent = connection.stats().outMsgs;
    expect(`${tax} ${inspect(tax)} ${JSON.stringify(tax)}`).toBe('tax NatsHandle tax {"prefix":"tax"}');
    expect(connection.stats().outMsgs).toBe(sent);
    expect([await tax.echo([1]), await tax.echo()]).toEqual([[1], undefined]);
    const fails = (call: Promise<unknown>, code: string, outcome: string) =>
      expect(call).rejects.toMatchObject({ code, outcome });
    await fails(tax.echo(new Date()), "INVALID_ARGUMENT", "none");
    await fails(tax.echo("x".repeat(70_000)), "LIMIT_EXCEEDED", "none");
    await fails(tax.missing(), "NO_SUCH_NAME", "none");
    await fails(tax.bad(), "CALL_FAILED", "unknown");
    const text = expect.stringContaining("SOLD_OUT");
    await expect(bridge.service<Remote>("shop").buy(1)).rejects.toMatchObject({
      cause: { code: "502", message: text, body: text },
    });
    const hasty = await start({ node: { limits: { callMs: 20 } } });
    await expect(hasty.bridge.service<Remote>("tax").silent()).rejects.toMatchObject({
      code: "TIMEOUT",
      timeoutMs: 20,
      outcome: "unknown",
    });
    const controller = new AbortController();
    const aborted = bridge.service<Remote>("tax", { signal: controller.signal }).silent();
    controller.abort("enough");
    await expect(aborted).rejects.toBe("enough");
    const cut = fails(tax.silent(), "BUS_CLOSED", "unknown");
    await eventually(() => requests === 3);
    await Promise.all([connection.close(), cut]);
    await fails(tax.echo(), "BUS_CLOSED", "none");
  });

  test("one listener of each feed and cluster gets every message in order (guarantee B9)", async () => {
    const [a, b, other] = [await start(), await start(), await start({ node: { cluster: "other" } })];
    const feeds = [
      [a, "orders.>"],
      [b, "orders.>"],
      [a, "orders.*"],
      [other, "orders.>"],
    ] as const;
    const lists = await Promise.all(
      feeds.map(async ([{ bridge }, subject]) => {
        const list: unknown[] = [];
        await bridge.feed("orders", subject, (message) => list.push(message) && hold());
        return list;
      }),
    );
    for (const index of range(200)) client.publish("orders.new", String(index));
    await eventually(() => held.length >= 600);
    expect(lists.filter(({ length }) => length > 0)).toEqual([range(200), range(200), range(200)]);
  });

  test("a slow listener gets a whole burst (guarantee B9)", async () => {
    const { bridge, connection } = await start();
    await bridge.feed("orders", "orders", hold);
    for (const index of range(25_000)) connection.publish("orders", String(index));
    await connection.flush();
    await eventually(() => held.length === 25_000);
  });

  test("a burst does not overflow the mailbox of a fast subscriber", async () => {
    const { bridge, connection, node } = await start();
    const topics = createPubSub(node);
    const got: unknown[] = [];
    topics.subscribe("orders", (index) => void got.push(index), { mailbox: 1_000 });
    const intake = await bridge.feed("orders", "orders", (index) => topics.broadcast("orders", index));
    for (const index of range(10_000)) connection.publish("orders", String(index));
    await intake.close();
    await eventually(() => got.length === 10_000);
    expect(got).toEqual(range(10_000));
  });

  test.each(["close", "drain"])("a %s delivers a queued burst in order (guarantee B10)", async (how) => {
    const { bridge, connection, node } = await start({ limits: { pendingMessages: 15_000 } });
    const got: unknown[] = [];
    const intake = await bridge.feed("orders", "orders", (index) => got.push(index));
    await (await start()).bridge.feed("orders", "orders", () => {});
    for (const index of range(20_000)) connection.publish("orders", String(index));
    await connection.flush();
    await (how === "close" ? intake.close() : node.drain());
    expect(got).toEqual(range(20_000));
  });

  test("a stop during a burst logs the discarded messages, and delivers no later ones", async () => {
    const { bridge, connection, node } = await start();
    const got: unknown[] = [];
    const intake = await bridge.feed("orders", "orders", (index) => got.push(index));
    for (const index of range(50_000)) connection.publish("orders", String(index));
    await connection.flush();
    connection.publish("orders", '"late"');
    await node.stop();
    await intake.close();
    await connection.flush();
    expect.soft(got.includes("late")).toBe(false);
    expect(log).toEqual([expect.stringMatching(/discarded: [1-9]/)]);
  });

  test("a closing feed logs the total of its drops (guarantee B11)", async () => {
    const { bridge, connection } = await start();
    const intake = await bridge.feed("orders", "orders", () => {});
    for (const _ of range(100)) connection.publish("orders", '{"pears":9007199254740993}');
    await intake.close();
    expect(log).toEqual([/send it as a string/, /dropped: 100/].map((line) => expect.stringMatching(line)));
    expect(log.join()).not.toMatch(/pears|9007/);
  });

  test("a disconnected reader warns, and a connected node takes over (guarantee B13)", async () => {
    await using proxy = await TcpProxy.start(server.port);
    const [reader, standby] = [await start({ port: proxy.port }), await start()];
    const got: unknown[] = [];
    await reader.bridge.feed("orders", "orders", (message) => got.push(message));
    const intake = await standby.bridge.feed("orders", "orders", () => void hold());
    proxy.cut();
    await eventually(() => {
      client.publish("orders");
      return held.length > 0;
    });
    expect(log).toEqual([expect.stringContaining("disconnected")]);
    proxy.heal();
    await eventually(() => reader.connection.info !== undefined);
    await intake.close();
    client.publish("orders", "1");
    await eventually(() => got.includes(1));
  });

  test("past max_subscriptions, expose and feed reject (guarantee B13)", async () => {
    await using small = await NatsServer.start({ config: "max_subscriptions: 12" });
    const { bridge, connection } = await start({ port: small.port });
    const refused = { code: "UNAUTHORIZED", message: expect.stringMatching(/maximum subscriptions/i) };
    await expect(bridge.expose(Shop, { methods })).rejects.toMatchObject(refused);
    await bridge.expose(Shop, { methods: ["echo", "buy", "hold"] });
    await expect(bridge.feed("orders", "orders", hold)).rejects.toMatchObject(refused);
    await connection.close();
  });

  test.each([
    ["delivers its backlog if its successor is on the same", 0, range(200)],
    ["drops its backlog if its successor is on another", 1, range(200).slice(100)],
  ])("a reader that thaws %s server (guarantee B10)", async (_, index, expected) => {
    await using cluster = await startNatsCluster({ size: 2 });
    await using proxy = await TcpProxy.start(cluster.servers[0]?.port ?? 0);
    const bus = natsBus({ servers: `127.0.0.1:${proxy.port}` });
    const port = cluster.servers[index]?.port ?? 0;
    const reader = await start({ port: proxy.port, node: { name: "a", bus, failureDetection } });
    const node = { name: "b", bus: natsBus({ servers: `127.0.0.1:${port}` }), failureDetection };
    const standby = await start({ port, node });
    const got: number[] = [];
    const collect = (index: unknown) => index !== undefined && got.push(Number(index));
    const intake = await reader.bridge.feed("orders", "orders", collect);
    await standby.bridge.feed("orders", "orders", (index) => collect(index) || void hold());
    proxy.stall();
    for (const index of range(100)) standby.connection.publish("orders", String(index));
    await eventually(() => {
      standby.connection.publish("orders");
      return held.length > 0;
    });
    for (const index of range(100)) standby.connection.publish("orders", String(100 + index));
    await eventually(() => got.length >= 100);
    proxy.heal();
    await reader.connection.flush();
    await intake.close();
    await Promise.all(nodes.map((node) => node.stop()));
    expect(got.toSorted((left, right) => left - right)).toEqual(expected);
    expect(log.join()).toContain("another node may have delivered it");
  });

  test("a handover skips a frozen standby (guarantee B10)", async () => {
    await using proxy = await TcpProxy.start(server.port);
    const join = async (name: string, port = server.port) => {
      const bus = natsBus({ servers: `127.0.0.1:${port}` });
      const node = { name, bus, failureDetection: { ...failureDetection, deadAfterMs: 60_000 } };
      return (await start({ node })).bridge.feed("orders", "orders", hold);
    };
    const [reader] = [await join("a"), await join("b", proxy.port), await join("c")];
    proxy.stall();
    await reader.close();
    client.publish("orders");
    await client.flush();
    proxy.heal();
    await eventually(() => held.length === 1);
  });

  test("a feed resumes without duplicates after all nodes were disconnected (guarantee B13)", async () => {
    await using proxy = await TcpProxy.start(server.port);
    const got: unknown[] = [];
    for (const { bridge } of [await start({ port: proxy.port }), await start({ port: proxy.port })])
      await bridge.feed("orders", "orders", (index) => got.push(index));
    proxy.cut();
    await eventually(() => log.length === 2);
    proxy.heal();
    let sent = 0;
    await eventually(() => {
      for (const _ of range(10)) client.publish("orders", String(sent++));
      return got.length > 100;
    });
    expect(new Set(got).size).toBe(got.length);
  });

  test("a feed moves without loss in a close or drain, and survives a stop (guarantee B10)", async () => {
    const got: number[] = [];
    const join = async () => {
      const { bridge, node } = await start();
      return { node, intake: await bridge.feed("orders", "orders", (index) => got.push(Number(index))) };
    };
    const [a, b] = [await join(), await join()];
    let sent = 0;
    async function publishUntil(isDone: () => boolean): Promise<void> {
      for (; !isDone(); await client.flush()) client.publish("orders", String(sent++));
    }
    let hasMoved = false;
    const publishing = publishUntil(() => hasMoved);
    await a.intake.close();
    const c = await join();
    await b.node.drain();
    hasMoved = true;
    await publishing;
    await eventually(() => got.includes(sent - 1));
    expect(got.toSorted((left, right) => left - right)).toEqual(range(sent));
    await join();
    await c.node.stop();
    const before = got.length;
    await publishUntil(() => got.length > before + 10);
    expect(new Set(got).size).toBe(got.length);
  });

  test("a feed drops only bad and excess messages, with few warnings (guarantee B11)", async () => {
    const { bridge } = await start({ limits: { pendingBytes: 40 } });
    const got: unknown[] = [];
    await bridge.feed("orders", "orders", (message) => {
      if (message === 1) throw new Error("thrown");
      return message === 2 ? Promise.reject(new Error("rejected")) : got.push(message) && hold();
    });
    const long = "x".repeat(25);
    for (const body of ['{"pears":1,"pears":2}', "pears", "1", `"${long}"`, `"${long}"`, "2", ""])
      client.publish("orders", body);
    await eventually(() => got.includes(undefined));
    expect(got).toEqual([long, undefined]);
    expect(log).toEqual(
      [/repeated key/, /not valid JSON/, /thrown/, /dropped: 4.*pendingBytes/s].map((line) =>
        expect.stringMatching(line),
      ),
    );
    expect(log.join()).not.toContain("pears");
  });

  test("methods and listeners pass a trace on to handles (guarantee B12)", async () => {
    new RecordedSpans();
    const { bridge, node } = await start({ node: { telemetry: openTelemetry() } });
    const seen: string[] = [];
    await respond("tax.rate", (message) => {
      seen.push(`${message.headers?.get("traceparent")} ${message.headers?.get("tracestate")}`);
      message.respond();
    });
    const run = () => bridge.service<{ rate(): void }>("tax").rate();
    const Relay = defineService("relay", { calls: { run } });
    node.serve(Relay);
    await bridge.expose(Relay, { methods: ["run"] });
    await using _feed = await bridge.feed("relay", "relay.run", run);
    const trace = headers();
    trace.set("Traceparent", `00-${"a".repeat(32)}-${"b".repeat(16)}-01`);
    trace.set("TRACESTATE", "vendor=1");
    await request("relay.run", "", { headers: trace });
    await eventually(() => seen.length === 2);
    for (const line of seen) expect(line).toMatch(/^00-a{32}-\w{16}-01 vendor=1$/);
  });

  test("a reconnect resumes all but what was closed in the outage (guarantees B7, B13)", async () => {
    await using proxy = await TcpProxy.start(server.port);
    const { bridge } = await startShop({ port: proxy.port });
    await bridge.feed("orders", "orders", hold);
    const closing = [
      await bridge.expose(Shop, { methods, name: "old" }),
      await bridge.feed("old", "old", hold),
    ];
    proxy.cut();
    await Promise.all(closing.map((intake) => intake.close()));
    const late = bridge.expose(Shop, { methods, name: "late" });
    proxy.heal();
    await late;
    expect(await Promise.all(["shop.echo", "late.echo", "old.echo", "old"].map(isServed))).toEqual([
      true,
      true,
      false,
      false,
    ]);
    client.publish("orders");
    await eventually(() => held.length === 1);
  });

  test("a refused subscription leaves none, and a closed connection moves its feeds (guarantee B13)", async () => {
    const [{ bridge, connection }, other] = [await start({ user: "limited" }), await start()];
    const refused = { code: "UNAUTHORIZED" };
    await expect(bridge.expose(Shop, { methods })).rejects.toMatchObject(refused);
    await expect(bridge.feed("echo", "shop.echo", hold)).rejects.toMatchObject(refused);
    await expect(bridge.service<{ rate(): void }>("tax").rate()).rejects.toMatchObject({
      ...refused,
      outcome: "none",
    });
    expect([await isServed("shop.buy"), await isServed("$SRV.PING")]).toEqual([false, false]);
    await bridge.feed("orders", "orders", () => {});
    await other.bridge.feed("orders", "orders", hold);
    await connection.close();
    await eventually(() => {
      client.publish("orders");
      return held.length > 0;
    });
    expect(log).toEqual([expect.stringContaining("lost its connection")]);
    await expect(bridge.expose(Shop, { methods })).rejects.toMatchObject({ code: "BUS_CLOSED" });
  });
});
