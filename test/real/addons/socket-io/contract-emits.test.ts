import { describe, expect, test, vi } from "vitest";
import { InvalidArgumentError } from "../../../../src/index.ts";
import { adapterOf, createAdapter, createEmitter } from "../../../../src/socket-io.ts";
import { eventually } from "../../../support/eventually.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { fixturePerTest, next, range, receivedFrom, roundTrip } from "./fixture.ts";

const fixture = fixturePerTest();

describe.concurrent("emits", () => {
  test("Socket.IO room and except filters select each socket once", async () => {
    const [a, b] = await fixture().pair();
    const near = await fixture().guest(a, ["x"]);
    const both = await fixture().guest(b, ["x", "y"]);
    const other = await fixture().guest(b, ["y"]);
    a.io.emit("say", "all");
    a.io.to(["x", "y"]).emit("say", "union");
    a.io.to("y").except("x").emit("say", "except");
    a.io.to(both.socket.id).emit("say", "id");
    near.socket.broadcast.emit("say", "others");
    a.io.local.emit("say", "local");
    a.io.of("/other").emit("say", "namespace");
    expect(await receivedFrom(a, near, both, other)).toEqual([
      ["all", "union", "local"],
      ["all", "union", "id", "others"],
      ["all", "union", "except", "others"],
    ]);
  });

  test("a burst of 100 Socket.IO events is batched into two TCP writes to the client", async () => {
    const site = await fixture().site();
    const guest = await fixture().guest(site);
    await eventually(() => guest.socket.conn.transport.writable);
    const stream = Reflect.get(guest.socket.conn.transport, "socket")._socket;
    const writes = [vi.spyOn(stream, "_write"), vi.spyOn(stream, "_writev")];
    for (const index of range(100)) site.io.emit("say", index);
    await eventually(() => guest.heard.length === 100);
    expect([guest.heard, writes.flatMap(({ mock }) => mock.calls).length]).toEqual([range(100), 2]);
  });

  test("Socket.IO emit flags and onAnyOutgoing work across servers", async () => {
    const [a, b] = await fixture().pair();
    const guest = await fixture().guest(b);
    const [outgoing, compressed] = [[] as unknown[], [] as unknown[]];
    guest.socket.onAnyOutgoing((...event) => outgoing.push(event));
    guest.socket.conn.on("packetCreate", ({ options }) => compressed.push(options.compress));
    a.io.volatile.compress(true).emit("say", "writable");
    await eventually(() => guest.heard.length === 1);
    // The first of these makes the connection busy.
    a.io.compress(false).emit("say", "plain");
    a.io.volatile.emit("say", "busy");
    await roundTrip(a);
    expect(outgoing).toEqual(["writable", "plain", "busy"].map((text) => ["say", text]));
    expect(compressed).toEqual([true, false]);
    expect(await receivedFrom(a, guest)).toEqual([["writable", "plain"]]);
  });

  test("remote Socket.IO clients receive the same values as local clients", async () => {
    class Point {
      x = 1;
      method = (): number => 2;
    }
    const [a, b] = await fixture().pair();
    const [near, far] = [await fixture().guest(a), await fixture().guest(b)];
    const bytes = Uint8Array.of(0, 10, 255, 4);
    const values = [
      ...[new Point(), new Date(0), new Map([[1, 2]]), { toJSON: () => "converted" }, undefined, Number.NaN],
      ...["line\nbreak \ud800", { binaries: [], operation: 1 }, Buffer.alloc(0), bytes.buffer],
      { deep: [bytes.subarray(1, 3), new Date(0), new Point()], gone: undefined },
      { toJSON: () => ({ bytes }) },
    ];
    for (const value of values) a.io.emit("say", value);
    await receivedFrom(a, near, far);
    expect(near.heard).toHaveLength(values.length);
    expect(far.heard).toStrictEqual(near.heard);
  });

  test("Socket.IO messages of several megabytes arrive in order", async () => {
    const nats = fixture().own(await NatsServer.start({ config: `max_payload: ${128 * 1024}` }));
    const [a, b] = await fixture().pair({ busPort: nats.port });
    const guest = await fixture().guest(b);
    const [text, bytes] = ["€".repeat(100_000) + "a😀".repeat(500_000), Buffer.alloc(4_000_000, "rollcall!")];
    for (const value of [text, 1, bytes, 2]) a.io.emit("say", value);
    await receivedFrom(a, guest);
    const [first, second, third, fourth] = guest.heard;
    expect([first === text, second, bytes.equals(third as Buffer), fourth]).toEqual([true, 1, true, 2]);
  });

  test("numeric, empty and long Socket.IO room names stay distinct", async () => {
    const [a, b] = await fixture().pair();
    const rooms = [7, "", "r".repeat(100_000), "__proto__", "a.*>\n\0", "null"];
    const [odd, text] = [await fixture().guest(b, rooms), await fixture().guest(b, ["7"])];
    for (const [index, room] of [...rooms, "7"].entries()) a.io.to(room as string).emit("say", index);
    expect(await receivedFrom(a, odd, text)).toEqual([range(rooms.length), [rooms.length]]);
  });

  test("the Socket.IO adapter reports values that cannot be encoded to onError", async () => {
    const [a, b] = await fixture().pair();
    const [near, far] = [await fixture().guest(a), await fixture().guest(b)];
    const cyclic: Record<string, unknown> = {};
    cyclic["self"] = cyclic;
    for (const value of [cyclic, 1n]) {
      a.io.emit("say", value);
      a.io.local.emit("say", value);
      a.io.serverSideEmit("say", value);
      await expect(a.io.timeout(1).emitWithAck("say", value)).rejects.toThrow("timed out");
    }
    a.io.emit("say", "fine");
    expect(await receivedFrom(a, near, far)).toEqual([["fine"], ["fine"]]);
    expect(a.errors).toHaveLength(8);
  });

  test.for(["drain", "stop"] as const)(
    "a Socket.IO server still serves its own clients after its node shuts down with %s()",
    async (ending) => {
      const [a] = await fixture().pair();
      const guest = await fixture().guest(a);
      const ended = a.node[ending]();
      a.io.emit("say", "during");
      await ended;
      await guest.socket.join("x");
      a.io.socketsJoin("y");
      a.io.serverSideEmit("ignored");
      a.io.of("/new").emit("say", "nobody");
      a.io.to("y").emit("say", "after");
      expect(await a.io.timeout(60_000).emitWithAck("ask")).toEqual([guest.socket.id]);
      expect(guest.heard).toEqual(["during", "after"]);
    },
  );

  test("Socket.IO's io.close() waits for async disconnect listeners", async () => {
    const [a, b] = await fixture().pair();
    const [leaving, staying] = [await fixture().guest(a), await fixture().guest(b)];
    leaving.socket.on("disconnect", async () => a.io.emit("say", (await a.io.fetchSockets()).length));
    await a.io.close();
    expect(await receivedFrom(b, staying)).toEqual([[1]]);
    a.io.emit("say", "late");
    expect(String(a.errors)).toContain("did not reach other servers");
  });

  test("a closing Socket.IO server waits for a disconnect listener's slow request to another server", async () => {
    const [a, b] = await fixture().pair();
    const [leaving, staying] = [await fixture().guest(a), await fixture().guest(b)];
    // This is longer than the 100 ms without emits that end the wait.
    b.io.on("slow", (reply: (answer: string) => void) => void setTimeout(reply, 250, "answer"));
    leaving.socket.on("disconnect", async () =>
      a.io.emit("say", ...(await a.io.serverSideEmitWithAck("slow"))),
    );
    await a.io.close();
    expect(await receivedFrom(b, staying)).toEqual([["answer"]]);
  });

  test("io.close() delivers pending emits before it closes", async () => {
    const [a, b] = await fixture().pair();
    const guest = await fixture().guest(b);
    // This is more than a server sends to a peer without waiting for an acknowledgement.
    a.io.emit("ballast", "x".repeat(5_000_000));
    a.io.emit("say", "last");
    await a.io.close();
    await a.node.drain();
    await eventually(() => adapterOf(b.io).stats().servers === 0);
    expect(await receivedFrom(b, guest)).toEqual([["last"]]);
  });

  test("emits to a Socket.IO parent namespace reach its children on other servers", async () => {
    const [a, b] = await fixture().pair({ server: { cleanupEmptyChildNamespaces: true } });
    const [parent] = [a.io.of(/^\/team-/), b.io.of(/^\/team-/)];
    for (const name of ["/team-1", "/team-2"]) await fixture().guest(a, [], name);
    const gone = await fixture().guest(b, [], "/team-1");
    gone.client.close();
    await eventually(() => !b.io._nsps.has("/team-1"));
    const guests = [await fixture().guest(b, ["x"], "/team-1"), await fixture().guest(b, ["x"], "/team-2")];
    parent.emit("say", "all");
    parent.to("x").emit("say", Buffer.of(1));
    a.io.of("/team-2").emit("say", "one");
    expect(await receivedFrom(a, ...guests)).toEqual([
      ["all", Buffer.of(1)],
      ["all", Buffer.of(1), "one"],
    ]);
  });

  test("Socket.IO commands and emits stay in order across servers", async () => {
    const [a, b] = await fixture().pair();
    const guests = [await fixture().guest(a, ["x"]), await fixture().guest(b, ["x"])];
    const bystander = await fixture().guest(b);
    const closed = guests.map(({ client }) => next(client, "disconnect"));
    a.io.to("y").emit("say", "before");
    a.io.in("x").socketsJoin("y");
    a.io.to("y").emit("say", "joined");
    a.io.in("x").socketsLeave("y");
    a.io.to("y").emit("say", "left");
    a.io.local.socketsJoin("z");
    a.io.to("z").emit("say", "local");
    a.io.to("x").emit("say", "bye");
    a.io.in("x").disconnectSockets();
    expect(await Promise.all(closed)).toMatchObject(guests.map(() => ({ 0: "io server disconnect" })));
    expect(guests.map(({ heard }) => heard)).toEqual([
      ["joined", "local", "bye"],
      ["joined", "bye"],
    ]);
    expect(await receivedFrom(a, bystander)).toEqual([[]]);
  });

  test("Socket.IO applications with different adapter keys are isolated", async () => {
    const [a, b] = await fixture().pair();
    const other = await fixture().site({ adapter: { key: "other" } });
    const guests = [await fixture().guest(b), await fixture().guest(other)];
    await eventually(() => a.node.groups.members("socket.io:other").length === 1);
    a.io.emit("say", 1);
    expect(await receivedFrom(a, ...guests)).toEqual([[1], []]);
  });

  test("the Socket.IO adapter rejects invalid options and names them", async () => {
    const node = await fixture().node();
    const bad = { key: "", bufferBytes: 0, peerTimeoutMs: "1", recoveryBytes: Number.NaN, announce: true };
    for (const [name, value] of Object.entries({ ...bad, onError: 1, requestsTimeout: 1 }))
      for (const create of [createAdapter, createEmitter])
        expect(() => create(node, { [name]: value })).toThrow(name);
    expect(() => createAdapter(node, null as never)).toThrow(InvalidArgumentError);
    expect(() => createAdapter(Promise.resolve(node) as never)).toThrow("await startNode()");
    expect(() => adapterOf({} as never)).toThrow(InvalidArgumentError);
  });
});
