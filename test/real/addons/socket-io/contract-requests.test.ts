import { instrument } from "@socket.io/admin-ui";
import { describe, expect, test } from "vitest";
import { adapterOf } from "../../../../src/socket-io.ts";
import { eventually, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { fixturePerTest, next, receivedFrom, roundTrip } from "./fixture.ts";

const fixture = fixturePerTest();

describe.concurrent("requests", () => {
  test("a Socket.IO broadcast collects acknowledgements from all selected clients", async () => {
    const [a, b, c] = await fixture().trio();
    const guests = [
      await fixture().guest(a),
      await fixture().guest(b, ["x"]),
      await fixture().guest(c, ["x"]),
    ];
    const ids = guests.map(({ socket }) => socket.id);
    const patient = a.io.timeout(WAIT_TIMEOUT_MS);
    expect((await patient.emitWithAck("ask")).sort()).toEqual(ids.toSorted());
    expect((await patient.to("x").emitWithAck("ask")).sort()).toEqual(ids.slice(1).sort());
    expect(await patient.local.emitWithAck("ask")).toEqual(ids.slice(0, 1));
    expect(await patient.to("empty").emitWithAck("ask")).toEqual([]);
    guests[1]?.client.on("echo", (bytes, answer) => answer(bytes));
    guests[2]?.client.on("echo", (_, answer) => answer());
    const echoes = await patient.to("x").emitWithAck("echo", Buffer.of(1));
    expect(echoes.sort()).toStrictEqual([Buffer.of(1), undefined]);
  });

  test("a timed-out Socket.IO broadcast leaks no acknowledgement callbacks", async () => {
    const [a, b] = await fixture().pair();
    const guests = [await fixture().guest(a), await fixture().guest(b)];
    const asked = guests.map(({ client }) => next(client, "ignored"));
    await expect(a.io.timeout(20).emitWithAck("ignored")).rejects.toThrow("timed out");
    await Promise.all(asked);
    await eventually(() => guests.every(({ socket }) => Reflect.get(socket, "acks").size === 0));
    await eventually(() => adapterOf(a.io).stats().pendingRequests === 0);
  });

  test("Socket.IO fetchSockets() works even if a socket's data is cyclic", async () => {
    const [a, b] = await fixture().pair();
    const [near, far] = [await fixture().guest(a, ["x"]), await fixture().guest(b, ["x"])];
    await fixture().guest(b);
    const data = { name: "Ada", bytes: Buffer.of(1), long: "x".repeat(1_000_000) };
    far.socket.data = { ...data, socket: far.socket, big: 1n };
    Object.assign(far.socket.handshake, { sessionStore: {} });
    const [local, remote, ...others] = await a.io.in("x").fetchSockets();
    expect([local === (near.socket as unknown), others]).toEqual([true, []]);
    expect([remote?.data, remote?.rooms]).toEqual([data, far.socket.rooms]);
    expect(remote?.handshake.headers).toEqual(far.socket.handshake.headers);
    expect(remote?.handshake).not.toHaveProperty("sessionStore");
    expect(Object.isFrozen(remote?.data)).toBe(false);
    expect(await a.io.local.fetchSockets()).toHaveLength(1);
    expect(await a.io.except("x").fetchSockets()).toHaveLength(1);
  });

  test("Socket.IO allSockets() lists the sockets of all servers", async () => {
    const [a, b] = await fixture().pair();
    const [near, far] = [await fixture().guest(a, ["x"]), await fixture().guest(b, ["x"])];
    await fixture().guest(b);
    expect(await a.io.in("x").allSockets()).toEqual(new Set([near.socket.id, far.socket.id]));
  });

  test("a remote Socket.IO socket can acknowledge, join rooms and be disconnected", async () => {
    const [a, b] = await fixture().pair();
    const guest = await fixture().guest(b);
    const [remote = expect.unreachable()] = await a.io.fetchSockets();
    const ask = (timeoutMs: number): Promise<unknown> => remote.timeout(timeoutMs).emitWithAck("ask");
    expect(await ask(WAIT_TIMEOUT_MS)).toBe(guest.socket.id);
    remote.join(["x", "y"]);
    remote.leave("y");
    remote.emit("say", 1);
    expect(await receivedFrom(a, guest)).toEqual([[1]]);
    expect([...guest.socket.rooms]).toEqual([guest.socket.id, "x"]);
    remote.disconnect(true);
    await next(guest.client, "disconnect");
    await expect(ask(200)).rejects.toThrow("timed out");
  });

  test("Socket.IO serverSideEmit() reaches all servers except the sender", async () => {
    const [a, b, c] = await fixture().trio();
    const told: unknown[] = [];
    for (const [index, { io }] of [a, b, c].entries()) {
      io.on("tell", (value) => told.push([index, value]));
      io.on("ask", (answer) => answer([index]));
    }
    b.io.on("fail", () => expect.unreachable("from a listener"));
    b.io.of("/some").on("ask", (answer) => answer("b"));
    a.io.serverSideEmit("fail");
    a.io.serverSideEmit("tell", Buffer.of(1));
    expect((await a.io.serverSideEmitWithAck("ask")).sort()).toEqual([[1], [2]]);
    expect(told.sort()).toEqual([1, 2].map((index) => [index, Buffer.of(1)]));
    expect(await a.io.of("/some").serverSideEmitWithAck("ask")).toEqual(["b"]);
    expect(await adapterOf(a.io.of("/some")).serverCount()).toBe(2);
    expect(String(b.errors)).toContain("from a listener");
    b.io.of("/some").on("silent", (answer) => answer());
    expect(await a.io.of("/some").serverSideEmitWithAck("silent")).toEqual([undefined]);
  });

  test("Socket.IO socket counts follow joins, leaves and disconnects", async () => {
    const [a, b] = await fixture().pair();
    const [near, far] = [await fixture().guest(a, ["x"]), await fixture().guest(b, ["x", "y"])];
    const adapter = adapterOf(a.io);
    const rooms = { [near.socket.id]: 1, [far.socket.id]: 1, x: 2, y: 1 };
    expect([adapter.socketCount(), adapter.socketCount("x"), adapter.socketCount("z")]).toEqual([2, 2, 0]);
    expect(Object.fromEntries(adapter.roomCounts())).toEqual(rooms);
    expect(await adapter.allRooms()).toEqual(new Set(Object.keys(rooms)));
    far.socket.leave("x");
    await roundTrip(a);
    expect(adapter.socketCount("x")).toBe(1);
    far.socket.disconnect();
    await roundTrip(a);
    expect([adapter.socketCount(), adapter.roomCounts().size]).toEqual([1, 2]);
  });

  test("the Socket.IO Admin UI manages sockets of other servers", async () => {
    const [a, b] = await fixture().pair();
    for (const { io } of [a, b]) instrument(io, { auth: false, mode: "development" });
    const guest = await fixture().guest(b);
    const { client: admin } = fixture().client(a.port, "/admin");
    const [sockets] = await next(admin, "all_sockets");
    expect(sockets).toContainEqual(expect.objectContaining({ id: guest.socket.id, transport: "websocket" }));
    const joined = next(admin, "room_joined");
    admin.emit("join", "/", "x", guest.socket.id);
    expect((await joined).slice(0, 3)).toEqual(["/", "x", guest.socket.id]);
    admin.emit("_disconnect", "/", false, guest.socket.id);
    await next(guest.client, "disconnect");
    expect([...a.errors, ...b.errors]).toEqual([]);
  });
});
