import { Server } from "socket.io";
import { expect, test } from "vitest";
import { eventually } from "../../../support/eventually.ts";
import { fixturePerTest, next, receivedFrom, roundTrip, type TestServer } from "./fixture.ts";

const fixture = fixturePerTest();

/** With recovery, Socket.IO passes `socket.emit` to the adapter, as an emit to the socket's own room. */
const LARGE_SITE = {
  adapter: { announce: (room: string) => room.startsWith("chat:") },
  server: { connectionStateRecovery: {} },
};

/**
 * Has Socket.IO patch the adapters of this process as it does for uWebSockets.js, until the next `io.close()`. The topics of
 * uWebSockets.js are added to the server's own WebSockets. Returns the messages that were published to a subscriber.
 */
function imitateUWebSockets({ io }: TestServer): unknown[] {
  const published: unknown[] = [];
  const subscribers: { topics: Set<string>; send(message: unknown): void }[] = [];
  io.engine.prependListener("connection", ({ transport: { socket } }) => {
    const topics = new Set<string>();
    Object.assign(socket, { subscribe: topics.add.bind(topics), unsubscribe: topics.delete.bind(topics) });
    subscribers.push({ topics, send: (message) => socket.send(message) });
  });
  const app = {
    any: () => app,
    ws: () => app,
    publish(topic: string, message: unknown): void {
      for (const { send } of subscribers.filter(({ topics }) => topics.has(topic))) {
        published.push(message);
        send(message);
      }
    },
  };
  new Server({ serveClient: false }).attachApp(app);
  return published;
}

test("socket.emit() to a local Socket.IO client is not forwarded to other servers", async () => {
  const [a, b] = await fixture().pair(LARGE_SITE);
  const guest = await fixture().guest(a);
  const [before, text] = [b.traffic.bytes, "x".repeat(200_000)];
  guest.socket.emit("say", text);
  expect(await receivedFrom(a, guest)).toEqual([[text]]);
  // Heartbeats still cause some traffic.
  expect(b.traffic.bytes - before).toBeLessThan(text.length);
});

test("an emit to a Socket.IO socket id also reaches remote sockets in the room of that name", async () => {
  const [a, b] = await fixture().pair(LARGE_SITE);
  const owner = await fixture().guest(a);
  const follower = await fixture().guest(b, [owner.socket.id]);
  a.io.to(owner.socket.id).emit("say", "both");
  expect(await receivedFrom(a, owner, follower)).toEqual([["both"], ["both"]]);
});

test("a Socket.IO room emit right after socketsJoin() arrives before later emits", async () => {
  const [a, b] = await fixture().pair();
  const guest = await fixture().guest(b);
  a.io.socketsJoin("x");
  a.io.to("x").emit("say", "to the room");
  a.io.emit("say", "to all");
  expect(await receivedFrom(a, guest)).toEqual([["to the room", "to all"]]);
});

// The patch applies to the whole process, so no test of this file may be concurrent.
test("local and remote Socket.IO emits reach the clients of a server that runs on uWebSockets.js", async () => {
  const [a, b] = await fixture().pair();
  const published = imitateUWebSockets(a);
  const guests = [await fixture().guest(a, ["x"]), await fixture().guest(a)];
  for (const [name, from] of Object.entries({ a, b })) {
    from.io.emit("say", `${name} to all`);
    from.io.to("x").emit("say", `${name} to x`);
    from.io.except("x").emit("say", `${name} except x`);
    await roundTrip(from);
  }
  expect(await receivedFrom(b, ...guests)).toEqual([
    ["a to all", "a to x", "b to all", "b to x"],
    ["a to all", "a except x", "b to all", "b except x"],
  ]);
  // Socket.IO sends the emits with `except` to each socket itself.
  expect(published).toHaveLength(6);
  expect([...a.errors, ...b.errors]).toEqual([]);
});

test("a Socket.IO client on a uWebSockets.js server still gets broadcasts after recovering its session", async () => {
  const site = await fixture().site({ server: { connectionStateRecovery: {} } });
  imitateUWebSockets(site);
  const { client, heard } = await fixture().guest(site, ["x"]);
  site.io.emit("say", "before");
  await eventually(() => heard.length === 1);
  client.io.engine.close();
  await eventually(() => site.io.sockets.sockets.size === 0);
  await next(client.connect(), "connect");
  site.io.emit("say", "to all");
  site.io.to("x").emit("say", "to x");
  await site.io.sockets.sockets.get(client.id ?? "")?.emitWithAck("ask");
  expect([client.recovered, heard]).toEqual([true, ["before", "to all", "to x"]]);
});
