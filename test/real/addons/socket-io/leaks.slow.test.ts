import { expect, test } from "vitest";
import { adapterOf } from "../../../../src/socket-io.ts";
import { eventually } from "../../../support/eventually.ts";
import { collectGarbage } from "../../../support/memory/heap.ts";
import { fixturePerTest, next, range, roundTrip } from "./fixture.ts";

const fixture = fixturePerTest();

test("the Socket.IO adapter leaks no memory for closed namespaces and sockets", async () => {
  const [a, b] = await fixture().pair({ server: { cleanupEmptyChildNamespaces: true } });
  const remains: WeakRef<object>[] = [];
  b.io.of(/^\/team-/).on("connection", (socket) => {
    remains.push(new WeakRef(socket), new WeakRef(socket.nsp.adapter));
    socket.join(["shared", `user:${socket.id}`]);
  });
  const { client } = await fixture().guest(b);
  const names = range(1_000).map((index) => `/team-${index}`);
  const sockets = names.map((name) => client.io.socket(name));
  await Promise.all(sockets.map((socket) => next(socket, "connect")));
  await roundTrip(a);
  const observers = names.map((name) => adapterOf(a.io.of(name)));
  expect(observers.filter((adapter) => adapter.roomCounts().size !== 3)).toEqual([]);
  for (const socket of sockets) socket.close();
  await eventually(() => b.io._nsps.size === 1);
  await roundTrip(a);
  for (const adapter of observers)
    expect([await adapter.serverCount(), adapter.roomCounts().size]).toEqual([1, 0]);
  for (const { io } of [a, b]) await eventually(() => adapterOf(io).stats().bufferedBytes === 0);
  collectGarbage();
  // The JavaScript engine may still hold the last few objects.
  expect(remains.filter((reference) => reference.deref()).length).toBeLessThan(10);
});
