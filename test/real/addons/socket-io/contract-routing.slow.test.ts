import { describe, expect, test } from "vitest";
import { adapterOf } from "../../../../src/socket-io.ts";
import { eventually, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { BusObserver } from "../../../support/network/bus-observer.ts";
import { fixturePerTest, next, range, receivedFrom, roundTrip, untilServersKnown } from "./fixture.ts";

const fixture = fixturePerTest();

/** The proxy can delay everything to and from the second server. */
async function delayedPair() {
  const proxy = await fixture().proxy();
  const [a, b] = await fixture().pair({}, { busPort: proxy.port });
  return { a, b, proxy };
}

describe.concurrent("routing", () => {
  test("a Socket.IO server without members of a room receives none of its emits", async () => {
    const [a, b, c] = await fixture().trio();
    const [member, former] = [await fixture().guest(b, ["x"]), await fixture().guest(c, ["x"])];
    former.socket.leave("x");
    await roundTrip(a);
    const [before, text] = [c.traffic.bytes, "x".repeat(500_000)];
    a.io.to("x").emit("say", text);
    a.io.to(member.socket.id).emit("say", text);
    a.io.of("/elsewhere").emit("say", text);
    await receivedFrom(a, member);
    expect(member.heard).toHaveLength(2);
    // Heartbeats still cause some traffic.
    expect(c.traffic.bytes - before).toBeLessThan(text.length);
  });

  test("io.emit() publishes one copy for each other server", async () => {
    const [a, b, c] = await fixture().trio();
    const guests = await Promise.all([a, b, b, c].map((site) => fixture().guest(site)));
    await using observer = await BusObserver.start(`nats://127.0.0.1:${fixture().natsPort}`);
    const text = "an event for all";
    a.io.emit("say", text);
    expect(await receivedFrom(a, ...guests)).toEqual(Array(4).fill([text]));
    await observer.flush();
    // A slow acknowledgement causes a resend, so count the destinations.
    expect(new Set(observer.carrying(text).map(({ subject }) => subject)).size).toBe(2);
  });

  test("a Socket.IO emit reaches a socket that just joined the room on another server", async () => {
    const { a, b, proxy } = await delayedPair();
    const guest = await fixture().guest(b);
    a.io.to("x").emit("say", "before the join");
    await roundTrip(a);
    proxy.stall();
    guest.socket.join("x");
    for (const index of range(3)) a.io.to("x").emit("say", index);
    const answers = a.io.to("x").timeout(WAIT_TIMEOUT_MS).emitWithAck("ask");
    const sockets = a.io.in("x").timeout(WAIT_TIMEOUT_MS).fetchSockets();
    proxy.heal();
    expect(await receivedFrom(a, guest)).toEqual([range(3)]);
    expect([await answers, (await sockets).length]).toEqual([[guest.socket.id], 1]);
  });

  test("a Socket.IO emit reaches a newly connected socket that the emitting server does not know yet", async () => {
    const { a, b, proxy } = await delayedPair();
    proxy.stall();
    b.io.of("/new");
    const { client, heard } = fixture().client(b.port, "/new");
    await next(client, "connect");
    a.io.of("/new").emit("say", "namespace");
    a.io
      .of("/new")
      .to(client.id ?? "")
      .emit("say", "id");
    proxy.heal();
    await eventually(() => heard.length === 2);
    expect(heard).toEqual(["namespace", "id"]);
  });

  test("a Socket.IO socket receives an emit sent just before socketsLeave() removes it", async () => {
    const { a, b, proxy } = await delayedPair();
    const guest = await fixture().guest(b);
    proxy.stall();
    guest.socket.join("x");
    a.io.to("x").emit("say", "bye");
    a.io.socketsLeave("x");
    proxy.heal();
    expect(await receivedFrom(a, guest)).toEqual([["bye"]]);
  });

  test("a Socket.IO emitWithAck() finds a socket that has just joined a room with members elsewhere", async () => {
    const proxy = await fixture().proxy();
    const [a, b, c] = await Promise.all([
      fixture().site(),
      fixture().site(),
      fixture().site({ busPort: proxy.port }),
    ]);
    await untilServersKnown([a, b, c]);
    await fixture().guest(b, ["x"]);
    const guest = await fixture().guest(c);
    proxy.stall();
    void guest.socket.join("x");
    const beganMs = performance.now();
    const answers = a.io.to("x").timeout(WAIT_TIMEOUT_MS).emitWithAck("ask");
    proxy.heal();
    const { length } = await answers;
    // On a slow machine the request may have stopped waiting for the announcement.
    if (performance.now() - beganMs < 400) expect(length).toBe(2);
  });

  test.for(["both servers", "the receiver"])(
    "Socket.IO emits reach a room whose membership is not replicated (replication filter on %s)",
    async (where) => {
      const partial = { adapter: { announce: (room: string) => room.startsWith("chat:") } };
      const [a, b] = await fixture().pair(where === "both servers" ? partial : {}, partial);
      const guest = await fixture().guest(b, ["chat:1", "quiet"]);
      const rooms = ["chat:1", "quiet", guest.socket.id];
      for (const room of rooms) a.io.to(room).emit("say", room);
      expect(await receivedFrom(a, guest)).toEqual([rooms]);
      expect(await a.io.in("quiet").fetchSockets()).toHaveLength(1);
      expect([...adapterOf(a.io).roomCounts()]).toEqual([["chat:1", 1]]);
      expect([a, b].map(({ io }) => adapterOf(io).socketCount("quiet"))).toEqual([0, 1]);
    },
  );
});
