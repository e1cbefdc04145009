import { connect } from "node:net";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startService } from "../../../../src/http.ts";
import { natsBus, startNode } from "../../../../src/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { HttpClient } from "../../../support/http/http-client.ts";
import { type Served, ServiceFixture } from "../../../support/http/service-fixture.ts";
import { SocketClient } from "../../../support/http/socket-client.ts";

/** Long enough that a session does not expire between two requests on a busy machine. */
const TTL_MS = 5_000;

let fixture: ServiceFixture;
let served: Served;

beforeAll(async () => {
  fixture = await ServiceFixture.start();
  served = await fixture.serve();
});

afterAll(async () => {
  await fixture?.[Symbol.asyncDispose]();
});

/** Sends the text, and returns everything that the server sends until it closes the connection. */
async function sendRaw(port: number, text: string): Promise<string> {
  const socket = connect(port, "127.0.0.1");
  let response = "";
  socket.on("data", (data) => {
    response += data.toString();
  });
  socket.on("error", () => {});
  socket.write(text);
  await new Promise((resolve) => socket.on("close", resolve));
  return response;
}

async function gauge({ service }: Served, name: string): Promise<number> {
  const text = await (await fetch(`${service.url}/metrics`)).text();
  return Number(new RegExp(`^rollcall_${name} (.*)$`, "m").exec(text)?.[1]);
}

describe("requests from unusual HTTP clients", () => {
  test("the HTTP service reads a chunked body, however small the chunks are", async () => {
    const { client, service } = served;
    const session = await client.openSession();
    const body = '{"meta":"é"}';
    const chunks = [...Buffer.from(body)].map((byte) =>
      Buffer.concat([Buffer.from("1\r\n"), Buffer.of(byte), Buffer.from("\r\n")]),
    );
    const head = `PUT /v1/sessions/${session.id}/names/chunked HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-type: application/json\r\ntransfer-encoding: chunked\r\n\r\n`;
    const text = Buffer.concat([Buffer.from(head), ...chunks, Buffer.from("0\r\n\r\n")]).toString("latin1");
    const socket = connect(service.port, "127.0.0.1");
    socket.end(Buffer.from(text, "latin1"));
    socket.resume();
    await eventually(() => served.node.names.whereis("chunked")?.meta === "é");
    await session.ask("DELETE", "");
  });

  test("the HTTP service accepts an empty JSON body, and rejects unknown fields", async () => {
    const { client } = served;
    const session = await client.openSession();
    const headers = { "content-type": "application/json" };
    const put = await fetch(`${client.url}/v1/sessions/${session.id}/names/empty`, {
      method: "PUT",
      headers,
    });
    expect(put.status).toBe(201);
    const unknown = await client.ask("POST", "/v1/sessions", { ttlsMs: 5_000 });
    expect(unknown).toMatchObject({ status: 400, body: { code: "BAD_REQUEST" } });
    expect(unknown.body["detail"]).toContain("ttlsMs");
    await session.ask("DELETE", "");
  });

  test("the HTTP service ignores an unknown Upgrade header, and answers the request", async () => {
    const offer =
      "connection: Upgrade, HTTP2-Settings\r\nupgrade: h2c\r\nhttp2-settings: AAMAAABkAARAAAAAAAIAAAAA";
    const response = await sendRaw(
      served.service.port,
      `GET /livez HTTP/1.1\r\nhost: localhost\r\n${offer}\r\n\r\n`,
    );
    expect(response).toMatch(/^HTTP\/1.1 200 [\s\S]*\{"ok":true\}/);
    const body = `POST /v1/sessions HTTP/1.1\r\nhost: localhost\r\n${offer}\r\ncontent-type: application/json\r\ncontent-length: 2\r\n\r\n{}`;
    expect(await sendRaw(served.service.port, body)).toMatch(/^HTTP\/1.1 400 [\s\S]*without an Upgrade/);
  });

  test("a client that keeps its socket half open does not delay the HTTP server's shutdown", async () => {
    const { service } = await fixture.serve();
    const socket = connect({ port: service.port, host: "127.0.0.1", allowHalfOpen: true });
    let response = "";
    socket.on("data", (data) => {
      response += data.toString();
    });
    socket.on("error", () => {});
    socket.write("GET /livez HTTP/1.1\r\nhost: localhost\r\nconnection: Upgrade\r\nupgrade: h2c\r\n\r\n");
    await eventually(() => response.includes('{"ok":true}'));
    await service.close({ deadlineMs: 100 });
    socket.destroy();
  });

  test.each(["GET /livez HTTP/1.0\r\n\r\n", "GET /livez HTTP/1.1\r\nhost:\r\nconnection: close\r\n\r\n"])(
    "the liveness endpoint answers a request with a missing or empty Host header: %j",
    async (request) => {
      expect(await sendRaw(served.service.port, request)).toMatch(/^HTTP\/1\.\d 200 /);
    },
  );

  test("API requests need a Host header, except in HTTP/1.0", async () => {
    const nameless = "GET /v1/nodes HTTP/1.1\r\nhost:\r\nconnection: close\r\n\r\n";
    expect(await sendRaw(served.service.port, nameless)).toMatch(/^HTTP\/1\.\d 403 /);
    expect(await sendRaw(served.service.port, "GET /v1/nodes HTTP/1.0\r\n\r\n")).toMatch(/^HTTP\/1\.\d 200 /);
  });

  test("a failed WebSocket handshake leaks no session", async () => {
    const before = await gauge(served, "http_sessions");
    const words =
      "host: localhost\r\nconnection: Upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\nsec-websocket-key: short";
    expect(
      await sendRaw(served.service.port, `GET /v1/socket?graceMs=60000 HTTP/1.1\r\n${words}\r\n\r\n`),
    ).toMatch(/^HTTP\/1.1 400 /);
    expect(await gauge(served, "http_sessions")).toBe(before);
  });

  test("the HTTP server closes event streams whose client has stopped reading", async () => {
    const { client, node, service } = await fixture.serve({
      limits: { stallMs: 300, inboxBytes: 100_000_000 },
    });
    const session = await client.openSession();
    // Sends more data than all buffers along the path can hold.
    for (let count = 0; count < 60; count += 1) node.send(session.pid as never, "x".repeat(500_000));
    await eventually(async () => (await session.ask("GET", "")).body["waiting"] === 60);
    const path = `/v1/sessions/${session.id}/events`;
    const sockets = Array.from({ length: 10 }, () => {
      const socket = connect(service.port, "127.0.0.1");
      socket.pause();
      socket.write(
        `GET ${path} HTTP/1.1\r\nhost: localhost\r\naccept: text/event-stream\r\nlast-event-id: 0\r\n\r\n`,
      );
      return new Promise((resolve) => {
        socket.on("error", resolve).on("close", resolve);
        // The client reads nothing, so only a write can reveal that the server has disconnected.
        const look = setInterval(() => socket.write("\r\n"), 50);
        socket.on("close", () => clearInterval(look));
      });
    });
    await Promise.all(sockets);
  });
});

describe("ending an HTTP session", () => {
  test("a disconnected HTTP session ends after the reconnect timeout, even if its TTL is longer", async () => {
    const { client, node, service } = served;
    const session = await client.openSession({ ttlMs: 3_600_000 });
    await session.ask("PUT", "/names/grace");
    using socket = await SocketClient.connect(service.url, `/v1/sessions/${session.id}/socket?graceMs=100`);
    socket.drop();
    await eventually(() => node.names.whereis("grace") === undefined);
  });

  test("an HTTP session that has moved to a new WebSocket survives the close of the old one", async () => {
    const { service } = served;
    using one = await SocketClient.connect(service.url);
    using two = await SocketClient.connect(service.url, `/v1/sessions/${one.session}/socket`);
    one.close();
    await one.closed;
    expect(await two.ask("session")).toMatchObject({ ok: { session: one.session } });
    two.close();
  });

  test("sending messages keeps an HTTP session alive", async () => {
    const { client } = served;
    const session = await client.openSession({ ttlMs: TTL_MS });
    const endsAtMs = performance.now() + 1.5 * TTL_MS;
    await eventually(async () => {
      const sent = await client.ask("POST", "/v1/send", {
        to: { pid: session.pid },
        message: 1,
        from: session.id,
      });
      expect(sent.status).toBe(202);
      return performance.now() > endsAtMs;
    });
    await session.ask("DELETE", "");
  });

  test("an HTTP client's session ends when unread process-exit notifications overflow its inbox", async () => {
    const { client } = await fixture.serve({ limits: { holdings: 10, inboxEvents: 10 } });
    const gone = await client.openSession();
    await gone.ask("DELETE", "");
    const session = await client.openSession();
    await eventually(async () => {
      const { status } = await session.ask("POST", "/monitors", { target: { pid: gone.pid } });
      return status === 404;
    });
  });

  test("an eviction with a pid frees a name only from that process", async () => {
    const admin = "admin-token-0123456789";
    const { client, node } = await fixture.serve({ tokens: [{ scope: "admin", token: admin }] });
    const owner = new HttpClient(client.url, { authorization: `Bearer ${admin}` });
    const evict = (pid: string) => owner.ask("DELETE", `/v1/names/chief?${new URLSearchParams({ pid })}`);
    const { pid } = await node.names.register("chief", node.spawn());
    expect(await evict(node.spawn().pid)).toMatchObject({
      status: 409,
      body: { code: "NAME_TAKEN", holder: pid },
    });
    for (const invalid of ["", "web"]) expect((await evict(invalid)).status).toBe(400);
    expect(node.names.whereis("chief")?.pid).toBe(pid);
    expect([(await evict(pid)).status, (await evict(pid)).status]).toEqual([200, 404]);
  });

  test("an HTTP session is notified when another client unregisters one of its names", async () => {
    const admin = "admin-token-0123456789";
    const { client } = await fixture.serve({ tokens: [{ scope: "admin", token: admin }] });
    const owner = new HttpClient(client.url, { authorization: `Bearer ${admin}` });
    const session = await owner.openSession();
    for (const name of ["mine", "theirs"]) await session.ask("PUT", `/names/${name}`);
    using events = session.events();
    await session.ask("DELETE", "/names/mine");
    await session.ask("DELETE", "/names/unknown");
    expect((await owner.ask("DELETE", "/v1/names/theirs")).status).toBe(200);
    expect((await events.saw(({ event }) => event === "nameFreed")).data).toMatchObject({ name: "theirs" });
    await session.ask("DELETE", "");
    await events.saw(({ event }) => event === "ended");
    expect(events.events.map(({ event }) => event)).toEqual(["nameFreed", "ended"]);
  });

  test("a client that opens a session on a draining HTTP server is told of the drain", async () => {
    const { client, service } = await fixture.serve();
    service.leave({ deadlineMs: 1_234 });
    const session = await client.openSession();
    using events = session.events();
    expect((await events.saw(({ event }) => event === "draining")).data).toMatchObject({ deadlineMs: 1_234 });
  });
});

test("an HTTP service that fails to start leaks nothing", async () => {
  const bus = natsBus({ servers: fixture.nats.url });
  await using node = await startNode({ bus, cluster: "full", limits: { namesPerNode: 0 } });
  await expect(startService(node, { port: 0 })).rejects.toThrow("namesPerNode");
  expect(node.stats().processes).toBe(0);
});

describe("two services on one node", () => {
  test("two HTTP services on one node report readiness independently", async () => {
    const { client, node, service } = await fixture.serve();
    const other = await startService(node, { port: 0 });
    expect((await client.get("/readyz")).status).toBe(200);
    await other.close();
    expect(other.url).toMatch(/^http:\/\/127\.0\.0\.1:\d+$/);
    await expect(startService(node, { port: service.port })).rejects.toThrow("EADDRINUSE");
    // Readiness is cached for a while, so it is checked several times.
    for (let looks = 0; looks < 3; looks += 1) {
      await eventually(async () => (await client.get("/readyz")).status === 200);
      await new Promise((resolve) => setTimeout(resolve, 300));
    }
    expect((await client.get("/readyz")).status).toBe(200);
  });

  test("an HTTP session's registered names and group memberships share one quota across namespaces", async () => {
    const { client } = await fixture.serve({ scopes: ["extra"], limits: { holdings: 2 } });
    const session = await client.openSession();
    const put = (path: string) => session.ask("PUT", path);
    expect([(await put("/groups/a?scope=extra")).status, (await put("/names/b?scope=extra")).status]).toEqual(
      [201, 201],
    );
    expect(await put("/groups/c")).toMatchObject({ status: 429, body: { limit: "holdings" } });
  });
});
