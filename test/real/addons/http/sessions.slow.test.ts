import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { eventually } from "../../../support/eventually.ts";
import { HttpClient, HttpSession } from "../../../support/http/http-client.ts";
import { ServiceProcess } from "../../../support/http/service-process.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";
import { SHORT_TTL_MS } from "../../../support/strict/ttl.ts";

/** Long enough that a session does not expire between two requests on a busy machine. */
const TTL_MS = 5_000;

const CLUSTER = "http-sessions";

let nats: NatsServer;
let redis: readonly RedisServer[] = [];
let env: Readonly<Record<string, string>>;
let first: ServiceProcess;
let second: ServiceProcess;
let here: HttpClient;
let there: HttpClient;

beforeAll(async () => {
  nats = await NatsServer.start();
  redis = await Promise.all(Array.from({ length: 3 }, () => RedisServer.start()));
  env = {
    NATS_URL: nats.url,
    REDIS_URLS: redis.map(({ url }) => url).join(","),
    ROLLCALL_LEASE_TTL_MS: String(SHORT_TTL_MS),
    ROLLCALL_CLUSTER: CLUSTER,
  };
  [first, second] = await Promise.all([start("first"), start("second")]);
  here = new HttpClient(first.url);
  there = new HttpClient(second.url);
});

afterAll(async () => {
  await first?.kill();
  await second?.kill();
  await Promise.all(redis.map((server) => server[Symbol.asyncDispose]()));
  await nats?.[Symbol.asyncDispose]();
});

function start(name: string, ...flags: string[]): Promise<ServiceProcess> {
  return ServiceProcess.start({ env: { ...env, ROLLCALL_NODE: name }, flags: ["--no-tokens", ...flags] });
}

async function knows(client: HttpClient, name: string, pid: string | undefined): Promise<void> {
  await eventually(
    async () => (await client.get(`/v1/names/${encodeURIComponent(name)}`)).body["pid"] === pid,
  );
}

describe("an HTTP session", () => {
  test("an HTTP session's names are visible on all nodes, and are released when it closes", async () => {
    const session = await here.openSession();
    const name = "a/b c?%#é";
    const put = await session.ask("PUT", `/names/${encodeURIComponent(name)}`, { meta: { of: "test" } });
    expect(put).toMatchObject({ status: 201, body: { name, pid: session.pid, meta: { of: "test" } } });
    await knows(there, name, session.pid);
    const other = await there.openSession();
    const taken = await other.ask("PUT", `/names/${encodeURIComponent(name)}`);
    expect(taken).toMatchObject({ status: 409, body: { code: "NAME_TAKEN", holder: session.pid } });
    expect(taken.headers.get("content-type")).toBe("application/problem+json");
    await session.ask("DELETE", "");
    await knows(there, name, undefined);
    expect(await session.ask("GET", "")).toMatchObject({ status: 404, body: { code: "NO_SUCH_SESSION" } });
    await other.ask("DELETE", "");
  });

  test("an HTTP client can take over a registered name, and the previous owner is notified", async () => {
    const loser = await here.openSession();
    const winner = await there.openSession();
    await loser.ask("PUT", "/names/coveted");
    await knows(there, "coveted", loser.pid);
    using events = loser.events();
    expect(await winner.ask("PUT", "/names/coveted", { takeOver: true })).toMatchObject({ status: 201 });
    const { data } = await events.saw(({ event }) => event === "nameTakenOver");
    expect(data).toMatchObject({ name: "coveted", by: winner.pid });
    expect(await loser.ask("DELETE", "/names/coveted")).toMatchObject({ body: { code: "NOT_HELD" } });
    await loser.ask("DELETE", "");
    await winner.ask("DELETE", "");
  });

  test("an HTTP client that registers its name again keeps the metadata", async () => {
    const session = await here.openSession();
    await session.ask("PUT", "/names/kept", { meta: 1 });
    for (const body of [undefined, { takeOver: true }])
      expect(await session.ask("PUT", "/names/kept", body)).toMatchObject({ body: { meta: 1 } });
    await session.ask("DELETE", "");
  });

  test("an idle HTTP session expires after its TTL, and its names and memberships are removed", async () => {
    const session = await here.openSession({ ttlMs: 1_000 });
    const watcher = await there.openSession();
    await session.ask("PUT", "/names/short-lived");
    await session.ask("PUT", "/groups/short-lived");
    await knows(there, "short-lived", session.pid);
    using events = watcher.events();
    const { body } = await watcher.ask("POST", "/monitors", { target: { name: "short-lived" } });
    const down = await events.saw(({ event }) => event === "down");
    expect(down.data).toMatchObject({
      monitor: body["monitor"],
      pid: session.pid,
      reason: { kind: "shutdown" },
    });
    await knows(there, "short-lived", undefined);
    expect((await there.get("/v1/groups?prefix=short-lived")).body).toEqual({ items: [] });
    await watcher.ask("DELETE", "");
  });

  test("requests or an open event stream keep an HTTP session alive", async () => {
    const asking = await here.openSession({ ttlMs: TTL_MS });
    const reading = await here.openSession({ ttlMs: TTL_MS });
    using events = reading.events();
    const untilMs = Date.now() + 1.5 * TTL_MS;
    await eventually(async () => {
      expect((await asking.ask("GET", "")).status).toBe(200);
      return Date.now() > untilMs;
    });
    expect(events.hasEnded).toBe(false);
    expect((await reading.ask("GET", "")).body).toMatchObject({ expiresInMs: null });
    events[Symbol.dispose]();
    // The TTL starts counting once the event stream is closed.
    await eventually(async () => (await here.get(`/v1/sessions/${reading.id}`)).body["expiresInMs"] !== null);
    await asking.ask("DELETE", "");
    await reading.ask("DELETE", "");
  });

  test("another server lists a strict name as soon as it is registered, until it is released", async () => {
    const session = await here.openSession();
    const list = async () => (await there.get("/v1/strict-names?prefix=lock:")).body;
    const held = await session.ask("PUT", "/strict-names/lock:1", { timeoutMs: 20_000 });
    const items = [{ name: "lock:1", pid: session.pid, token: held.body["token"] }];
    expect(await list()).toMatchObject({ items, unanswered: [] });
    await session.ask("DELETE", "");
    expect(await list()).toEqual({ items: [], unanswered: [] });
  });

  test("each HTTP client that acquires a lease gets a higher fencing token than the last", async () => {
    const one = await here.openSession();
    const other = await there.openSession();
    const held = await one.ask("PUT", "/strict-names/leader", { meta: "one", timeoutMs: 20_000 });
    expect(held).toMatchObject({ status: 201, body: { name: "leader", pid: one.pid } });
    expect((await there.get("/v1/strict-names/leader")).body).toMatchObject({
      pid: one.pid,
      token: held.body["token"],
      meta: "one",
    });
    expect(await other.ask("PUT", "/strict-names/leader")).toMatchObject({ status: 409 });
    const waiting = other.ask("PUT", "/strict-names/leader", { wait: true, timeoutMs: 20_000 });
    await one.ask("DELETE", "/strict-names/leader");
    const next = await waiting;
    expect(next.status).toBe(201);
    expect(BigInt(String(next.body["token"]))).toBeGreaterThan(BigInt(String(held.body["token"])));
    expect((await other.ask("GET", "")).body["strictNames"]).toEqual([
      { scope: "default", name: "leader", token: next.body["token"] },
    ]);
    await one.ask("DELETE", "");
    await other.ask("DELETE", "");
    const free = await here.get("/v1/strict-names/leader");
    expect(free).toMatchObject({ status: 404, body: { code: "NO_SUCH_NAME" } });
  });
});

describe("messages", () => {
  test("messages to a group, name or pid reach HTTP sessions on any server, in order", async () => {
    const session = await here.openSession();
    await session.ask("PUT", "/groups/room", { meta: { seat: 1 } });
    await session.ask("PUT", "/names/listener");
    await knows(there, "listener", session.pid);
    await eventually(async () => {
      const { body } = await there.get("/v1/groups/room/members");
      return (body["items"] as unknown[]).length === 1;
    });
    using events = session.events();
    const speaker = await there.openSession();
    await there.ask("POST", "/v1/groups/room/publish", { message: 1 });
    await there.ask("POST", "/v1/send", { to: { name: "listener" }, message: 2 });
    await there.ask("POST", "/v1/send", { to: { pid: session.pid }, message: 3, from: speaker.id });
    await events.saw(({ id }) => id === "3");
    expect(events.events.map(({ data }) => data)).toEqual([
      { id: 1, kind: "message", message: 1 },
      { id: 2, kind: "message", message: 2 },
      { id: 3, kind: "message", message: 3, from: speaker.pid },
    ]);
    await session.ask("DELETE", "");
    await speaker.ask("DELETE", "");
  });

  test("a call to an HTTP session waits for its result or error", async () => {
    const session = await here.openSession();
    await session.ask("PUT", "/names/answerer");
    await knows(there, "answerer", session.pid);
    using events = session.events();
    const call = (message: unknown) => there.ask("POST", "/v1/call", { to: { name: "answerer" }, message });
    const good = call("ask");
    const asked = await events.saw(({ data }) => data["message"] === "ask");
    await session.ask("POST", "/replies", { call: asked.data["call"], result: { fine: true } });
    expect(await good).toMatchObject({ status: 200, body: { result: { fine: true } } });
    const bad = call("fail");
    const failing = await events.saw(({ data }) => data["message"] === "fail");
    await session.ask("POST", "/replies", { call: failing.data["call"], error: "not today" });
    const failed = await bad;
    expect(failed).toMatchObject({ status: 502, body: { code: "CALL_FAILED" } });
    expect(failed.body["detail"]).toContain("not today");
    const again = await session.ask("POST", "/replies", { call: failing.data["call"], result: 1 });
    expect(again).toMatchObject({ status: 404, body: { code: "NO_SUCH_CALL" } });
    const lost = call("never");
    await events.saw(({ data }) => data["message"] === "never");
    await session.ask("DELETE", "");
    expect(await lost).toMatchObject({ status: 404, body: { code: "NO_SUCH_PROCESS" } });
  });

  test("a timed-out call is not delivered to an HTTP session", async () => {
    const session = await here.openSession();
    const call = (message: string, timeoutMs: number) =>
      there.ask("POST", "/v1/call", { to: { pid: session.pid }, message, timeoutMs });
    expect((await call("over", 100)).status).toBe(504);
    const wanted = call("wanted", 20_000);
    await eventually(async () => (await session.ask("GET", "")).body["waiting"] === 2);
    const { body } = await session.ask("GET", "/events");
    expect(body).toEqual({ events: [{ id: 2, kind: "call", call: "c2", message: "wanted" }], next: 2 });
    await session.ask("POST", "/replies", { call: "c2", result: "done" });
    expect((await wanted).body).toEqual({ result: "done" });
    // An expired call must leave no event that makes every later poll return at once.
    expect((await call("over, too", 100)).status).toBe(504);
    // Polls through the caller's node, whose messages stay in order, so the cancellation has arrived by then.
    const events = await there.get(`/v1/sessions/${session.id}/events?after=2&waitMs=20000`);
    expect(events.body).toEqual({ events: [], next: 3 });
  });

  test("an HTTP session replays events after the client's last event id, by stream or by poll", async () => {
    const session = await here.openSession();
    const say = (message: unknown) => here.ask("POST", "/v1/send", { to: { pid: session.pid }, message });
    for (const message of ["a", "b", "c"]) await say(message);
    using broken = session.events();
    await broken.saw(({ id }) => id === "3");
    broken[Symbol.dispose]();
    using back = session.events("1");
    await back.saw(({ id }) => id === "3");
    expect(back.events.map(({ data }) => data["message"])).toEqual(["b", "c"]);
    const polled = await session.ask("GET", "/events?after=2");
    expect(polled.body).toMatchObject({ events: [{ id: 3, message: "c" }], next: 3 });
    const waiting = session.ask("GET", "/events?after=3&waitMs=20000");
    await say("d");
    expect((await waiting).body).toMatchObject({ events: [{ id: 4, message: "d" }], next: 4 });
    expect((await session.ask("GET", "/events?after=4")).body).toEqual({ events: [], next: 4 });
    await session.ask("DELETE", "");
  });

  test("a second event stream of an HTTP session replaces the first", async () => {
    const session = await here.openSession();
    using one = session.events();
    await eventually(async () => (await session.ask("GET", "")).body["expiresInMs"] === null);
    using two = session.events();
    await one.saw(({ event }) => event === "replaced");
    await eventually(() => one.hasEnded);
    // Browsers reconnect whenever a stream ends. This status stops them permanently, on any server.
    for (const { url } of [here, there]) {
      const headers = { accept: "text/event-stream", "last-event-id": one.lastId ?? "" };
      expect((await fetch(`${url}/v1/sessions/${session.id}/events`, { headers })).status).toBe(204);
    }
    await here.ask("POST", "/v1/send", { to: { pid: session.pid }, message: 1 });
    await two.saw(({ event }) => event === "message");
    await session.ask("DELETE", "");
    await two.saw(({ event }) => event === "ended");
  });

  test("concurrent polls of one HTTP session are all answered, and do not cancel each other", async () => {
    const session = await here.openSession();
    const isAnswered = [false, false];
    const polls = isAnswered.map(async (_, index) => {
      const { body } = await session.ask("GET", "/events?after=0&waitMs=60000");
      isAnswered[index] = true;
      return body;
    });
    const last = new HttpSession(there, session.id, session.pid).ask("GET", "/events?after=0&waitMs=500");
    expect((await last).body).toEqual({ events: [], next: 0 });
    expect(isAnswered).toEqual([false, false]);
    await here.ask("POST", "/v1/send", { to: { pid: session.pid }, message: 1 });
    const events = [{ id: 1, kind: "message", message: 1 }];
    expect(await Promise.all(polls)).toEqual([
      { events, next: 1 },
      { events, next: 1 },
    ]);
    await session.ask("DELETE", "");
  });
});

describe("server shutdown", () => {
  test("killing an HTTP server removes its sessions' registrations on all nodes", async () => {
    const third = await start("third");
    const session = await new HttpClient(third.url).openSession();
    await session.ask("PUT", "/names/doomed");
    await session.ask("PUT", "/groups/doomed");
    await knows(there, "doomed", session.pid);
    using watch = there.stream("/v1/watch/names?prefix=doomed");
    await watch.saw(({ event }) => event === "state");
    const asked = new HttpSession(here, session.id, session.pid).ask("GET", "/events?waitMs=60000");
    await eventually(async () => (await session.ask("GET", "")).body["expiresInMs"] === null);
    await third.kill();
    const gone = await watch.saw(({ event }) => event === "unregistered");
    expect(gone.data).toMatchObject({ name: "doomed", pid: session.pid, reason: { kind: "nodeDown" } });
    await knows(here, "doomed", undefined);
    expect(await asked).toMatchObject({ status: 404, body: { code: "NO_SUCH_SESSION" } });
  });

  test("an HTTP server shuts down gracefully on SIGTERM, and notifies its sessions", async () => {
    await using third = await start("third", "--linger-ms", "1500");
    const client = new HttpClient(third.url);
    const session = await client.openSession();
    await session.ask("PUT", "/names/leaving");
    using events = session.events();
    expect((await client.get("/readyz")).status).toBe(200);
    third.signal("SIGTERM");
    await events.saw(({ event }) => event === "draining");
    expect(await client.get("/readyz")).toMatchObject({ status: 503, body: { ready: false } });
    expect((await client.get("/v1/names/leaving")).status).toBe(200);
    expect((await client.get("/livez")).status).toBe(200);
    await events.saw(({ event }) => event === "ended");
    expect(await third.ended()).toBe(0);
    await knows(here, "leaving", undefined);
  });

  test("a second termination signal makes an HTTP server exit immediately", async () => {
    await using third = await start("third", "--linger-ms", "20000");
    const session = await new HttpClient(third.url).openSession();
    using events = session.events();
    await eventually(async () => (await session.ask("GET", "")).body["expiresInMs"] === null);
    third.signal("SIGTERM");
    await events.saw(({ event }) => event === "draining");
    // An immediate repeat is ignored.
    const repeats = setInterval(() => third.signal("SIGTERM"), 100);
    await third.ended().finally(() => clearInterval(repeats));
    expect(await third.ended()).toBe(143);
  });
});
