import { beforeEach, expect, test } from "vitest";
import type { ClusterNode, Presences } from "../../../../../src/index.ts";
import { type Served, serveWithoutSockets } from "../../../../support/channels/channels-connection.ts";
import { Shells } from "../../../../support/clusters/shells.ts";

let shells: Shells;
let a: ClusterNode;
let here: Served;

beforeEach(async () => {
  shells = new Shells("feeds");
  a = await shells.start("a");
  here = serveWithoutSockets(a, { limits: { outboundBytes: 8_192 } });
});

const track = (key: string, meta: object = {}) => here.services.presence.track(a.spawn(), "lobby", key, meta);

async function join(id: string, served = here) {
  const client = served.connect({ id });
  client.send("1", "1", "lobby", "phx_join", {});
  await shells.run(200);
  return client;
}

/** Applies the frames as the client does, and checks that each diff applies. Returns the keys that are present. */
function replay(frames: readonly (readonly unknown[])[]): string[] {
  const keysByRef = new Map<string, string>();
  const metasOf = (presences: Presences) =>
    Object.entries(presences).flatMap(([key, { metas }]) =>
      metas.map(({ phx_ref }) => [phx_ref, key] as const),
    );
  const [state, ...diffs] = frames.filter((frame) => String(frame[3]).startsWith("presence_"));
  expect(state?.[3]).toBe("presence_state");
  for (const [ref, key] of metasOf(state?.[4] as Presences)) keysByRef.set(ref, key);
  for (const diff of diffs) {
    const { joins, leaves } = diff[4] as { joins: Presences; leaves: Presences };
    for (const [ref, key] of metasOf(joins)) {
      expect(keysByRef.has(ref)).toBe(false);
      keysByRef.set(ref, key);
    }
    for (const [ref] of metasOf(leaves)) expect(keysByRef.delete(ref)).toBe(true);
  }
  return [...keysByRef.values()].sort();
}

test("every client gets an initial presence list that is consistent with later diffs", async () => {
  const there = serveWithoutSockets(await shells.start("b"));
  const { processes, watches } = a.stats();
  const ann = await join("ann");
  const [bob, eve] = await Promise.all([join("__proto__", there), join("eve")]);
  expect(a.stats().watches).toBe(watches + 1);
  expect(replay(bob.transport.take())).toEqual(["__proto__", "ann", "eve"]);
  bob.connection.closed();
  ann.send("1", "2", "lobby", "become", { as: 4 });
  await shells.run(200);
  for (const { connection, transport } of [ann, eve]) {
    expect(replay(transport.take())).toEqual(["ann", "eve"]);
    connection.closed();
  }
  await shells.run(100);
  expect(a.stats()).toMatchObject({ processes, watches });
  expect(replay((await join("late")).transport.take())).toEqual(["late"]);
});

test("unsubscribing twice from presence updates does not affect other clients", async () => {
  const calls: string[] = [];
  const left = here.services.presenceFeeds.subscribe("lobby", {
    state: () => calls.push("state"),
    diff: () => calls.push("diff"),
  });
  const { transport } = await join("ann");
  left.leave();
  left.leave();
  left.start();
  track("bob");
  await shells.run(100);
  expect([calls, replay(transport.take())]).toEqual([[], ["ann", "bob"]]);
});

test("a presence that JSON cannot encode is left out and logged", async () => {
  track("odd", { n: 1n });
  const { transport } = await join("ann");
  track("odder", { n: 1n });
  await shells.run(100);
  expect(replay(transport.take())).toEqual(["ann"]);
  expect(here.problems).toHaveLength(2);
});

test("a presence state larger than outboundBytes closes the channel but not the connection", async () => {
  for (let index = 0; index < 100; index += 1) track(`k${index}`, { text: "x".repeat(100) });
  const { transport } = await join("ann");
  expect([transport.takeEvents(), transport.closes]).toEqual([["phx_reply", "phx_error"], []]);
  expect(here.problems).toEqual([expect.stringMatching(/The frame for presence_state has 1\d{4} bytes/)]);
});

test("the full presence list is sent instead of a diff that exceeds the outbound size limit", async () => {
  const { presence } = here.services;
  const process = a.spawn();
  presence.track(process, "lobby", "long", { text: "x".repeat(5_000) });
  const { transport } = await join("ann");
  transport.take();
  presence.update(process, "lobby", "long", { text: "y".repeat(5_000) });
  await shells.run(100);
  expect(transport.takeEvents()).toEqual(["presence_state"]);
  track("longer", { text: "x".repeat(5_000) });
  await shells.run(100);
  presence.update(process, "lobby", "long", { text: "z".repeat(5_000) });
  await shells.run(100);
  expect(transport.takeEvents()).toEqual(["presence_diff", "phx_error"]);
});

test("a channel join that exceeds the node's limit on presence watches fails without leaks", async () => {
  const node = await shells.start("full", { limits: { watches: 2 } });
  const full = serveWithoutSockets(node);
  full.services.presence.watch("other");
  const { processes } = node.stats();
  const { transport } = await join("ann", full);
  expect(transport.take()).toMatchObject([
    ["1", "1", "lobby", "phx_reply", { response: { reason: "join crashed" } }],
  ]);
  expect(full.app.stats()).toMatchObject({ channels: 0, topics: 0, errors: 1 });
  expect(node.stats()).toMatchObject({ processes, watches: 2 });
});

test('with routing "bus", a join is answered together with its list, also while a node hangs', async () => {
  const options = { name: "routed", routing: "bus" } as const;
  const [b, c] = await shells.startAll("b", "c");
  const [near, far] = [a, b, c].map((node) => serveWithoutSockets(node, options));
  await join("gil", far);
  const heal = shells.network.cut([["c"], ["a", "b"]], { blackHole: true });
  const { transport } = await join("bob", near);
  const frames: (readonly unknown[])[] = [];
  await shells.eventually(() => frames.push(...transport.take()) > 0);
  expect(frames[0]?.[3]).toBe("phx_reply");
  expect(replay(frames)).toEqual(["bob", "gil"]);
  heal();
});
