import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { eventually } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import {
  dropAndWait,
  flushed,
  type Host,
  RecoveryFixture,
  socketOf,
  statsOf,
  welcome,
} from "./recovery-fixture.ts";

let nats: NatsServer;
beforeAll(async () => {
  nats = await NatsServer.start();
});
afterAll(() => nats[Symbol.asyncDispose]());

const WITH_MIDDLEWARES = { server: { connectionStateRecovery: { skipMiddlewares: false } } };

/** Holds back recovered sockets. Returns their `next` functions. */
function gate(...hosts: Host[]): ((error?: Error) => void)[] {
  const held: ((error?: Error) => void)[] = [];
  for (const { io } of hosts) io.use((socket, next) => (socket.recovered ? held.push(next) : next()));
  return held;
}

describe.concurrent("Socket.IO connection state recovery", () => {
  test("a Socket.IO client recovers its session repeatedly, on the same and other servers", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    const { id } = client;
    const data = { user: "ann", key: Buffer.from([1, 2]) };
    socketOf(a, client).data = data;
    for (const from of [a, b, (await fixture.emitter()).to("room")]) fixture.stream(from);
    for (const [round, to] of [a, b, b, a, b, a, a, b].entries()) {
      await client.drop();
      if (round % 2 === 0) await fixture.traffic();
      expect(await client.connect(to)).toBe(true);
      expect(socketOf(to, client)).toMatchObject({ id, data, rooms: new Set([id, "room"]) });
    }
    await fixture.expectComplete(client);
    expect([a, b].map((host) => statsOf(host).sessions)).toEqual([0, 1]);
  });

  test("a Socket.IO client recovers its session while its old connection still seems open", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    await using proxy = await TcpProxy.start(a.port);
    const client = await fixture.client(proxy);
    for (const from of [a, b]) fixture.stream(from);
    for (const to of [proxy, b]) {
      await fixture.traffic();
      proxy.stall();
      await fixture.traffic();
      proxy.acceptNew();
      expect(await client.move(to)).toBe(true);
    }
    await fixture.expectComplete(client);
    expect(a.io.sockets.sockets.size).toBe(0);
  });

  test("recovering a Socket.IO session closes its old connection if that is still alive", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const host = await fixture.server();
    const [first, second] = [await fixture.client(host), await fixture.client(host)];
    second.socket.auth = {
      pid: Reflect.get(first.socket, "_pid"),
      offset: Reflect.get(first.socket, "_lastOffset"),
    };
    await second.drop();
    second.dial(host);
    await eventually(() => second.socket.id === first.id && first.socket.disconnected);
  });

  test("a recovered Socket.IO client gets exactly the events addressed to it", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    await fixture.client(a);
    for (const [from, to] of [
      [a, a],
      [a, b],
    ] as const) {
      const socket = socketOf(from, client);
      await dropAndWait(client, from);
      socket.emit("note", "direct");
      socket.emit("note", "wants an answer", () => undefined);
      socket.to("room").emit("note", "its own broadcast");
      await flushed(a);
      b.io.except("room").emit("note", "excepted");
      b.io.to("other").emit("note", "another room");
      b.io.of("/other").emit("note", "another namespace");
      b.io.volatile.emit("note", "volatile");
      b.io.timeout(1).emit("note", "wants answers", () => undefined);
      b.io.to(["room", client.id]).emit("note", "two rooms");
      b.io.emit("note", { bytes: Buffer.from([0, 255]) });
      await flushed(b);
      expect(await client.connect(to)).toBe(true);
      expect(client.notes.splice(0)).toEqual(["direct", "two rooms", { bytes: Buffer.from([0, 255]) }]);
    }
  });

  test("a recovered Socket.IO client gets the room changes made while it was offline", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    await socketOf(a, client).join(["left before", "left during"]);
    b.io.to("left before").emit("note", "as a member");
    await eventually(() => client.notes.length === 1);
    await socketOf(a, client).leave("left before");
    await dropAndWait(client, a);
    b.io.emit("note", "to all");
    a.io.to("joined").emit("note", "too early");
    b.io.in(client.id).socketsJoin("joined");
    b.io.in(client.id).socketsLeave("left during");
    for (const room of ["left before", "left during", "joined"]) b.io.to(room).emit("note", room);
    await flushed(b);
    expect(await client.connect(b)).toBe(true);
    expect(client.notes).toEqual(["as a member", "to all", "joined"]);
    expect(socketOf(b, client).rooms).toEqual(new Set([client.id, "room", "joined"]));
  });

  test("a Socket.IO session is still recoverable after middleware delays or refuses a reconnect", async () => {
    await using fixture = new RecoveryFixture(nats.url, WITH_MIDDLEWARES);
    const [a, b] = await fixture.pair();
    const held = gate(a, b);
    const client = await fixture.client(a);
    for (const from of [a, b]) fixture.stream(from);
    await client.drop();
    await fixture.traffic();
    client.dial(a);
    await eventually(() => held.length === 1);
    const refused = new Promise((resolve) => client.socket.once("connect_error", resolve));
    held[0]?.(new Error("not now"));
    await refused;
    expect(client.socket.receiveBuffer).toEqual([]);
    await client.drop();
    client.dial(b);
    await eventually(() => held.length === 2);
    await client.drop();
    await eventually(() => b.io.engine.clientsCount === 0);
    const recovered = client.connect(a);
    await eventually(() => statsOf(a).pendingRequests > 0);
    held[1]?.();
    await eventually(() => held.length === 3);
    await fixture.traffic();
    held[2]?.();
    expect(await recovered).toBe(true);
    await fixture.expectComplete(client);
  });

  test("a Socket.IO client recovers its session even after its empty dynamic namespace is removed", async () => {
    await using fixture = new RecoveryFixture(nats.url, { server: { cleanupEmptyChildNamespaces: true } });
    const [a, b] = await fixture.pair();
    const [parent] = [a, b].map(({ io }) => io.of(/^\/team-/).on("connection", welcome));
    await using proxy = await TcpProxy.start(a.port);
    const client = await fixture.client(proxy, "/team-1");
    fixture.stream((await fixture.emitter("/team-1")).of("/team-1").to("room"));
    proxy.stallOpen();
    expect(await client.move(a)).toBe(true);
    parent?.emit("note", "from the parent");
    await client.drop();
    await eventually(() => !a.io._nsps.has("/team-1"));
    await fixture.traffic();
    expect(await client.connect(b)).toBe(true);
    await fixture.expectComplete(client);
    expect(client.notes).toEqual(["from the parent"]);
  });

  test("a Socket.IO client recovers across a restart of the NATS server", async () => {
    await using own = await NatsServer.start();
    await using fixture = new RecoveryFixture(own.url);
    const [a, b] = await fixture.pair();
    const [staying, moving] = [await fixture.client(a), await fixture.client(a)];
    for (const from of [a, b]) fixture.stream(from);
    await moving.drop();
    await own.kill();
    await fixture.traffic();
    expect(await staying.move(a)).toBe(true);
    await own.run();
    await fixture.expectComplete(staying);
    await fixture.linked();
    expect(await moving.connect(b)).toBe(true);
    await fixture.expectComplete(moving);
  });
});

describe.concurrent("a deploy", () => {
  test("a draining node waits for an emit from an asynchronous Socket.IO disconnect listener", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    const [leaving, staying] = [await fixture.client(a), await fixture.client(b)];
    // Timers fire in the order of their deadlines, so this one precedes the end of the server's 100 ms.
    socketOf(a, leaving).on("disconnect", () => setTimeout(() => a.io.to("room").emit("note", "left"), 90));
    await a.node.drain();
    await eventually(() => staying.notes.length === 1);
    expect([staying.notes, fixture.errors]).toEqual([["left"], []]);
  });

  test("a draining node transfers its Socket.IO sessions to another server with their data intact", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    const data = { seen: new Map([[1n, new Date(0)]]) };
    socketOf(a, client).data = data;
    fixture.stream(b);
    await a.node.drain();
    await eventually(() => client.socket.disconnected);
    expect(await client.connect(b)).toBe(true);
    expect(socketOf(b, client).data).toEqual(data);
    await fixture.expectComplete(client);
  });

  test("replacing two Socket.IO servers at once loses no session", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [last, ...old] = await Promise.all([fixture.server(), fixture.server(), fixture.server()]);
    await fixture.linked();
    const clients = await Promise.all(old.map((host) => fixture.client(host)));
    for (const from of [last, ...old]) fixture.stream(from);
    await fixture.traffic();
    await Promise.all(old.map((host) => fixture.close(host)));
    for (const client of clients) expect(await client.move(last)).toBe(true);
    await fixture.expectComplete(...clients);
  });

  test("a closing Socket.IO server hands over a session whose client is still reconnecting", async () => {
    await using fixture = new RecoveryFixture(nats.url, WITH_MIDDLEWARES);
    const [a, b] = await fixture.pair();
    const held = gate(a);
    const client = await fixture.client(a);
    fixture.stream(b);
    await client.drop();
    client.dial(a);
    await eventually(() => held.length === 1);
    const closed = fixture.close(a);
    held[0]?.();
    await closed;
    await eventually(() => client.socket.io.engine.readyState === "closed");
    expect(await client.connect(b)).toBe(true);
    await fixture.expectComplete(client);
  });
});

describe.concurrent("recovery is refused", () => {
  test("Socket.IO session recovery is refused if the socket's data is too large or cannot be serialized", async () => {
    await using fixture = new RecoveryFixture(nats.url, { adapter: { recoveryBytes: 50_000 } });
    const [a, b] = await fixture.pair();
    for (const data of [{ text: "x".repeat(60_000) }, { user: new (class User {})() }]) {
      const client = await fixture.client(a);
      socketOf(a, client).data = data;
      expect(await client.move(b)).toBe(false);
    }
    expect(statsOf(b).refusedRecoveries).toEqual({ recoveryBytes: 1, data: 1 });
    expect(String(fixture.errors)).toContain("its data cannot be copied");
  });

  test("Socket.IO session recovery is refused when the missed events exceed the memory limit", async () => {
    await using fixture = new RecoveryFixture(nats.url, {
      ...WITH_MIDDLEWARES,
      adapter: { recoveryBytes: 5_000 },
    });
    const [a, b] = await fixture.pair();
    const held = gate(a);
    const client = await fixture.client(a);
    for (const to of [b, a]) {
      await client.drop();
      b.io.emit("note", "x".repeat(6_000));
      expect(await client.connect(to)).toBe(false);
    }
    // Repeats the overflow while the middlewares run, when the socket already counts as recovered.
    await client.drop();
    client.dial(a);
    await eventually(() => held.length === 1);
    a.io.emit("note", "x".repeat(6_000));
    held[0]?.();
    await eventually(() => client.socket.io.engine.readyState === "closed");
    expect(a.io.sockets.sockets.size).toBe(0);
    expect(await client.connect(a)).toBe(false);
  });

  test("Socket.IO session recovery is refused if an emitting server's replay buffer overflowed", async () => {
    await using fixture = new RecoveryFixture(nats.url, { adapter: { bufferBytes: 20_000 } });
    const [a, b] = await fixture.pair();
    const [staying, moving] = [await fixture.client(a), await fixture.client(a)];
    for (const client of [staying, moving]) await dropAndWait(client, a);
    b.io.to("room").emit("note", "x".repeat(30_000));
    expect(statsOf(b).overflows).toBe(1);
    expect([await moving.connect(b), await staying.connect(a)]).toEqual([false, false]);
  });

  test("Socket.IO recovery is refused if the server exited without handing over its sessions", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    await a.node.stop();
    expect(await client.move(b)).toBe(false);
  });

  test("Socket.IO recovery is refused for forged offsets, session ids and namespaces", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    const offsets = ["", "__proto__", "x".repeat(100_000)].map((offset) => () => ({ offset }));
    const pids = ["", "constructor", "x".repeat(100_000)].map((pid) => () => ({ pid }));
    const nearby = ["0", "-1", "zzzz"].map((end) => (real: string) => ({
      offset: real.replace(/\w+$/, end),
    }));
    for (const [index, forge] of [...offsets, ...pids, ...nearby].entries()) {
      client.socket.auth = forge(Reflect.get(client.socket, "_lastOffset"));
      expect(await client.move(index % 3 === 0 ? a : b)).toBe(false);
    }
    b.io.of("/other").on("connection", welcome);
    const other = await fixture.client(b, "/other");
    other.socket.auth = {
      pid: Reflect.get(client.socket, "_pid"),
      offset: Reflect.get(client.socket, "_lastOffset"),
    };
    expect(await other.move(b)).toBe(false);
    expect(socketOf(b, client).connected).toBe(true);
    expect(fixture.errors).toEqual([]);
  });

  test("Socket.IO recovery is refused if disconnectSockets() ran while the client was offline", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    await dropAndWait(client, a);
    b.io.in("room").disconnectSockets();
    await flushed(b);
    expect(await client.connect(a)).toBe(false);
  });
});
