import { once } from "node:events";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { eventually } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { adapterIn, Client, dropAndWait, RecoveryFixture, socketOf } from "./recovery-fixture.ts";

let nats: NatsServer;
beforeAll(async () => {
  nats = await NatsServer.start();
});
afterAll(() => nats[Symbol.asyncDispose]());

describe.concurrent("Socket.IO recovery and what applications do with their sockets", () => {
  test("a recovered Socket.IO socket stays connected after leaving all rooms, and can recover again", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    expect(await client.move(b)).toBe(true);
    const socket = socketOf(b, client);
    Reflect.get(socket, "leaveAll").call(socket);
    void socket.join([socket.id, "other"]);
    expect(socket.conn.readyState).toBe("open");
    b.io.to("other").emit("note", "here");
    await eventually(() => client.notes.length === 1);
    expect(await client.move(a)).toBe(true);
    expect([...socketOf(a, client).rooms]).toEqual([client.id, "other"]);
  });

  test("Socket.IO session recovery on another server preserves socket data that contains half an emoji", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    const data = { name: "Ann😀".slice(0, 4), since: new Date(0) };
    socketOf(a, client).data = data;
    expect(await client.move(b)).toBe(true);
    expect(socketOf(b, client).data).toEqual(data);
  });

  test("a new Socket.IO socket that reuses an offline client's id replaces that client's session", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const host = await fixture.server();
    host.io.use((socket, next) => {
      Object.assign(socket, { id: "user" });
      next();
    });
    const first = await fixture.client(host);
    await dropAndWait(first, host);
    await dropAndWait(await fixture.client(host), host);
    expect(await first.connect(host)).toBe(false);
    expect(adapterIn(host.io).stats().refusedRecoveries).toEqual({ disconnected: 1 });
  });

  test("reconnecting after a deliberate Socket.IO disconnect does not wait for a stalled server", async () => {
    await using proxy = await TcpProxy.start(nats.port);
    await using fixture = new RecoveryFixture(nats.url);
    const [host] = await Promise.all([
      fixture.server(),
      fixture.server(undefined, `nats://127.0.0.1:${proxy.port}`),
    ]);
    await fixture.linked();
    const client = await fixture.client(host);
    const { pid } = socketOf(host, client) as unknown as { pid: string };
    client.socket.disconnect();
    await eventually(() => host.io.sockets.sockets.size === 0);
    proxy.stall();
    const restored = adapterIn(host.io).restoreSession(pid, "offset");
    const first = await Promise.race([restored, new Promise((resolve) => setImmediate(resolve, "waiting"))]);
    proxy.heal();
    expect(first).toBeNull();
  });

  test("a Socket.IO client with other auth in a second namespace replaces its old socket", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const host = await fixture.server();
    await using proxy = await TcpProxy.start(host.port);
    const admitted = once(host.io.of("/admin"), "connection");
    host.io.use((_, next) => void admitted.then(() => next()));
    const client = new Client("/");
    const connected = client.connect(proxy);
    const admin = client.socket.io.socket("/admin", { auth: { token: "admin" } }).connect();
    await connected;
    proxy.hideClientCloses();
    proxy.stall();
    const isRecovered = await client.move(host);
    for (const socket of [admin, client.socket]) socket.close();
    expect(isRecovered).toBe(true);
  });

  test("a closing Socket.IO server does not wait for a long-polling client's next request", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a] = await fixture.pair();
    await fetch(`http://127.0.0.1:${a.port}/socket.io/?EIO=4&transport=polling`).then((reply) =>
      reply.text(),
    );
    const connections = Object.values(Reflect.get(a.io.engine, "clients")) as { readyState: string }[];
    await fixture.close(a);
    expect(connections.map(({ readyState }) => readyState)).toEqual(["closed"]);
  });
});
