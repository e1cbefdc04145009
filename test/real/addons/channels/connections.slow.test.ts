import { once } from "node:events";
import { connect as connectTcp, type Socket } from "node:net";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { type ConnectRequest, createChannels, type User } from "../../../../src/channels.ts";
import { createPubSub } from "../../../../src/index.ts";
import { ChannelsFixture, connectionsOf } from "../../../support/channels/channels-fixture.ts";
import { RawSocket } from "../../../support/channels/raw-socket.ts";
import { addRooms, addSlow, connectByName } from "../../../support/channels/rooms.ts";
import { eventually } from "../../../support/eventually.ts";

let fixture: ChannelsFixture;

beforeEach(async () => {
  fixture = await ChannelsFixture.open();
});

afterEach(async () => {
  await fixture[Symbol.asyncDispose]();
});

async function joined(url: string, topic = "room:1"): Promise<RawSocket> {
  const client = await RawSocket.open(url);
  client.send("1", "1", topic, "phx_join", {});
  await client.take();
  return client;
}

describe("channel WebSocket connections", () => {
  test("a channel WebSocket with a wrong or missing protocol version is refused with 403", async () => {
    const { app, url } = await fixture.start();
    for (const query of ["", "?vsn=1.0.0", "?vsn=3.0.0", "?vsn=2", "?vsn=2.0.0&vsn=1.0.0"])
      await expect(RawSocket.openUrl(`${url}/websocket${query}`)).rejects.toThrow("HTTP 403");
    await (await RawSocket.openUrl(`${url}/websocket?vsn=2.1.0`))[Symbol.asyncDispose]();
    expect(app.stats().refused).toMatchObject({ origin: 0, version: 5, connect: 0, full: 0 });
  });

  test("a channel WebSocket is refused with 403 from another origin, and accepted from its own", async () => {
    const { port, url } = await fixture.start();
    const from = (origin: string) => RawSocket.open(url, { headers: { origin } });
    await expect(from("https://evil.example")).rejects.toThrow("HTTP 403");
    await expect(from("null")).rejects.toThrow("HTTP 403");
    await (await from(`http://127.0.0.1:${port}`))[Symbol.asyncDispose]();
  });

  test("the server closes a refused WebSocket even if the client keeps it open", async () => {
    const { port, server } = await fixture.start({ limits: { closeMs: 60_000 } });
    const tcp = connectTcp({ port, host: "127.0.0.1", allowHalfOpen: true });
    tcp.write(
      "GET /socket/websocket HTTP/1.1\r\nhost: a\r\nupgrade: websocket\r\nconnection: upgrade\r\n\r\n",
    );
    const [head] = (await once(tcp, "data")) as [Buffer];
    expect(head.toString()).toMatch(/^HTTP\/1\.1 403 /);
    await eventually(async () => (await connectionsOf(server)) === 0);
    tcp.destroy();
  });

  test("a WebSocket gets 403 if authentication refuses it, and 503 if authentication throws", async () => {
    const { problems, app, url } = await fixture.start({
      limits: { connectMs: 20 },
      connect({ params }) {
        if (params["as"] === "throwing") throw new Error("no database");
        if (params["as"] === "hanging") return new Promise<never>(() => {});
        return params["as"] === "ann" ? { id: "ann" } : undefined;
      },
    });
    for (const [as, status] of Object.entries({ eve: 403, throwing: 503, hanging: 503 }))
      await expect(RawSocket.openUrl(`${url}/websocket?vsn=2.0.0&as=${as}`)).rejects.toThrow(
        `HTTP ${status}`,
      );
    await (await RawSocket.openUrl(`${url}/websocket?vsn=2.0.0&as=ann`))[Symbol.asyncDispose]();
    expect(app.stats().refused.connect).toBe(3);
    expect(problems).toEqual([
      "connect failed. The client will try again.: no database",
      "connect failed. The client will try again.: connect timed out (limits.connectMs is 20).",
    ]);
  });

  test("a WebSocket client's token is passed to the authentication callback", async () => {
    let seen: ConnectRequest | undefined;
    const { app, url } = await fixture.start({
      connect(request) {
        seen = request;
        return { id: "ann" };
      },
    });
    const visits: unknown[] = [];
    app.channel("greeting:*", {
      accepts: {},
      emits: {},
      on: {},
      join: ({ key, params, user }) => visits.push({ key, params, user }) > 0,
    });
    const token = `base64url.bearer.phx.${btoa("s3cret~~").replaceAll("=", "")}`;
    await using client = await RawSocket.open(url, { protocols: ["phoenix", token] });
    expect(client.socket.protocol).toBe("phoenix");
    expect(seen).toMatchObject({ params: {}, token: "s3cret~~", headers: { upgrade: "websocket" } });
    client.send("1", "1", "greeting:a:b", "phx_join", { n: 1 });
    await client.take();
    expect(visits).toEqual([{ key: "a:b", params: { n: 1 }, user: { id: "ann" } }]);
  });

  test("the channel server answers 503 when open and authenticating sockets reach the limit", async () => {
    const deciding: ((user: User) => void)[] = [];
    const { app, url } = await fixture.start({
      limits: { sockets: 2 },
      connect: () => new Promise<User>((resolve) => deciding.push(resolve)),
    });
    const first = RawSocket.open(url);
    const second = RawSocket.open(url);
    await eventually(() => deciding.length === 2);
    await expect(RawSocket.open(url)).rejects.toThrow("HTTP 503");
    for (const decide of deciding) decide({ id: "ann" });
    await (await first)[Symbol.asyncDispose]();
    await eventually(() => app.stats().webSockets === 1);
    const third = RawSocket.open(url);
    await eventually(() => deciding.length === 3);
    deciding[2]?.({ id: "ann" });
    for (const each of [second, third]) await (await each)[Symbol.asyncDispose]();
  });

  test("a channel client that disconnects during authentication leaks nothing", async () => {
    const deciding: ((user: User) => void)[] = [];
    const { port, app, url } = await fixture.start({
      limits: { sockets: 1 },
      connect: () => new Promise<User>((resolve) => deciding.push(resolve)),
    });
    const tcp = connectTcp(port, "127.0.0.1");
    tcp.write(
      "GET /socket/websocket?vsn=2.0.0 HTTP/1.1\r\nhost: a\r\nupgrade: websocket\r\nconnection: upgrade\r\n" +
        "sec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\nsec-websocket-version: 13\r\n\r\n",
    );
    await eventually(() => deciding.length === 1);
    await new Promise((resolve) => tcp.once("close", resolve).resetAndDestroy());
    deciding[0]?.({ id: "ann" });
    const next = RawSocket.open(url);
    await eventually(() => deciding.length === 2);
    deciding[1]?.({ id: "ann" });
    await using client = await next;
    expect(client.socket.readyState).toBe(client.socket.OPEN);
    expect(app.stats().webSockets).toBe(1);
  });

  test.each([
    ["lacks the WebSocket headers", "sec-websocket-version: 13\r\n\r\n"],
    [
      "has another WebSocket version",
      "sec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\nsec-websocket-version: 1\r\n\r\n",
    ],
  ])(
    "an invalid WebSocket handshake does not count toward the socket limit: it %s",
    async (_what, headers) => {
      const { port, url } = await fixture.start({ limits: { sockets: 1 } });
      const tcp = connectTcp(port, "127.0.0.1");
      tcp.write(
        `GET /socket/websocket?vsn=2.0.0 HTTP/1.1\r\nhost: a\r\nupgrade: websocket\r\nconnection: upgrade\r\n${headers}`,
      );
      const [head] = (await once(tcp, "data")) as [Buffer];
      expect(head.toString()).toMatch(/^HTTP\/1\.1 4\d\d /);
      tcp.destroy();
      await eventually(async () => {
        const client = await RawSocket.open(url).catch(() => undefined);
        await client?.[Symbol.asyncDispose]();
        return client !== undefined;
      });
    },
  );

  test("a WebSocket gets 503 if the node starts draining during its authentication", async () => {
    const deciding: ((user: User) => void)[] = [];
    const { app, url } = await fixture.start({
      connect: () => new Promise<User>((resolve) => deciding.push(resolve)),
    });
    const opening = RawSocket.open(url);
    await eventually(() => deciding.length === 1);
    await app.drain();
    deciding[0]?.({ id: "ann" });
    await expect(opening).rejects.toThrow("HTTP 503");
  });

  test("an idle channel WebSocket is closed unless it sends heartbeats", async () => {
    const { app, url } = await fixture.start({ limits: { idleMs: 1_000 } });
    await using lively = await joined(url);
    await using quiet = await joined(url);
    const beating = setInterval(() => lively.send(null, "b", "phoenix", "heartbeat", {}), 100);
    expect(await quiet.whenClosed()).toEqual({ code: 1001, reason: "idle" });
    clearInterval(beating);
    expect(lively.closed).toBeUndefined();
    expect((await lively.take())[0]).toEqual([
      null,
      "b",
      "phoenix",
      "phx_reply",
      { status: "ok", response: {} },
    ]);
    expect(app.stats().closed.idle).toBe(1);
  });

  test.each([
    ["not JSON", "{"],
    ["not an array", "{}"],
    ["an array of four items", '["1","1","room:1","phx_join"]'],
    ["a non-string topic", '["1","1",7,"phx_join",{}]'],
    ["an object as the message reference", '[{},"1","room:1","phx_join",{}]'],
    [
      "a message reference that is too long",
      JSON.stringify(["1", "x".repeat(256), "room:1", "phx_join", {}]),
    ],
    ["a payload that nests too deep", `["1","1","room:1","phx_join",${"[".repeat(101)}${"]".repeat(101)}]`],
    [
      "a payload that nests very deep",
      `["1","1","room:1","phx_join",${"[".repeat(50_000)}${"]".repeat(50_000)}]`,
    ],
    ["a binary frame without a type", Uint8Array.of()],
    ["a binary frame of the wrong type", Uint8Array.of(1, 0, 0, 0, 0)],
    ["a binary frame truncated in its length fields", Uint8Array.of(0, 1, 1)],
    ["a binary frame truncated in its header", Uint8Array.of(0, 1, 1, 9, 9, 65)],
    ["a header that is not UTF-8", Uint8Array.of(0, 0, 0, 1, 0, 255)],
  ])("a channel WebSocket is closed on an invalid frame: %s", async (_what, frame) => {
    const { problems, app, url } = await fixture.start();
    await using client = await joined(url);
    client.socket.send(frame);
    expect(await client.whenClosed()).toEqual({ code: 1007, reason: "malformed" });
    expect(app.stats()).toMatchObject({ channels: 0, closed: { malformed: 1 } });
    expect(problems).toEqual([]);
    await (await joined(url))[Symbol.asyncDispose]();
  });

  test("a channel WebSocket is closed with 1009 on an oversized frame", async () => {
    const { app, url } = await fixture.start({ limits: { frameBytes: 1_000 } });
    await using client = await joined(url);
    client.send("1", "2", "room:1", "echo", { text: "x".repeat(1_000) });
    expect((await client.whenClosed()).code).toBe(1009);
    expect(app.stats()).toMatchObject({ channels: 0, closed: { tooLarge: 1 } });
  });

  test("a WebSocket client that sends an oversized 20 MB frame gets close code 1009, and no socket error", async () => {
    const { url } = await fixture.start();
    await using client = await joined(url);
    const errors: unknown[] = [];
    (Reflect.get(client.socket, "_socket") as Socket).on("error", (error) => errors.push(error));
    client.socket.send("x".repeat(20_000_000));
    expect([(await client.whenClosed()).code, errors]).toEqual([1009, []]);
  });

  test("a channel WebSocket whose client does not read is closed before its buffer grows large", async () => {
    const { problems, app, url } = await fixture.start({
      limits: { outboundBytes: 100_000, closeMs: 100 },
    });
    await using client = await joined(url);
    client.socket.pause();
    const text = "x".repeat(50_000);
    await eventually(() => {
      void app.to("room:1").broadcast("flood", { text });
      return app.stats().closed.slow === 1;
    });
    await eventually(() => app.stats().webSockets === 0);
    expect(app.stats()).toMatchObject({ channels: 0, topics: 0 });
    expect(problems).toEqual(["A client was too slow and was disconnected (see limits.outboundBytes)."]);
  });

  test("the channel server answers WebSocket heartbeats even while its handlers are overloaded", async () => {
    const doing: (() => void)[] = [];
    const { app, url } = await fixture.start({ limits: { inboundMessages: 4 } });
    addSlow(app, doing);
    await using client = await joined(url, "slow");
    // Large frames, so that a single read cannot take in all of them.
    const long = { text: "x".repeat(60_000) };
    for (let at = 1; at <= 40; at += 1) client.send("1", `${at + 1}`, "slow", "do", long);
    client.send(null, "beat", "phoenix", "heartbeat", {});
    expect(await client.take(1)).toMatchObject([{ 1: "beat" }]);
    for (let at = 1; at <= 40; at += 1) {
      await eventually(() => doing.length > 0);
      doing.shift()?.();
    }
    const frames = await client.take(40);
    const answered = frames.map((frame) => (frame as readonly unknown[])[1]);
    expect(answered).toEqual(Array.from({ length: 40 }, (_, at) => `${at + 2}`));
  });

  test("a stopping node closes WebSockets with 1012, so that clients rejoin their channels elsewhere", async () => {
    const { node, url } = await fixture.start();
    await using client = await joined(url);
    await node.stop();
    expect(await client.whenClosed()).toEqual({ code: 1012, reason: "restart" });
    expect(client.frames).toEqual([]);
    await expect(RawSocket.open(url)).rejects.toThrow();
  });
});

describe("closing channel sockets", () => {
  test("forcibly disconnecting a user closes that user's channel sockets on all nodes, and no others", async () => {
    const first = await fixture.start();
    const second = await fixture.start();
    const open = (url: string, user: string) => RawSocket.openUrl(`${url}/websocket?vsn=2.0.0&user=${user}`);
    await using here = await open(first.url, "ann");
    await using there = await open(second.url, "ann");
    await using bob = await open(second.url, "bob");
    await first.node.settled();
    await second.node.settled();
    first.app.disconnect("ann");
    expect(await here.whenClosed()).toEqual({ code: 1001, reason: "disconnected" });
    expect(await there.whenClosed()).toEqual({ code: 1001, reason: "disconnected" });
    expect(await bob.quiet()).toEqual([]);
    expect(second.app.stats().closed.disconnected).toBe(1);
  });

  test("a draining server closes channel sockets in batches", async () => {
    const { app, http, url } = await fixture.start();
    const clients = [await joined(url), await joined(url), await joined(url)];
    const draining = app.drain();
    expect(app.stats().closed.restart).toBe(1);
    await draining;
    for (const client of clients)
      expect(await client.whenClosed()).toEqual({ code: 1012, reason: "restart" });
    await expect(RawSocket.open(url)).rejects.toThrow("HTTP 503");
    const answer = await fetch(`${http}/longpoll?vsn=2.0.0`);
    expect(await answer.json()).toEqual({ status: 500 });
  });

  test("the channel server ignores a malformed request from another node to disconnect a user", async () => {
    const { problems, node, app, url } = await fixture.start();
    const control = createPubSub(node, { name: "channels" });
    await using client = await joined(url);
    for (const message of [null, undefined, 7, {}, { id: "ann" }]) control.broadcast("phoenix", message);
    expect(await client.quiet()).toEqual([]);
    expect(problems).toEqual([]);
    app.disconnect("ann");
    expect((await client.whenClosed()).code).toBe(1001);
  });

  test("the channel server survives HTTP requests with malformed URLs", async () => {
    const { port, url } = await fixture.start();
    for (const target of [
      "/\\a:99999/",
      "//a:99999/",
      "/socket/longpoll?vsn=%&token=%ff&[=&a[[b]]=1",
      "/%",
    ]) {
      for (const upgrade of ["", "upgrade: websocket\r\nconnection: upgrade\r\n"]) {
        const tcp = connectTcp(port, "127.0.0.1");
        tcp.end(`GET ${target} HTTP/1.1\r\nhost: a\r\n${upgrade}\r\n`);
        await once(
          tcp.resume().on("error", () => {}),
          "close",
        );
      }
    }
    await (await joined(url))[Symbol.asyncDispose]();
  });

  test("the WebSocket channel server leaves other URL paths to the HTTP server's other handlers", async () => {
    const { port, server, app, url } = await fixture.start();
    expect(await (await fetch(`http://127.0.0.1:${port}/page`)).text()).toBe("not here");
    await expect(RawSocket.openUrl(`ws://127.0.0.1:${port}/other?vsn=2.0.0`)).rejects.toThrow("HTTP 404");
    await (await joined(url))[Symbol.asyncDispose]();
    await app.close();
    await app.close();
    expect(server.listeners("upgrade")).toHaveLength(0);
    const answer = await fetch(`http://127.0.0.1:${port}/socket/longpoll?vsn=2.0.0`);
    expect(await answer.text()).toBe("not here");
  });

  test("a WebSocket upgrade to an unknown path gets 404 unless another listener handles it", async () => {
    const { node, port, server, app, url } = await fixture.start();
    const other = addRooms(createChannels(node, { path: "/other", connect: connectByName }));
    other.attach(server);
    const elsewhere = () => RawSocket.openUrl(`ws://127.0.0.1:${port}/nobody?vsn=2.0.0`);
    await (await joined(url))[Symbol.asyncDispose]();
    await (await joined(`ws://127.0.0.1:${port}/other`))[Symbol.asyncDispose]();
    await expect(elsewhere()).rejects.toThrow("HTTP 404");
    await app.close();
    await (await joined(`ws://127.0.0.1:${port}/other`))[Symbol.asyncDispose]();
    await expect(RawSocket.open(url)).rejects.toThrow("HTTP 404");
    server.on("upgrade", (request, tcp) => {
      if (request.url?.startsWith("/nobody") === true) tcp.end("HTTP/1.1 418 Teapot\r\n\r\n");
    });
    await expect(elsewhere()).rejects.toThrow("HTTP 418");
    await other.close();
    expect(server.listeners("upgrade")).toHaveLength(1);
  });
});
