import { inspect } from "node:util";
import { expect, test } from "vitest";
import { defineObject } from "../../../../../src/features/objects/define.ts";
import { encodeState, packState } from "../../../../../src/features/objects/host/activation/record.ts";
import { TOGETHER_DIFFERS } from "../../../../../src/features/objects/host-meta.ts";
import {
  CALL,
  FIND,
  FULL,
  HANDOVER,
  MOVED,
  NO_METHOD,
  NOT_OWNER,
  NOT_STARTED,
  PROBE,
  REPORT,
  RETURNED,
  UNWATCH,
  VALUE,
  WAKE,
} from "../../../../../src/features/objects/messages.ts";
import { bitsOf, shardOf } from "../../../../../src/features/objects/shards.ts";
import { memoryObjects } from "../../../../../src/features/objects/stores/memory.ts";
import type { HostOptions } from "../../../../../src/features/objects/types.ts";
import type { Pid } from "../../../../../src/kernel/ids.ts";
import { pause } from "../../../../../src/kernel/time/clock.ts";
import type { NodeOptions } from "../../../../../src/node/options.ts";
import { Shells } from "../../../../support/clusters/shells.ts";

const SHARD = shardOf("tally", "all");
const callOf = (key: string, method: string, arg: unknown = 0, rest: object = {}) =>
  Object.assign([CALL, key, method, encodeState([arg]).bytes, undefined, []], rest);
const handoverOf = (state: unknown) => [
  HANDOVER,
  SHARD,
  [["x", { version: 1, state: packState(encodeState(state).bytes, undefined).bytes }]],
];

/** One host, whose objects share a shard. A start takes 100 ms, and fails for the key "broken". */
async function setUp(parts: object = {}, options: HostOptions = {}, limits: NodeOptions["limits"] = {}) {
  const shells = new Shells("host messages");
  const node = await shells.start("a", { limits });
  const pids: Pid[] = [];
  const Tally = defineObject("tally", {
    state: () => 1,
    together: () => "all",
    calls: { work: (_self, ms: number) => pause(shells.clock, ms) },
    reads: { get: (state) => state },
    async onStart(self) {
      pids.push(self.pid);
      await pause(shells.clock, 100);
      if (self.key === "broken") throw new Error("broken");
    },
    ...parts,
  });
  const host = node.host(Tally, options);
  await shells.run(10);
  const pid = node.groups.members("objects:tally")[0]?.pid as Pid;
  const send = (request: unknown) => node.call(pid, request);
  const ask = (request: unknown) => shells.until(send(request));
  /** Adds a member that claims the shard, but takes no others. */
  const addOwner = async (meta: object = {}) => {
    const requests: unknown[] = [];
    const process = node.spawn((request) => void requests.push(request));
    node.groups.join("objects:tally", process, { meta: { shards: bitsOf([SHARD]), deployment: 0, ...meta } });
    await shells.run(10);
    return requests;
  };
  const warnings = () => shells.log.filter(({ level }) => level === "warn");
  return { addOwner, ask, host, node, pid, pids, send, shells, warnings };
}

test("a pid lookup waits for a starting object, and never starts one", async () => {
  const { ask, pids, send, shells } = await setUp();
  expect(await ask([FIND, "x"])).toEqual([VALUE, undefined]);
  for (const key of ["x", "broken"]) expect(await ask(callOf(key, WAKE))).toEqual([VALUE, undefined]);
  await shells.run(50);
  const found = await shells.until(Promise.all(["x", "broken", "y"].map((key) => send([FIND, key]))));
  expect([...found, await ask([FIND, "x"])]).toEqual(
    [pids[0], undefined, undefined, pids[0]].map((pid) => [VALUE, pid]),
  );
  expect(pids).toHaveLength(2);
});

test("a host redirects all requests for a shard that another host owns", async () => {
  const { addOwner, ask, pids } = await setUp();
  await addOwner();
  const queued = callOf("x", "get", 0, { 6: 1, 7: 4 });
  const replies = [await ask([FIND, "x"]), await ask([PROBE, "x", {}]), await ask(queued), await ask(queued)];
  expect([replies, pids]).toEqual([[[], [], [5], [6]].map((count) => [NOT_OWNER, SHARD, ...count]), []]);
});

test("a host passes a due alarm on to the shard's current owner", async () => {
  const store = Object.assign(memoryObjects(), {
    dueShards: async () => [SHARD],
    due: async () => ["bad", "x"].map((key) => ({ key, atMs: 0 })),
  });
  const together = (key: string) => (key === "bad" ? 1 : "all");
  const { addOwner, pids, shells, warnings } = await setUp({ together, onAlarm: () => undefined }, { store });
  const requests = await addOwner();
  await shells.run(1_100);
  expect([requests, pids]).toMatchObject([[[CALL, "x", WAKE, { length: 0 }, undefined, []]], []]);
  expect(warnings()).toMatchObject([
    { details: { object: "tally", error: expect.stringContaining("together") } },
  ]);
});

test.each([
  ["warns of a peer that has none", false, [TOGETHER_DIFFERS]],
  ["does not warn of a peer that has one too", true, []],
])("a host with a store and a together() sharding function %s", async (_, hasTogether, expected) => {
  const { addOwner, warnings } = await setUp({}, { store: memoryObjects() });
  await addOwner({ isAble: true, isStored: true, hasTogether });
  expect(warnings().map(({ message }) => message)).toEqual(expected);
});

test("a host refuses a watch request that names a mutating method, and starts no object", async () => {
  const { ask, pids } = await setUp();
  const reply = await ask(callOf("x", "work", 0, { 9: ["w", undefined, 0] }));
  expect([reply, pids]).toEqual([[NO_METHOD, ["work", "get"]], []]);
});

test.each([
  ["starting", 50],
  ["busy", 150],
])("a client's queued call can be cancelled while its object is %s", async (_, afterMs) => {
  const { ask, send, shells } = await setUp();
  const calls = ["first", "second"].map((name) => send(callOf("x", "work", 500, { 12: [name, []] })));
  await shells.run(afterMs);
  expect(await ask([UNWATCH, "x", "second"])).toEqual([VALUE, undefined]);
  expect(await shells.until(Promise.all(calls))).toEqual([
    [RETURNED, expect.anything()],
    [MOVED, "none", true],
  ]);
});

test("a starting object refuses calls beyond the mailbox limit", async () => {
  const { send, shells } = await setUp({}, {}, { mailbox: 2 });
  const calls: Promise<unknown>[] = [];
  for (let call = 0; call < 3; call += 1) {
    calls.push(send(callOf("x", "get")));
    await shells.run(10);
  }
  expect(await shells.until(Promise.all(calls))).toEqual([
    [VALUE, 1],
    [VALUE, 1],
    [FULL, "mailbox", 2],
  ]);
});

test("a host refuses calls beyond the mailbox limit while it waits for its store", async () => {
  const store = Object.assign(memoryObjects(), {
    claim: () => new Promise(() => {}),
    due: () => new Promise(() => {}),
  });
  const { node, send, shells } = await setUp({}, { store }, { mailbox: 1 });
  const first = send(callOf("x", "get"));
  await shells.run(10);
  expect(await shells.until(send(callOf("y", "get")))).toEqual([FULL, "mailbox", 1]);
  expect(await shells.until(first)).toMatchObject([
    NOT_STARTED,
    { message: expect.stringContaining("has not answered this host") },
  ]);
  expect(node.stats().objects.byType["tally"]).toMatchObject({ refusals: { mailbox: 1 }, mailboxBytes: 0 });
});

test("a host counts refused starts, and reports the object whose start failed", async () => {
  const { ask, host, node, pids } = await setUp({}, { maxObjects: 1 });
  const replies: unknown[] = [];
  for (const key of ["broken", "broken", "x", "y"]) replies.push(await ask(callOf(key, "work")));
  const failed = [NOT_STARTED, { message: "broken" }];
  expect(replies).toMatchObject([failed, failed, [RETURNED, {}], [FULL, "maxObjects", 1]]);
  expect([pids.length, node.stats().objects]).toMatchObject([2, { starts: 1, refusedStarts: 3 }]);
  expect(await ask([REPORT])).toMatchObject([
    VALUE,
    { active: 1, failing: [{ key: "broken", times: 1, reason: "broken" }] },
  ]);
  expect(inspect(host)).toMatch(/ObjectHost.*type: 'tally', shards: 1/s);
});

const merge = (mine: number, theirs: number): number => mine * 10 + theirs;

test.each([
  ["an inactive object merges", { merge }, undefined, 23],
  ["a starting object merges", { merge }, 50, 123],
  ["a running object merges", { merge }, 200, 123],
  ["an inactive object without merge keeps the first of", {}, undefined, 2],
  ["a running object without merge ignores", {}, 200, 1],
])("%s the states that it receives from another node", async (_, parts, startedMs, expected) => {
  const { ask, shells, warnings } = await setUp(parts);
  if (startedMs !== undefined) await ask(callOf("x", WAKE));
  await shells.run(startedMs ?? 0);
  for (const state of [2, 3]) expect(await ask(handoverOf(state))).toEqual([VALUE, undefined]);
  await ask(callOf("x", "work"));
  expect([await ask(callOf("x", "get")), warnings()]).toEqual([[VALUE, expected], []]);
});

const validate = (value: unknown) => (value === 2 ? { issues: [{ message: "not two" }] } : { value });

test.each([
  ["merge returns nothing", { merge: () => undefined }, "merge() returned undefined"],
  [
    "the other state fails the schema",
    { merge, schema: { "~standard": { version: 1, vendor: "test", validate } } },
    "not two",
  ],
])("an object keeps its state and logs a warning if %s", async (_, parts, error) => {
  const { ask, warnings } = await setUp(parts);
  for (const request of [callOf("x", "work"), handoverOf(2), callOf("x", "work")]) await ask(request);
  expect(await ask(callOf("x", "get"))).toEqual([VALUE, 1]);
  expect(warnings()).toMatchObject([
    { details: { object: "tally", key: "x", error: expect.stringContaining(error) } },
  ]);
});

test("an object that ends itself in onStart is stopped, and the call that started it is redirected", async () => {
  const reasons: string[] = [];
  const { ask } = await setUp({
    onStart: (self: { end(): void }) => self.end(),
    onStop: (_: unknown, why: string) => void reasons.push(why),
  });
  expect([await ask(callOf("x", "work")), reasons]).toEqual([[NOT_OWNER, SHARD], ["ended"]]);
  expect(await ask([REPORT])).toMatchObject([VALUE, { active: 0, failing: [] }]);
});

test("a state handed over to an object that then ends itself is merged after its restart", async () => {
  const quit = (self: { end(): void }): Promise<void> =>
    pause(world.shells.clock, 500).then(() => self.end());
  const world = await setUp({ merge, calls: { quit } });
  const quitting = world.send(callOf("x", "quit"));
  await world.shells.run(200);
  const late = world.node.call(world.pid, callOf("x", "quit"), { timeoutMs: 100 }).catch(() => undefined);
  await world.ask(handoverOf(2));
  await world.shells.until(Promise.all([quitting, late]));
  await world.shells.run(1_000);
  expect([await world.ask(callOf("x", "get")), world.pids.length]).toEqual([[VALUE, 12], 2]);
  expect(world.node.stats().objects).toMatchObject({ starts: 2, byType: { tally: { mailboxBytes: 0 } } });
});

test("a stopped node aborts an object that is still starting", async () => {
  const signals: AbortSignal[] = [];
  const onStart = ({ signal }: { signal: AbortSignal }) =>
    new Promise((resolve) => {
      signals.push(signal);
      signal.addEventListener("abort", resolve);
    });
  const { ask, node, shells } = await setUp({ onStart });
  await ask(callOf("x", WAKE));
  await shells.run(50);
  expect(signals.map(({ aborted }) => aborted)).toEqual([false]);
  await shells.until(node.stop());
  expect(signals.map(({ aborted }) => aborted)).toEqual([true]);
});
