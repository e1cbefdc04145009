import { expect, onTestFinished, test, vi } from "vitest";
import { defineObject } from "../../../../src/features/objects/define.ts";
import { ObjectMemory } from "../../../../src/features/objects/eviction/object-memory.ts";
import { FULL, type HostReply, NOT_OWNER, PROBE, VALUE } from "../../../../src/features/objects/messages.ts";
import { Objects } from "../../../../src/features/objects/objects.ts";
import { bitsOf, shardOf } from "../../../../src/features/objects/shards.ts";
import { memoryObjects } from "../../../../src/index.ts";
import { checkShare } from "../../../../src/kernel/internal-symbols.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";
import { Shells } from "../../../support/clusters/shells.ts";
import { startScripted } from "./caller/scripted-host.ts";

const Box = defineObject("box", {
  state: () => 0,
  calls: { touch: () => undefined },
  reads: { look: () => 0 },
});
const SHARD = shardOf("box", "x");

test.each<[string, HostReply[], unknown]>([
  ["returns the owner's answer", [[VALUE, []]], []],
  [
    "follows one redirect to another shard",
    [
      [NOT_OWNER, SHARD ^ 1],
      [VALUE, []],
    ],
    [],
  ],
  [
    "gives up after two redirects",
    [
      [NOT_OWNER, SHARD ^ 1],
      [NOT_OWNER, SHARD],
    ],
    undefined,
  ],
  ["gives up while the shard is moving", [[NOT_OWNER, SHARD]], undefined],
  ["gives up if the owner refuses it", [[FULL, "mailbox", 1]], undefined],
])("a deadlock probe %s", async (_label, replies, expected) => {
  const call = vi.fn();
  for (const reply of replies) call.mockResolvedValueOnce(reply);
  const cluster = {
    call,
    core: {
      work: new Set(),
      clock: new VirtualClock(),
      random: new SeededRandom("probe"),
      roundTrips: { waitMs: () => 2_000 },
    },
    members: {
      hosts: () => [{ pid: "p", name: "a", meta: { shards: bitsOf([]), deployment: 0, isAble: true } }],
      watch: vi.fn(),
    },
  } as never;
  const objects = new Objects(cluster);
  const search = { steps: 1 } as never;
  expect(await objects.probe("box", "x", search)).toBeUndefined();
  void objects.find("box", "x", AbortSignal.abort());
  expect(await objects.probe("box", "x", search)).toEqual(expected);
  expect(call.mock.calls).toEqual(replies.map(() => ["p", [PROBE, "x", search], { timeoutMs: 2_000 }]));
});

test("a refused one-way message to an object is counted and logged", async () => {
  const { caller, reply, shells } = await startScripted("undelivered");
  caller.send({ object: "thing", key: "x" }, { call: "run" });
  await reply([FULL, "mailbox", 1]);
  expect(caller.stats().messages).toMatchObject({ undelivered: 1, handlerErrors: 0 });
  expect(shells.log.filter(({ level }) => level === "warn")).toMatchObject([
    { details: { reason: "limit" } },
  ]);
});

test.each(["maxObjects", "objectWatches"])(
  "the last eighth of the %s limit is reserved for users with a small share",
  async (limit) => {
    const shells = new Shells("shares");
    const node = await shells.start("a", { limits: limit === "objectWatches" ? { objectWatches: 8 } : {} });
    node.host(Box, limit === "maxObjects" ? { maxObjects: 8 } : {});
    const take = (key: string) =>
      limit === "maxObjects" ? shells.until(node.object(Box, key).touch()) : node.watch(Box, key, "look");
    const check = (objects: number, isYielding: boolean) =>
      checkShare(node, "box", "x", { objects, bytes: 0, isYielding }, 0);
    for (const key of "123456") await take(key);
    expect(check(2, true)).toBeUndefined();
    await take("7");
    expect([check(1, true), check(2, false)]).toEqual([undefined, undefined]);
    expect(() => check(2, true)).toThrow(expect.objectContaining({ limit, allowed: 8 }));
    await take("8");
    expect(check(2, false)).toEqual({ limit, allowed: 8, largeObjects: 1 });
  },
);

test.each([
  ["in-memory object", undefined, ["storelessStart", "storelessGrowth"]],
  ["persistent object", memoryObjects(), [undefined, undefined]],
])("starting or growing a heavy user's %s triggers a memory limit check", async (_label, store, uses) => {
  const shells = new Shells("memory shares");
  const node = await shells.start("a");
  node.host(Box, { store });
  await shells.until(node.object(Box, "running").touch());
  const checks = vi.spyOn(ObjectMemory.prototype, "checkLargeUser");
  onTestFinished(() => checks.mockRestore());
  const check = (key: string, extraBytes: number, addedBytes: number) =>
    checkShare(
      node,
      "box",
      key,
      { objects: 1, bytes: node.stats().objects.bytes / 8 + extraBytes, isYielding: false },
      addedBytes,
    );
  check("new", 0, 5);
  check("running", 1, 0);
  check("new", 1, 0);
  check("running", 1, 1);
  expect(checks.mock.calls.map(([use, bytes]) => [use, bytes])).toEqual(
    uses.map((use, bytes) => [use, bytes]),
  );
});
