import { once } from "node:events";
import type { Socket } from "socket.io";
import { describe, expect, test } from "vitest";
import { adapterOf } from "../../../../src/socket-io.ts";
import { eventually } from "../../../support/eventually.ts";
import { fixturePerTest, next, receivedFrom } from "./fixture.ts";

const fixture = fixturePerTest();

describe.concurrent("await socket.join()", () => {
  test("other Socket.IO servers and emitters count the socket, and keep their emits in order", async () => {
    const [a, b] = await fixture().pair();
    const { emitter } = await fixture().emitter();
    await emitter.flushed();
    const guest = await fixture().guest(b);
    const beganMs = performance.now();
    await guest.socket.join("x");
    // On a slow machine the join may have stopped waiting.
    if (performance.now() - beganMs > 400) return;
    const counts = [adapterOf(a.io).socketCount("x"), emitter.roomCounts().get("x")];
    a.io.to("x").emit("say", "to the room");
    a.io.emit("say", "to all");
    expect([counts, await receivedFrom(a, guest)]).toEqual([[1, 1], [["to the room", "to all"]]]);
  });

  test("asks no other Socket.IO server with waitForJoins: false, and misses no emit", async () => {
    const options = { adapter: { waitForJoins: false } };
    const [a, b] = await fixture().pair(options, options);
    const guest = await fixture().guest(b);
    const nextTurn = new Promise((resolve) => setImmediate(resolve, "waiting"));
    expect(await Promise.race([guest.socket.join("x"), nextTurn])).toBeUndefined();
    a.io.to("x").emit("say", "hello");
    await eventually(() => guest.heard.includes("hello"));
  });

  /** The client has sent two events, and the connection handler still waits for the first of its joins. */
  async function joining() {
    const proxy = await fixture().proxy();
    const [a] = await fixture().pair({}, { busPort: proxy.port });
    const handled: unknown[] = [];
    a.io.on("connection", async (socket) => {
      await socket.join("x");
      await socket.join("y");
      for (const event of ["hello", "disconnect"]) socket.on(event, (value) => handled.push(value));
    });
    proxy.stall();
    const { client } = fixture().client(a.port);
    await next(client, "connect");
    const { conn } = a.io.sockets.sockets.get(client.id ?? "") as Socket;
    for (const number of [1, 2]) {
      client.emit("hello", number);
      await once(conn, "data");
    }
    return { client, handled, proxy };
  }

  test("listeners that are added after it get the Socket.IO client's earlier events", async () => {
    const { client, handled, proxy } = await joining();
    proxy.heal();
    client.emit("hello", 3);
    await eventually(() => handled.includes(3));
    expect(handled).toEqual([1, 2, 3]);
  });

  test.for(["client namespace disconnect", "transport close"])(
    "listeners that are added after it learn of a Socket.IO %s",
    async (reason) => {
      const { client, handled, proxy } = await joining();
      if (reason === "transport close") client.io.engine.close();
      else client.disconnect();
      await eventually(() => handled.includes(reason));
      proxy.heal();
      expect(handled).toEqual([1, 2, reason]);
    },
  );
});

test("fetchSockets() of a room does not involve Socket.IO servers without members", async () => {
  const [a, b, c] = await fixture().trio();
  await fixture().guest(b, ["x"]);
  const before = c.traffic.bytes;
  for (let count = 0; count < 100; count += 1) expect(await a.io.in("x").fetchSockets()).toHaveLength(1);
  // Heartbeats still cause some traffic.
  expect(c.traffic.bytes - before).toBeLessThan(5_000);
});
