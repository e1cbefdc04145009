import { immutableJSONPatch } from "immutable-json-patch";
import { expect, test } from "vitest";
import { z } from "zod";
import { LiveObjects } from "../../../../../src/addons/channels/live/live-objects.ts";
import { patchBetween } from "../../../../../src/addons/channels/live/patch.ts";
import { checked, defineObject } from "../../../../../src/features/objects/define.ts";
import { startCluster } from "../../../features/objects/cluster.ts";
import { feedParts, owner } from "../feed-parts.ts";

const TODOS = Array.from({ length: 1_000 }, (_, id) => ({ id, text: `todo ${id}`, done: false }));

const Box = defineObject("box", {
  state: () => ({ value: 0 as unknown }),
  calls: {
    set(self, value: unknown) {
      self.state.value = value;
    },
  },
  reads: {
    value({ value }) {
      if (value === "secret") throw Object.assign(new Error("no"), { code: "REFUSED" });
      return value;
    },
  },
});

/** Returns a function that sets a live value, and returns the frames that a client gets for it. */
async function start(seed: string) {
  const { nodes, shells } = await startCluster(seed, "a");
  const [node] = nodes;
  node.host(Box);
  const frames: [event: string, json?: string][] = [];
  const live = new LiveObjects({ ...feedParts(node, shells.clock), limits: { outboundBytes: 100_000 } });
  live
    .subscribe(
      { type: Box, key: "x", read: "value", args: [], calls: [] },
      { owner, push: (event, json) => frames.push([event, json]), refuse: () => frames.push(["refused"]) },
    )
    .start();
  await shells.run(1_000);
  return async (value: unknown) => {
    frames.length = 0;
    await shells.until(node.object(Box, "x").set(value));
    await shells.run(50);
    return frames;
  };
}

test("checking off one of 1,000 todos sends the client an update of at most 200 bytes", async () => {
  const set = await start("tick");
  await set(TODOS);
  const frames = await set(TODOS.map((todo) => ({ ...todo, done: todo.id === 500 })));
  expect(frames).toEqual([["patch", expect.stringMatching(/^.{1,120}$/)]]);
});

test("the server sends the whole value when a patch would be longer", async () => {
  const set = await start("shift");
  await set(TODOS);
  expect(await set(TODOS.slice(1))).toEqual([["value", expect.any(String)]]);
});

test.each([
  ["a date", { at: new Date(0) }],
  ["a map", new Map()],
  ["a value beyond outboundBytes", "x".repeat(100_000)],
])("a client is told that its copy is stale when the new value cannot be sent: %s", async (_, value) => {
  const set = await start("stale");
  expect(await set(value)).toEqual([["stale", "{}"]]);
  expect(await set(0)).toEqual([["value", expect.stringContaining('"value":0')]]);
});

test("a client that may not read an object is refused and receives no data", async () => {
  const set = await start("refused");
  expect(await set("secret")).toEqual([["refused"]]);
});

test("a refused client that leaves does not end the object subscription of another client", async () => {
  const { nodes, shells } = await startCluster("shared", "a");
  const [node] = nodes;
  node.host(Box);
  const live = new LiveObjects({ ...feedParts(node, shells.clock), limits: { outboundBytes: 100_000 } });
  const join = async (value: unknown) => {
    await shells.until(node.object(Box, "x").set(value));
    const events: string[] = [];
    const subscription = live.subscribe(
      { type: Box, key: "x", read: "value", args: [], calls: [] },
      { owner, push: (event) => events.push(event), refuse: () => events.push("refused") },
    );
    subscription.start();
    await shells.run(1_000);
    return { events, leave: subscription.leave };
  };
  const refused = await join("secret");
  const accepted = await join(1);
  expect([refused.events, accepted.events]).toEqual([["refused"], ["value"]]);
  refused.leave();
  expect(live.size).toBe(1);
  accepted.leave();
  expect(live.size).toBe(0);
});

test("a client's queued calls to an object do not run after the client leaves the channel", async () => {
  const { nodes, shells } = await startCluster("left", "a");
  const [node] = nodes;
  const ran: string[] = [];
  const Notes = defineObject("notes", {
    state: () => ({}),
    calls: { add: checked(z.string(), (_self, text) => void ran.push(text)) },
    reads: { all: (state) => state },
  });
  node.host(Notes);
  const live = new LiveObjects({ ...feedParts(node, shells.clock), limits: { outboundBytes: 100_000 } });
  const subscription = live.subscribe(
    { type: Notes, key: "x", read: "all", args: [], calls: ["add"] },
    { owner, push() {}, refuse() {} },
  );
  subscription.start();
  await shells.run(1_000);
  for (const input of ["sent", "queued"]) void subscription.call({ name: "add", input }, { id: "ann" });
  // Lets the first call be sent. The second waits for its reply.
  await Promise.resolve();
  subscription.leave();
  await shells.run(1_000);
  expect(ran).toEqual(["sent"]);
});

test.each(["-", "__proto__", "constructor", "toJSON", "hasOwnProperty", "", "a/b", "~1", "0", "length"])(
  "JSON patches sent to browsers correctly update a property named %j",
  (key) => {
    const texts = ["", `,"${key}":1`, `,"${key}":{"a":1}`, `,"${key}":{"a":[2]}`].map((rest) =>
      JSON.stringify(JSON.parse(`{"long":"${"x".repeat(200)}"${rest}}`)),
    );
    for (const before of texts)
      for (const after of texts) {
        const ops = patchBetween(JSON.parse(before), JSON.parse(after), after);
        const patched = ops && JSON.stringify(immutableJSONPatch(JSON.parse(before), JSON.parse(ops)));
        expect(patched ?? after).toBe(after);
      }
    expect(Object.prototype).not.toHaveProperty("a");
  },
);

test("a channel sends the whole value instead of a patch when many entries change", () => {
  const ticked = (count: number) => TODOS.map((todo) => ({ ...todo, done: todo.id < count }));
  const patches = [50, 51].map((count) => patchBetween(TODOS, ticked(count), JSON.stringify(ticked(count))));
  expect(patches).toEqual([expect.any(String), undefined]);
});
