import { getEventListeners } from "node:events";
import { inspect } from "node:util";
import { expect, test } from "vitest";
import { objectTypesOf } from "../../../../../src/api/overview.ts";
import { defineObject, objectNamed } from "../../../../../src/features/objects/define.ts";
import { groupOf } from "../../../../../src/features/objects/host-meta.ts";
import {
  FULL,
  type HostReply,
  MOVED,
  NO_METHOD,
  NOT_OWNER,
  NOT_STARTED,
  PARTLY_SAVED,
  VALUE,
} from "../../../../../src/features/objects/messages.ts";
import { shardOf } from "../../../../../src/features/objects/shards.ts";
import { Shells } from "../../../../support/clusters/shells.ts";
import { failureOf, startCluster } from "../cluster.ts";
import { scriptHost, startScripted, Thing } from "./scripted-host.ts";

const SENT_BACK: HostReply = [NOT_OWNER, shardOf("thing", "x")];
const AGE = 8;

test("each kind of failed object call gets the right error code and outcome", async () => {
  const { caller, reply } = await startScripted("outcomes");
  const cases: [HostReply, object][] = [
    [[NOT_STARTED, "why"], { code: "CALL_FAILED", cause: "why", outcome: "none" }],
    [[PARTLY_SAVED, "why"], { code: "CALL_FAILED", cause: "why", outcome: "unknown" }],
    [[FULL, "maxObjects", 7], { code: "LIMIT_EXCEEDED", limit: "maxObjects", allowed: 7, outcome: "none" }],
    [[FULL, "newLimit", 7], { message: expect.stringContaining("The node is full"), outcome: "none" }],
    [[FULL, "timeoutMs", 1], { limit: "timeoutMs", allowed: 900, outcome: "none" }],
    [[MOVED, "unsaved"], { code: "OBJECT_MOVED", outcome: "unsaved" }],
    [[MOVED, "unknown"], { code: "OBJECT_MOVED", outcome: "unknown" }],
    [[NO_METHOD, ["a", "b"]], { code: "INVALID_ARGUMENT", expected: "one of a, b", outcome: "none" }],
    // A reply code that only a newer release would send.
    [[99] as never, { code: "OBJECT_MOVED", outcome: "unknown" }],
  ];
  for (const [answer, error] of cases) {
    const failure = failureOf(caller.object(Thing, "x", { timeoutMs: 900 }).run());
    await reply(answer);
    expect(await failure).toMatchObject(error);
  }
  expect(caller.stats().calls.object).toEqual({
    calls: cases.length,
    failures: { CALL_FAILED: 2, LIMIT_EXCEEDED: 3, OBJECT_MOVED: 3, INVALID_ARGUMENT: 1 },
  });
});

test("a retry tells the owner how long ago the first possibly successful attempt was sent", async () => {
  const { caller, host, reply } = await startScripted("age");
  const answer = caller.object(Thing, "x", { id: "1" }).run();
  for (const outcome of ["unsaved", "unknown", "unsaved"] as const) await reply([MOVED, outcome], 980);
  await reply([VALUE, "done"]);
  expect(await answer).toBe("done");
  const seconds = host.requests.map((request) => Math.round(Number(request[AGE]) / 1_000));
  expect(seconds).toEqual([Number.NaN, Number.NaN, 1, 2]);
});

test("an object call that is retried after a node failure includes the time since its first attempt", async () => {
  const { a, caller, host, shells } = await startScripted("gone");
  const failure = failureOf(caller.object(Thing, "x", { id: "1" }).run());
  await shells.run(100);
  host.process.exit();
  await shells.run(1_000);
  expect(caller.stats().pendingBytes).toBeGreaterThan(0);
  const next = scriptHost(a);
  await shells.run(100);
  expect(next.requests[0]?.[AGE]).toBeGreaterThan(1_000);
  next.reply([FULL, "mailbox", 1]);
  expect(await shells.until(failure)).toMatchObject({ limit: "mailbox", outcome: "unknown" });
});

test("a failed retry of a call always reports an unknown outcome", async () => {
  const { caller, host, reply } = await startScripted("marked");
  const failure = failureOf(caller.object(Thing, "x", { id: "1", ageMs: 7_000 }).run());
  await reply([FULL, "mailbox", 1]);
  expect(await failure).toMatchObject({ outcome: "unknown" });
  expect(host.requests[0]?.[AGE]).toBeCloseTo(7_000);
});

test.each([
  ["reports that it had no effect", [], "none"],
  ["reports an unknown outcome if an earlier attempt may have run", [[MOVED, "unknown"]], "unknown"],
] as const)("a call that times out after a redirect %s", async (_label, before, outcome) => {
  const { caller, host, reply, shells } = await startScripted("sent back");
  const failure = failureOf(caller.object(Thing, "x", { id: "1", timeoutMs: 1_000 }).run());
  for (const answer of before) await reply(answer);
  await shells.run(before.length === 0 ? 950 : 730);
  host.reply(SENT_BACK);
  expect(await shells.until(failure, 60)).toMatchObject({ code: "TIMEOUT", outcome });
  expect([caller.stats().pendingBytes, caller.stats().objects.sentOn]).toEqual([0, 1]);
});

test("a call without a reply times out with an unknown outcome", async () => {
  const { caller, shells } = await startScripted("no reply");
  expect(await shells.until(failureOf(caller.object(Thing, "x", { timeoutMs: 700 }).run()))).toMatchObject({
    message: expect.stringMatching(/thing\("x"\)\.run\(\).*700.*may have changed/),
    outcome: "unknown",
  });
});

test("calls stay in order when their object moves to a new owner", async () => {
  const { a, caller, host, shells } = await startScripted("next owner");
  const call = (key: string) => failureOf(caller.object(Thing, "x", { id: key }).run());
  void call("first");
  await shells.run(50);
  a.groups.leave(groupOf("thing"), host.process);
  const next = scriptHost(a);
  await shells.run(50);
  void call("second");
  await shells.run(500);
  expect(next.requests).toEqual([]);
  host.reply(SENT_BACK);
  await shells.run(50);
  expect(next.requests.map((request) => request[4])).toEqual(["first", "second"]);
  next.reply([VALUE, 1], 0);
  next.reply([VALUE, 2], 1);
  await shells.run(50);
});

test("calls waiting for a node to serve their object count against the byte limit for pending requests", async () => {
  const shells = new Shells("pending");
  const a = await shells.start("a", { limits: { pendingBytes: 2 ** 20 } });
  const [aborted, kept] = [new AbortController(), new AbortController()];
  const call = ({ signal }: AbortController) =>
    failureOf(a.object(Thing, "x", { signal }).run("x".repeat(400_000)));
  const [first, second, third] = [call(aborted), call(kept), call(kept)];
  expect(await third).toMatchObject({ limit: "pendingBytes", outcome: "none" });
  aborted.abort("enough");
  expect(await first).toBe("enough");
  expect(Math.round(a.stats().pendingBytes / 400_000)).toBe(1);
  expect(await shells.until(second)).toMatchObject({
    message: expect.stringContaining('No node runs objects of type "thing"'),
    outcome: "none",
  });
  expect([a.stats().pendingBytes, getEventListeners(kept.signal, "abort")]).toEqual([0, []]);
  expect(await call(aborted)).toBe("enough");
});

test("an aborted call is not sent to a hosting node that appears later", async () => {
  const { nodes, shells } = await startCluster("aborted", "a");
  const controller = new AbortController();
  const failure = failureOf(nodes[0].object(Thing, "x", { signal: controller.signal }).run());
  await shells.run(10);
  controller.abort();
  const host = scriptHost(nodes[0]);
  await shells.run(500);
  expect([await failure, host.requests]).toEqual([controller.signal.reason, []]);
});

test("stopping a node fails its calls that are waiting for a hosting node", async () => {
  const { nodes, shells } = await startCluster("stop", "a");
  const failure = failureOf(nodes[0].object(Thing, "x", { timeoutMs: 60_000 }).run());
  await shells.run(10);
  await shells.until(nodes[0].stop());
  expect(await shells.until(failure, 100)).toMatchObject({ code: "BUS_CLOSED", outcome: "none" });
});

test("diagnostics list recently called object types that no node hosts", async () => {
  const { nodes, shells } = await startCluster("unhosted", "a");
  const [a] = nodes;
  const miss = (type: string) =>
    shells.until(failureOf(a.object(objectNamed<typeof Thing>(type), "x", { timeoutMs: 10 }).run()));
  const reported = async () => (await shells.until(objectTypesOf(a))).map(({ type }) => type);
  const types = Array.from({ length: 17 }, (_, index) => `type ${index + 10}`);
  for (const type of types) await miss(type);
  await shells.run(290_000);
  expect(await reported()).toEqual(types.slice(1));
  await miss("late");
  await shells.run(15_000);
  expect(await reported()).toEqual(["late"]);
  await shells.run(290_000);
  expect([await reported(), a.stats().processes]).toEqual([[], 0]);
});

test("monitoring an object finds it if it is running, and never starts it", async () => {
  const { nodes, shells } = await startCluster("monitor", "a", "b");
  const [a, b] = nodes;
  const Lamp = defineObject("lamp", {
    state: () => 0,
    together: () => "all",
    calls: { on: () => undefined, off: (self) => self.end() },
  });
  const down = (object = "lamp") => b.monitor({ object, key: ["x"] }).down;
  a.host(Lamp);
  await shells.run(100);
  for (const object of ["lamp", "unhosted"])
    expect((await shells.until(down(object))).reason.kind).toBe("noSuchProcess");
  expect(a.stats().objects.starts).toBe(0);
  await shells.until(b.object(Lamp, ["x"]).on());
  const ended = down();
  await shells.run(2_000);
  await shells.until(b.object(Lamp, ["x"]).off());
  expect((await shells.until(ended)).reason.kind).toBe("normal");
});

test("an object monitor fires if the last hosting node leaves without replying", async () => {
  const { caller, host, shells } = await startScripted("monitor gone");
  const { down } = caller.monitor({ object: "thing", key: "x" });
  await shells.run(1_500);
  host.process.exit();
  expect((await shells.until(down, 2_000)).reason.kind).toBe("noSuchProcess");
});

test("monitoring a key that the sharding function rejects reports a missing object", async () => {
  const { nodes, shells } = await startCluster("monitor together", "a", "b");
  const together = (): string => {
    throw new Error("not a lamp");
  };
  nodes[0].host(defineObject("lamp", { state: () => 0, together, calls: {} }));
  await shells.run(100);
  const { down } = nodes[1].monitor({ object: "lamp", key: "x" });
  expect((await shells.until(down, 2_000)).reason.kind).toBe("noSuchProcess");
});

test("an object handle can be printed and awaited without calling the object", async () => {
  const { nodes, shells } = await startCluster("handle", "a");
  const [a] = nodes;
  const Plug = defineObject("plug", { state: () => 0, calls: { socket: () => "mine" } });
  a.host(Plug);
  const plug = await a.object(Plug, "x");
  expect([`${plug}`, plug.toString(), JSON.stringify(plug), inspect(plug)]).toEqual([
    'plug("x")',
    'plug("x")',
    '{"object":"plug","key":"x"}',
    'ObjectHandle plug("x")',
  ]);
  const probed = (handle: object) => ["inspect", "setHeader"].map((name) => typeof Reflect.get(handle, name));
  expect(probed(plug)).toEqual(["undefined", "undefined"]);
  expect(probed(a.object(Thing, "x"))).toEqual(["function", "undefined"]);
  expect(a.stats().calls.object.calls).toBe(0);
  expect(await shells.until(plug.socket())).toBe("mine");
});

test("a caller tells the hosting node how many of its earlier calls were redirected", async () => {
  const { caller, host, reply, shells } = await startScripted("counts");
  const call = (timeoutMs: number) => void failureOf(caller.object(Thing, "x", { timeoutMs }).run());
  const last = () => host.requests.at(-1)?.slice(6, 8) ?? [];
  const sentBack = (count: number): HostReply => [NOT_OWNER, shardOf("thing", "x"), count];
  for (const timeoutMs of [5_000, 50, 5_000]) call(timeoutMs);
  await shells.run(100);
  const [first] = last();
  // The second call has timed out, so the caller must assume that the host redirected it too.
  await reply(sentBack(2));
  expect(last()).toEqual([first, 2]);
  host.reply(sentBack(3), 0);
  await reply(sentBack(4));
  const [second] = last();
  expect([second === first, last()[1]]).toEqual([false, 0]);
  await reply(sentBack(2));
  expect(last()).toEqual([second, 1]);
});
