import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { Server } from "socket.io";
import { io } from "socket.io-client";
import { expect, test } from "vitest";
import { z } from "zod";
import { createChannels } from "../../../src/channels.ts";
import { connect } from "../../../src/channels-client.ts";
import { startService } from "../../../src/http.ts";
import { type ClusterNode, defineObject } from "../../../src/index.ts";
import { type AdapterOptions, adapterOf, createAdapter } from "../../../src/socket-io.ts";
import type { Simulation } from "../../../src/testing.ts";
import { onThreeNodes } from "../node/three-nodes.ts";

async function listen() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  return { server, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };
}

function channelsOf(node: ClusterNode, sim: Simulation, history: boolean) {
  return createChannels(node, { connect: () => ({ id: "ann" }), store: sim.objects }).channel("room", {
    history,
    join: () => true,
    emits: { said: z.object({ text: z.string() }) },
  });
}

/** Joins a client on `node`, and records its statuses and events. */
async function joinRoom(node: ClusterNode, sim: Simulation, history: boolean) {
  const { server, url } = await listen();
  const app = channelsOf(node, sim, history).attach(server);
  const client = connect<typeof app>(`${url}/socket`);
  const room = client.channel("room");
  const seen: string[] = [];
  room.on("said", ({ text }) => seen.push(text));
  room.on("reset", () => seen.push("reset"));
  room.subscribe(({ status }) => seen.push(status));
  await sim.sleep(3_000);
  seen.length = 0;
  return { app, client, seen };
}

/** Starts a Socket.IO server on each node, and connects a client to the first. */
async function startSocketIo(near: ClusterNode, far: ClusterNode, sim: Simulation, options: AdapterOptions) {
  const { server, url } = await listen();
  new Server(server, { adapter: createAdapter(near, options) }).on("connection", (socket) =>
    socket.join("room"),
  );
  const sender = new Server(createServer(), { adapter: createAdapter(far, options) });
  const client = io(url, { transports: ["websocket"] });
  const seen: string[] = [];
  client.on("said", (text) => seen.push(text)).on("disconnect", () => seen.push("disconnect"));
  await sim.sleep(2_000);
  return { client, seen, sender };
}

test.each([
  { history: false, expected: ["stale", "live", "after"] },
  { history: true, expected: ["during", "stale", "live", "after"] },
])("a channel's client joins again after a split (history: $history)", ({ history, expected }) =>
  onThreeNodes(async ([a, b, c], sim) => {
    const { client, seen } = await joinRoom(a, sim, history);
    const room = channelsOf(b, sim, history).to("room");
    sim.partition([a], [b, c]);
    await sim.sleep(20_000);
    await room.broadcast("said", { text: "during" });
    sim.heal();
    await sim.sleep(15_000);
    await room.broadcast("said", { text: "after" });
    await sim.sleep(5_000);
    expect(seen).toEqual(expected);
    client.close();
  }),
);

test("a channel's history replays a broadcast, but not a send", () =>
  onThreeNodes(async ([a], sim) => {
    const { app, client, seen } = await joinRoom(a, sim, true);
    await app.disconnect("ann");
    await app.to("room").send("ann", "said", { text: "send" });
    await app.to("room").broadcast("said", { text: "broadcast" });
    await sim.sleep(5_000);
    expect(seen).toEqual(["stale", "live", "broadcast"]);
    client.close();
  }));

test("a live object's args must be synchronous", () =>
  onThreeNodes(async ([a], sim) => {
    const Box = defineObject("box", { state: () => 1, calls: {}, reads: { look: (state) => state } });
    a.host(Box);
    const { server, url } = await listen();
    const logger = { debug() {}, info() {}, warn() {}, error() {} };
    const app = createChannels(a, { connect: () => ({ id: "ann" }), logger })
      .live("sync:*", Box, { join: () => true, read: "look", args: () => [] })
      .live("async:*", Box, { join: () => true, read: "look", args: (async () => []) as never })
      .attach(server);
    const client = connect<typeof app>(`${url}/socket`);
    const handles = [client.live("sync:1"), client.live("async:1")];
    for (const handle of handles) handle.subscribe(() => {});
    await sim.sleep(3_000);
    expect(handles.map((handle) => handle.get().status)).toEqual(["live", "stale"]);
    client.close();
  }));

test.each([
  { splitMs: 100_000, expected: ["during", "after"], reports: 0 },
  { splitMs: 140_000, expected: ["after"], reports: 2 },
])("Socket.IO reports $reports errors after a split of $splitMs ms", ({ splitMs, expected, reports }) =>
  onThreeNodes(async ([a, b, c], sim) => {
    const errors: unknown[] = [];
    const { client, seen, sender } = await startSocketIo(a, b, sim, {
      onError: (error) => errors.push(error),
    });
    sim.partition([a], [b, c]);
    sender.emit("said", "during");
    await sim.sleep(splitMs);
    sim.heal();
    await sim.sleep(15_000);
    sender.emit("said", "after");
    await sim.sleep(1_000);
    expect(seen).toEqual(expected);
    expect(errors).toMatchObject(Array(reports).fill({ limit: "peerTimeoutMs" }));
    client.close();
  }),
);

test("Socket.IO loses the buffered events of a crashed server without a signal", () =>
  onThreeNodes(async ([a, b], sim) => {
    const errors: unknown[] = [];
    const { client, seen, sender } = await startSocketIo(a, b, sim, {
      onError: (error) => errors.push(error),
    });
    sim.disconnect(b);
    sender.emit("said", "buffered");
    sim.kill(b);
    await sim.sleep(15_000);
    expect({ errors, seen }).toEqual({ errors: [], seen: [] });
    client.close();
  }));

test.each([
  { kind: "synchronous", announce: () => false, count: 0 },
  { kind: "async", announce: (async () => false) as never, count: 1 },
])("Socket.IO's announce can hide a room only if it is synchronous ($kind)", ({ announce, count }) =>
  onThreeNodes(async ([a, b], sim) => {
    const { client, sender } = await startSocketIo(a, b, sim, { announce });
    expect(adapterOf(sender).socketCount("room")).toBe(count);
    client.close();
  }),
);

test("an HTTP session that expires loses its unread events", () =>
  onThreeNodes(async ([a, b], sim) => {
    const service = await startService(a, { port: 0, tokens: false });
    const opened = await fetch(`${service.url}/v1/sessions`, { method: "POST" });
    const { pid, session, ttlMs } = (await opened.json()) as { pid: never; session: string; ttlMs: number };
    b.send(pid, "hello");
    await sim.sleep(ttlMs + 5_000);
    const events = await fetch(`${service.url}/v1/sessions/${session}/events`);
    expect(await events.json()).toMatchObject({ code: "NO_SUCH_SESSION" });
    await service.close();
  }));
