import { connect } from "node:net";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { startService } from "../../../../src/http.ts";
import { type Bus, natsBus, type Pid, startNode, TimeoutError } from "../../../../src/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { HttpClient, HttpSession } from "../../../support/http/http-client.ts";
import { type Served, ServiceFixture } from "../../../support/http/service-fixture.ts";
import { SocketClient } from "../../../support/http/socket-client.ts";

/* These tests send a session's requests to any server, as a load balancer or the workers of `node:cluster` would. */

const WRITE = "write-token-0123456789";

let fixture: ServiceFixture;
let home: Served;
let other: Served;

beforeAll(async () => {
  fixture = await ServiceFixture.start();
  home = await fixture.serve();
  other = await fixture.serve();
});

afterAll(async () => {
  await fixture?.[Symbol.asyncDispose]();
});

/** Opens a session on one server, and returns a client that reaches it through another. */
async function openedAt(served: Served, asked = other): Promise<{ at: HttpSession; away: HttpSession }> {
  const at = await served.client.openSession();
  return { at, away: new HttpSession(asked.client, at.id, at.pid) };
}

describe("a session owned by another server", () => {
  test("all HTTP session operations work through a server that does not own the session", async () => {
    const { away } = await openedAt(home);
    expect(await away.ask("GET", "")).toMatchObject({
      status: 200,
      body: { session: away.id, pid: away.pid },
    });
    const name = encodeURIComponent("a/b c?%é");
    const put = await away.ask("PUT", `/names/${name}`, { meta: { text: "é" } });
    expect(put).toMatchObject({
      status: 201,
      body: { name: "a/b c?%é", pid: away.pid, meta: { text: "é" } },
    });
    expect(put.headers.get("content-type")).toContain("application/json");
    expect(await away.ask("PUT", "/groups/g")).toMatchObject({ status: 201 });
    expect((await away.ask("GET", "")).body).toMatchObject({ names: ["a/b c?%é"], groups: ["g"] });
    const called = other.client.ask("POST", "/v1/call", { to: { pid: away.pid }, message: "?" });
    const asked = await away.ask("GET", "/events?waitMs=20000");
    expect(asked.body).toMatchObject({ events: [{ kind: "call", message: "?" }], next: 1 });
    await away.ask("POST", "/replies", { call: "c1", result: 42 });
    expect((await called).body).toEqual({ result: 42 });
    const unheld = await away.ask("DELETE", "/names/never");
    expect(unheld).toMatchObject({ status: 404, body: { code: "NOT_HELD" } });
    expect(unheld.headers.get("content-type")).toBe("application/problem+json");
    expect(await away.ask("DELETE", "")).toMatchObject({ status: 200 });
    expect(await away.ask("GET", "")).toMatchObject({ status: 404, body: { code: "NO_SUCH_SESSION" } });
  });

  test("the Location URL of a new HTTP session or monitor works on every server", async () => {
    const { headers } = await home.client.ask("POST", "/v1/sessions");
    const session = String(headers.get("location"));
    expect(await other.client.get(session)).toMatchObject({ status: 200 });
    const made = await other.client.ask("POST", `${session}/monitors`, { target: { node: home.node.id } });
    const monitor = String(made.headers.get("location"));
    expect(monitor).toBe(`${session}/monitors/${made.body["monitor"]}`);
    expect(await home.client.ask("DELETE", monitor)).toMatchObject({ status: 200 });
    expect(await other.client.ask("DELETE", session)).toMatchObject({ status: 200 });
  });

  test("a message from an HTTP session names that session as its sender, whichever server relays it", async () => {
    const { at } = await openedAt(home);
    const { at: listener } = await openedAt(other);
    await listener.ask("PUT", "/groups/ears");
    const from = at.id;
    await other.client.ask("POST", "/v1/send", { to: { pid: listener.pid }, message: 1, from });
    await eventually(() => home.node.groups.count("ears") === 1);
    await other.client.ask("POST", "/v1/groups/ears/publish", { message: 2, from });
    await eventually(async () => (await listener.ask("GET", "")).body["waiting"] === 2);
    expect((await listener.ask("GET", "/events")).body["events"]).toEqual([
      { id: 1, kind: "message", message: 1, from: at.pid },
      { id: 2, kind: "message", message: 2, from: at.pid },
    ]);
  });

  test("an HTTP session's event stream resumes at the right position on any server", async () => {
    const { at, away } = await openedAt(home);
    const say = (message: unknown) => home.node.send(at.pid as Pid, message);
    using stream = away.events();
    const large = "é".repeat(100_000);
    say(large);
    say("b");
    await stream.saw(({ id }) => id === "2");
    expect(stream.events[0]?.data["message"]).toBe(large);
    stream[Symbol.dispose]();
    // Waits until the owning server learns that the client has disconnected.
    await eventually(async () => (await at.ask("GET", "")).body["expiresInMs"] !== null);
    say("c");
    using atHome = at.events("1");
    await atHome.saw(({ id }) => id === "3");
    expect(atHome.events.map(({ data }) => data["message"])).toEqual(["b", "c"]);
    using back = away.events("2");
    await back.saw(({ id }) => id === "3");
    await at.ask("DELETE", "");
    await back.saw(({ event }) => event === "ended");
    await eventually(() => back.hasEnded);
  });

  test("an HTTP session can be continued over a WebSocket to another server", async () => {
    const { at } = await openedAt(home);
    const address = `/v1/sessions/${at.id}/socket`;
    using socket = await SocketClient.connect(other.service.url, address);
    expect(socket.pid).toBe(at.pid);
    const message = "x".repeat(200_000);
    await socket.ask("send", { to: { pid: at.pid }, message });
    await socket.saw((event) => event["message"] === message && event["from"] === at.pid);
    socket.drop();
    using back = await SocketClient.connect(other.service.url, `${address}?after=0`);
    await back.saw(({ id }) => id === 1);
    back.close();
    expect((await back.closed)[0]).toBe(1_000);
    await eventually(async () => (await at.ask("GET", "")).status === 404);
    await expect(SocketClient.connect(other.service.url, address)).rejects.toThrow("404");
  });

  test("a proxied WebSocket closes when the server that owns its session shuts down", async () => {
    const third = await fixture.serve();
    const { at } = await openedAt(third);
    // This client answers neither pings nor close frames.
    const client = connect(other.service.port, "127.0.0.1");
    let said = "";
    client.on("data", (bytes) => {
      said += bytes;
    });
    client.write(
      `GET /v1/sessions/${at.id}/socket HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n`,
    );
    await eventually(() => said.includes("welcome"), { what: () => said });
    await third.service.close({ deadlineMs: 100 });
    await eventually(() => client.closed);
  });

  test("a request for an HTTP session whose server is gone gets an error that says so", async () => {
    const third = await fixture.serve();
    const { away } = await openedAt(third);
    await third.service.close();
    const gone = await away.ask("PUT", "/names/late");
    expect(gone).toMatchObject({ status: 404, body: { code: "NO_SUCH_SESSION" } });
    expect(gone.body["detail"]).toContain(third.node.id);
    await third.node.stop();
    expect(await away.ask("GET", "")).toMatchObject({ status: 404, body: { code: "NO_SUCH_SESSION" } });
  });
});

/** Holds back each broadcast of a scope, and all frames behind it, until a frame is addressed to this node alone. */
function withLateBroadcasts(bus: Bus): Bus {
  const held: [subject: string, data: Uint8Array][] = [];
  return {
    kind: bus.kind,
    connect: (options) =>
      bus.connect({
        ...options,
        onMessage(subject, data) {
          const audience = subject.split(".")[2];
          const isHeld = audience === "scope" || (held.length > 0 && audience !== "node");
          held.push([subject, Uint8Array.from(data)]);
          if (!isHeld) for (const frame of held.splice(0)) options.onMessage(...frame);
        },
      }),
  };
}

describe("an HTTP server that has just started", () => {
  test("a new server's first session works through a server that lags", async () => {
    await using own = await ServiceFixture.start();
    const lagging = await own.serve({}, { bus: withLateBroadcasts(natsBus({ servers: own.nats.url })) });
    const { at, away } = await openedAt(await own.serve(), lagging);
    using socket = await SocketClient.connect(lagging.service.url, `/v1/sessions/${at.id}/socket`);
    expect(socket.pid).toBe(at.pid);
    expect(await away.ask("GET", "")).toMatchObject({ status: 200 });
  });

  test("an HTTP server starts with a warning if another does not confirm it", async () => {
    await using node = await startNode({ cluster: "stage", bus: natsBus({ servers: fixture.nats.url }) });
    vi.spyOn(node, "settled").mockRejectedValue(new TimeoutError("settled", 10_000));
    const logger = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() };
    const service = await startService(node, { port: 0, tokens: false, logger });
    const { status } = await new HttpClient(service.url).ask("POST", "/v1/sessions");
    await service.close();
    expect(status).toBe(201);
    expect(logger.warn.mock.calls).toEqual([[expect.anything(), expect.stringContaining("404")]]);
  });
});

describe("an HTTP server that forwards requests to the server that owns the session", () => {
  test("an HTTP server validates a request's token and body before forwarding it", async () => {
    const strict = await fixture.serve({
      tokens: [{ scope: "write", token: WRITE }],
      limits: { bodyBytes: 1_000 },
    });
    const { at } = await openedAt(home);
    const stranger = new HttpSession(strict.client, at.id, at.pid);
    expect(await stranger.ask("GET", "")).toMatchObject({ status: 401 });
    await expect(SocketClient.connect(strict.service.url, `/v1/sessions/${at.id}/socket`)).rejects.toThrow(
      "401",
    );
    const known = new HttpClient(strict.service.url, { authorization: `Bearer ${WRITE}` });
    const mine = new HttpSession(known, at.id, at.pid);
    expect(await mine.ask("GET", "")).toMatchObject({ status: 200 });
    expect(await mine.ask("PUT", "/names/big", { meta: "x".repeat(2_000) })).toMatchObject({ status: 413 });
    // Conversely, the owning server accepts what the forwarding server has accepted.
    const theirs = await known.openSession();
    const away = new HttpSession(home.client, theirs.id, theirs.pid);
    expect(await away.ask("PUT", "/names/big", { meta: "x".repeat(2_000) })).toMatchObject({ status: 201 });
  });

  test("per-client rate limits also count requests forwarded to another server", async () => {
    const limited = await fixture.serve({ limits: { requestsPerSecond: 1, requestBurst: 3 } });
    const { away: back } = await openedAt(limited, home);
    const { away } = await openedAt(home, limited);
    const answers = await Promise.all(Array.from({ length: 4 }, () => away.ask("GET", "")));
    expect(answers.map(({ status }) => status).sort()).toEqual([200, 200, 429, 429]);
    // Requests that another server has already admitted are not counted again.
    const handed = await Promise.all(Array.from({ length: 5 }, () => back.ask("GET", "")));
    expect(handed.every(({ status }) => status === 200)).toBe(true);
  });

  test("an HTTP server limits how many requests are forwarded between servers at once", async () => {
    const full = await fixture.serve({ limits: { connections: 2 } });
    const { away } = await openedAt(full);
    const { at } = await openedAt(home);
    // Pipelines the requests on one connection.
    const client = connect(full.service.port, "127.0.0.1");
    let said = "";
    client.on("data", (bytes) => {
      said += bytes;
    });
    const poll = `GET /v1/sessions/${at.id}/events?waitMs=60000 HTTP/1.1\r\nHost: localhost\r\n`;
    client.write(`${poll}\r\n${poll}\r\n${poll}Connection: close\r\n\r\n`);
    await eventually(async () => (await at.ask("GET", "")).body["expiresInMs"] === null);
    const polls = [away, away, away].map((session) => session.ask("GET", "/events?waitMs=60000"));
    expect(await Promise.race(polls)).toMatchObject({
      status: 429,
      body: { code: "LIMIT_EXCEEDED", limit: "connections", allowed: 2 },
    });
    full.node.send(away.pid as Pid, "go on");
    expect((await Promise.all(polls)).map(({ status }) => status).sort()).toEqual([200, 200, 429]);
    home.node.send(at.pid as Pid, "go on");
    await eventually(() => client.closed);
    expect(said.match(/HTTP\/1.1 \d+|"limit":"\w+"/g)).toEqual([
      "HTTP/1.1 200",
      "HTTP/1.1 200",
      "HTTP/1.1 429",
      '"limit":"connections"',
    ]);
  });

  test("an HTTP server answers its pending forwarded requests with 503 when it shuts down", async () => {
    const leaving = await fixture.serve();
    const { at, away } = await openedAt(home, leaving);
    const polled = away.ask("GET", "/events?waitMs=60000");
    await eventually(async () => (await at.ask("GET", "")).body["expiresInMs"] === null);
    await leaving.service.close({ deadlineMs: 20_000 });
    expect(await polled).toMatchObject({ status: 503, body: { code: "DRAINING" } });
    await eventually(async () => (await at.ask("GET", "")).body["expiresInMs"] !== null);
  });
});
