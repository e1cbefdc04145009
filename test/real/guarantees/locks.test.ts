import { once } from "node:events";
import { beforeAll, describe, expect, test } from "vitest";
import { embeddedBus, type NodeOptions, natsBus, startNode } from "../../../src/index.ts";
import { jetstreamLeases } from "../../../src/jetstream.ts";
import { openTelemetry } from "../../../src/otel.ts";
import { redisLeases } from "../../../src/redis.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/network/free-port.ts";
import { RecordedSpans } from "../../support/recorded-spans.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import { RedisServer } from "../../support/servers/redis-server.ts";

let nats: NatsServer;
let redis: RedisServer;
let port: number;

beforeAll(async () => {
  [nats, redis, port] = await Promise.all([
    NatsServer.start({ jetstream: true }),
    RedisServer.start(),
    freePort(),
  ]);
  return () => Promise.all([nats, redis].map((server) => server[Symbol.asyncDispose]()));
});

const SERVERS: Record<string, () => Pick<NodeOptions, "bus" | "leases">> = {
  Redis: () => ({
    bus: natsBus({ servers: nats.url }),
    leases: redisLeases([redis.url], { ttlMs: 3_000 }),
  }),
  JetStream: () => ({
    bus: natsBus({ servers: nats.url }),
    leases: jetstreamLeases({ servers: nats.url, replicas: 1 }),
  }),
  "the embedded bus": () => ({ bus: embeddedBus({ port }) }),
};

describe.each(Object.entries(SERVERS))("withLock on %s", (_, optionsOf) => {
  const logger = { debug() {}, info() {}, warn() {}, error: console.error };
  const start = () => startNode({ cluster: "locks", logger, ...optionsOf() });

  test("K1, K2, K3, K4, K5, K6, K7, K8, K9: locks of a scope exclude each other, through a drain and a stop", async () => {
    await using a = await start();
    await using b = await start();
    const [{ strictNames: ofA }, { strictNames: ofB }] = await Promise.all([
      a.scope("bank"),
      b.scope("bank"),
    ]);
    const { processes } = a.stats();
    const { drained, next, token } = await ofA.withLock(["y", "x"], async ({ tokenOf }) => {
      expect(await ofB.lookup("y")).toMatchObject({ token: tokenOf("y") });
      expect(await ofB.withLock("x", () => "ran", { ifAvailable: true })).toBeUndefined();
      expect(await b.strictNames.withLock("x", () => "ran")).toBe("ran");
      const drained = b.drain();
      const next = ofB.withLock("x", (lock) => lock.token);
      await expect(ofA.withLock("y", () => {}, { timeoutMs: 500 })).rejects.toMatchObject({
        code: "TIMEOUT",
      });
      return { drained, next, token: tokenOf("x") };
    });
    expect(await next).toBeGreaterThan(token);
    await drained;
    expect(a.stats()).toMatchObject({ processes, leases: { held: 0, waiting: 0 } });

    const cutOff = ofA.withLock("x", ({ signal }) => once(signal, "abort")).catch((error) => error);
    await eventually(() => a.stats().leases.held === 1);
    await a.stop();
    expect(await cutOff).toMatchObject({ code: "LEASE_LOST" });
  });

  test("K10, K11: callers of two nodes keep their order, also around a writer", async () => {
    await using a = await start();
    await using b = await start();
    const order: string[] = [];
    const ask = ({ strictNames }: typeof a, label: string, take?: "all") =>
      strictNames.withLock("fair", () => order.push(label), { permits: 3, take });
    const held = await b.strictNames.lock("fair", { permits: 3, take: "all" });
    const calls = Array.from({ length: 12 }, () => ask(a, "early"));
    await eventually(() => a.stats().leases.waiting === 3);
    calls.push(...Array.from({ length: 12 }, () => ask(b, "late")));
    await eventually(() => b.stats().leases.waiting === 3);
    calls.push(ask(b, "writer", "all"));
    await eventually(() => a.groups.count("rollcall.lock:fair") > 0);
    calls.push(ask(a, "last"));
    await Promise.all([held.release(), ...calls]);
    expect(order.lastIndexOf("early")).toBeLessThan(12 + 3);
    expect(order.slice(24)).toEqual(["writer", "last"]);
  });

  test("K10, K11: callers share the permits, a writer runs alone, and each call has one span", async () => {
    const spans = new RecordedSpans();
    await using a = await startNode({ cluster: "locks", logger, telemetry: openTelemetry(), ...optionsOf() });
    await using b = await start();
    let running = 0;
    let most = 0;
    const read = async () => {
      most = Math.max(most, ++running);
      await eventually(() => most >= 5);
      running -= 1;
    };
    const readers = [a, b].flatMap(({ strictNames }) =>
      Array.from({ length: 50 }, () => strictNames.withLock("api", read, { permits: 5 })),
    );
    await eventually(() => most >= 5);
    expect(await a.strictNames.withLock("api", () => running, { permits: 5, take: "all" })).toBe(0);
    await Promise.all(readers);
    expect(most).toBe(5);
    expect(spans.all.filter(({ name }) => name.startsWith("strictNames.register"))).toHaveLength(51);
  });
});
