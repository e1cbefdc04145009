import { once } from "node:events";
import type { Socket } from "socket.io";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { eventually, pause, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import {
  adapterIn,
  type Client,
  dropAndWait,
  RecoveryFixture,
  socketOf,
  welcome,
} from "./recovery-fixture.ts";

let nats: NatsServer;
beforeAll(async () => {
  nats = await NatsServer.start();
});
afterAll(() => nats[Symbol.asyncDispose]());

const WITH_MIDDLEWARES = { server: { connectionStateRecovery: { skipMiddlewares: false } } };

describe.concurrent("a Socket.IO client that connects twice", () => {
  /** Sends the second CONNECT packet while the first is in the middlewares, and returns their `next`. */
  async function connectTwice(fixture: RecoveryFixture, auth?: object) {
    const [previous, host] = await fixture.pair();
    const client = await fixture.client(previous);
    await dropAndWait(client, previous);
    previous.io.emit("note", "missed");
    const sockets: Socket[] = [];
    host.io.on("connection", (socket) => sockets.push(socket) && socket.emit("note", "hello"));
    let isHeld = false;
    const [{ conn }, next] = await new Promise<[Socket, (error?: Error) => void]>((resolve) => {
      host.io.use((socket, next) => {
        if (isHeld) return next();
        isHeld = true;
        resolve([socket, next]);
      });
      client.dial(host);
    });
    Object.assign(client.socket, { auth }).connect();
    await once(conn, "data");
    return { client, host, next, sockets };
  }

  test("on one connection recovers once, and gets each event once", async () => {
    await using fixture = new RecoveryFixture(nats.url, WITH_MIDDLEWARES);
    const { client, host, next, sockets } = await connectTwice(fixture);
    next();
    await eventually(() => client.notes.includes("hello"));
    host.io.emit("note", "last");
    await eventually(() => client.notes.includes("last") || client.socket.disconnected);
    expect(client.notes).toEqual(["missed", "hello", "last"]);
    expect(sockets.map(({ connected, recovered }) => [connected, recovered])).toEqual([[true, true]]);
    expect(adapterIn(host.io).stats().refusedRecoveries).toEqual({});
  });

  test("recovers on its next connection if the second packet has other auth", async () => {
    await using fixture = new RecoveryFixture(nats.url, WITH_MIDDLEWARES);
    const { client, host, next, sockets } = await connectTwice(fixture, { token: "new" });
    next();
    await eventually(() => client.socket.io.engine.readyState === "closed" || sockets.length === 2);
    expect(await client.move(host)).toBe(true);
    expect(sockets.map(({ handshake }) => handshake.auth)).toMatchObject([{ token: "new" }]);
  });

  test("can try again on that connection after a middleware has rejected it", async () => {
    await using fixture = new RecoveryFixture(nats.url, WITH_MIDDLEWARES);
    const { client, next } = await connectTwice(fixture);
    // Another namespace would keep the connection open like this.
    Object.assign(client.socket.io, { _destroy: () => undefined });
    next(new Error("not now"));
    await new Promise((resolve) => client.socket.once("connect_error", resolve));
    client.socket.connect();
    await eventually(() => client.notes.includes("hello"));
    expect([client.socket.recovered, client.notes]).toEqual([true, ["missed", "hello"]]);
    client.socket.io.engine.close();
  });

  test("has its session restored for two attempts of different connections in the same tick", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const host = await fixture.server();
    const client = await fixture.client(host);
    await dropAndWait(client, host);
    const { _lastOffset: offset, _pid: pid } = Object(client.socket);
    const adapter = adapterIn(host.io);
    const [first, second] = [adapter.restoreSession(pid, offset), adapter.restoreSession(pid, offset)];
    // Socket.IO does this when a middleware refuses the first attempt.
    adapter.delAll((await first).sid);
    expect((await second)?.sid).toBe(client.id);
    adapter.delAll(client.id);
  });
});

describe.concurrent("commands while a returning Socket.IO client is in the middlewares", () => {
  test.for([
    ["disconnectSockets", true, false],
    ["socketsLeave", "room", true],
    ["socketsJoin", "other", true],
  ] as const)("%s() in its own middleware affects only other sockets", async ([command, value, stays]) => {
    await using fixture = new RecoveryFixture(nats.url, WITH_MIDDLEWARES);
    const [a, b] = await fixture.pair();
    const [client, other] = [await fixture.client(a), await fixture.client(b)];
    const socket = socketOf(b, other);
    b.io.use(async (_, next) => {
      await b.io.in("room").fetchSockets();
      b.io.in("room")[command](value as never);
      next();
    });
    await client.drop();
    client.dial(b);
    await eventually(() => client.socket.connected || client.socket.io.engine.readyState === "closed");
    expect([client.socket.recovered, socket.connected]).toEqual([true, stays]);
    expect([...socketOf(b, client).rooms]).toEqual([client.id, "room"]);
  });

  test.for(["the next middleware", "socket.to()"])(
    "after a callback without async context, a command through %s spares its session",
    async (way) => {
      await using fixture = new RecoveryFixture(nats.url, WITH_MIDDLEWARES);
      const host = await fixture.server();
      const client = await fixture.client(host);
      const held = new Promise<[Socket, () => void]>((resolve) => host.io.use((...both) => resolve(both)));
      host.io.use((_, next) => {
        if (way === "the next middleware") host.io.in("room").disconnectSockets();
        next();
      });
      await client.drop();
      client.dial(host);
      const [socket, next] = await held;
      if (way === "socket.to()") socket.to("room").disconnectSockets();
      next();
      await eventually(() => client.socket.connected || client.socket.io.engine.readyState === "closed");
      expect(client.socket.recovered).toBe(true);
    },
  );

  test("disconnectSockets() from elsewhere ends its session", async () => {
    await using fixture = new RecoveryFixture(nats.url, WITH_MIDDLEWARES);
    const host = await fixture.server();
    const client = await fixture.client(host);
    const held = new Promise<() => void>((resolve) => host.io.use((_, next) => resolve(next)));
    await client.drop();
    client.dial(host);
    const next = await held;
    host.io.in("room").disconnectSockets();
    next();
    await eventually(() => client.socket.connected || client.socket.io.engine.readyState === "closed");
    expect(adapterIn(host.io).stats().refusedRecoveries).toEqual({ disconnected: 1 });
  });
});

describe.concurrent("Socket.IO middlewares that do not call next()", () => {
  test("a client recovers after a middleware has closed its connection, and a late next() does not affect it", async () => {
    await using fixture = new RecoveryFixture(nats.url, WITH_MIDDLEWARES);
    const host = await fixture.server();
    const client = await fixture.client(host);
    await dropAndWait(client, host);
    let late: (() => void) | undefined;
    host.io.use((socket, next) => {
      if (late !== undefined) return next();
      late = next;
      socket.conn.close();
    });
    client.dial(host);
    await eventually(() => late !== undefined && client.socket.io.engine.readyState === "closed");
    host.io.to("room").emit("note", "missed");
    expect(await client.connect(host)).toBe(true);
    late?.();
    await new Promise((resolve) => setImmediate(resolve));
    expect(host.io.sockets.sockets.get(client.id)?.rooms).toContain("room");
    expect(client.notes).toEqual(["missed"]);
  });

  test("a session expires while its client is stuck in a middleware", async () => {
    const connectionStateRecovery = { skipMiddlewares: false, maxDisconnectionDuration: 2_000 };
    const server = { connectionStateRecovery, pingInterval: 50, pingTimeout: 2_000 };
    await using fixture = new RecoveryFixture(nats.url, { server });
    const host = await fixture.server();
    const client = await fixture.client(host);
    let stuck: Socket | undefined;
    host.io.use((socket) => (stuck = socket));
    await client.drop();
    client.dial(host);
    await eventually(() => stuck !== undefined && adapterIn(host.io).stats().sessions === 0);
    expect(stuck?.recovered).toBe(true);
  });

  test("socketCount() counts a socket that has joined a room in a middleware only once it is accepted", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    let accept: (() => void) | undefined;
    a.io.use((socket, next) => {
      void socket.join("early");
      accept = next;
    });
    const connected = fixture.client(a);
    await eventually(() => adapterIn(b.io).socketCount("early") === 1);
    expect([a, b].map(({ io }) => adapterIn(io).socketCount())).toEqual([0, 0]);
    accept?.();
    await connected;
    expect([a, b].map(({ io }) => adapterIn(io).socketCount())).toEqual([1, 1]);
  });
});

describe.concurrent("other Socket.IO sockets with the id of a session", () => {
  test("a late leave() of the previous socket does not remove the recovered one from the room", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const host = await fixture.server();
    const client = await fixture.client(host);
    const previous = socketOf(host, client);
    expect(await client.move(host)).toBe(true);
    await previous.leave("room");
    expect(socketOf(host, client).rooms).toContain("room");
  });

  test("a room that a rejected attempt joined in a middleware is not recovered, but an accepted one is", async () => {
    await using fixture = new RecoveryFixture(nats.url, WITH_MIDDLEWARES);
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    const teams = ["forbidden", "allowed"];
    a.io.use((socket, next) => {
      void socket.join(teams.shift() ?? []);
      void socket.leave("room");
      next(teams.length === 1 ? new Error("no") : undefined);
    });
    await dropAndWait(client, a);
    client.dial(a);
    await new Promise((resolve) => client.socket.once("connect_error", resolve));
    await client.drop();
    a.io.to("forbidden").emit("note", "secret");
    expect(await client.connect(a)).toBe(true);
    expect(await client.move(b)).toBe(true);
    expect([[...socketOf(b, client).rooms], client.notes]).toEqual([[client.id, "allowed"], []]);
  });

  test("a socket with the same custom id in another namespace does not change a session's rooms", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const host = await fixture.server();
    const other = host.io.of("/other").on("connection", welcome);
    for (const namespace of [host.io.sockets, other])
      namespace.use((socket, next) => {
        Object.assign(socket, { id: "user" });
        next();
      });
    const client = await fixture.client(host);
    await fixture.client(host, "/other");
    await other.sockets.get("user")?.leave("room");
    await client.move(host);
    expect(socketOf(host, client).rooms).toContain("room");
  });
});

test("a draining node waits for the emits of a Socket.IO server without recovery, which 4.6 never closes", async () => {
  await using fixture = new RecoveryFixture(nats.url, {
    server: { connectionStateRecovery: undefined as never },
  });
  const [a, b] = await fixture.pair();
  const client = await fixture.client(b);
  const drained = a.node.drain();
  // This timer fires before the drain's own, which is 100 ms.
  await pause(90);
  a.io.emit("note", "late");
  await drained;
  await eventually(() => client.notes.length + fixture.errors.length > 0);
  expect(client.notes).toEqual(["late"]);
});

describe.concurrent("a new login whose CONNECT overtakes the previous user's DISCONNECT", () => {
  const changeAuth = ({ socket }: Client): unknown => Object.assign(socket, { auth: { user: "bob" } });
  const changeCookie = ({ socket }: Client): unknown =>
    Object.assign(socket.io.opts, { extraHeaders: { cookie: "user=bob" } });

  test.for([
    ["new auth, same server", changeAuth, 0],
    ["new auth, other server", changeAuth, 1],
    ["new cookie, same server", changeCookie, 0],
  ] as const)("does not recover that user's Socket.IO session: %s", async ([, change, index]) => {
    await using fixture = new RecoveryFixture(nats.url);
    const hosts = await fixture.pair();
    await using proxy = await TcpProxy.start(hosts[0].port);
    const client = await fixture.client(proxy);
    const [previous, adapter] = [socketOf(hosts[0], client), adapterIn(hosts[index].io)];
    const restoreSession = adapter.restoreSession.bind(adapter);
    adapter.restoreSession = (...words) => {
      // Has the effect of the delayed DISCONNECT.
      if (change === changeCookie) setImmediate(() => previous.disconnect());
      return restoreSession(...words);
    };
    proxy.hideClientCloses();
    proxy.stall();
    client.socket.disconnect();
    change(client);
    expect(await client.connect(hosts[index])).toBe(false);
    proxy.cut();
  });

  test("a changed cookie alone does not keep a Socket.IO client from replacing its broken connection", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    await using proxy = await TcpProxy.start(a.port);
    const client = await fixture.client(proxy);
    proxy.hideClientCloses();
    proxy.stall();
    changeCookie(client);
    expect(await client.move(b)).toBe(true);
  });
});

test("disconnectSockets(true) also ends an absent Socket.IO client's other namespaces, after a handover too", async () => {
  await using fixture = new RecoveryFixture(nats.url);
  const [a, b] = await fixture.pair();
  for (const { io } of [a, b]) io.of("/chat").on("connection", welcome);
  const [banned, other] = [await fixture.client(a), await fixture.client(a, "/chat")];
  const chat = banned.socket.io.socket("/chat").connect();
  await new Promise((resolve) => chat.once("welcome", resolve));
  await fixture.close(a);
  expect(adapterIn(b.io).stats().sessions).toBe(3);
  b.io.in(banned.id).disconnectSockets(true);
  expect(adapterIn(b.io).stats().sessions).toBe(1);
  expect(await other.connect(b)).toBe(true);
  chat.close();
});

test("requests reach a Socket.IO socket that was connecting while its empty dynamic namespace was removed", async () => {
  await using fixture = new RecoveryFixture(nats.url, { server: { cleanupEmptyChildNamespaces: true } });
  const [a, b] = await fixture.pair();
  for (const { io } of [a, b]) io.of(/^\/team$/).on("connection", welcome);
  const [moving, leaving] = [await fixture.client(a, "/team"), await fixture.client(b, "/team")];
  const adapter = b.io.of("/team").adapter;
  const restoreSession = adapter.restoreSession.bind(adapter);
  adapter.restoreSession = (...words) => {
    b.io.of("/team").sockets.get(leaving.id)?.disconnect();
    return restoreSession(...words);
  };
  expect(await moving.move(b)).toBe(true);
  expect(b.io.of("/team").adapter).not.toBe(adapter);
  moving.socket.on("ask", (answer) => answer("here"));
  for (const { io } of [a, b]) {
    expect((await io.of("/team").fetchSockets()).map(({ id }) => id)).toEqual([moving.id]);
    expect(await io.of("/team").timeout(WAIT_TIMEOUT_MS).emitWithAck("ask")).toEqual(["here"]);
  }
});

test("a Socket.IO client with deeply nested auth can connect to a server with recovery", async () => {
  await using fixture = new RecoveryFixture(nats.url);
  const host = await fixture.server();
  const client = await fixture.client(host);
  host.io.of("/deep");
  const depth = 50_000;
  client.socket.io.engine.write(`0/deep,{"a":${"[".repeat(depth)}${"]".repeat(depth)}}`);
  await eventually(() => host.io.of("/deep").sockets.size === 1);
});
