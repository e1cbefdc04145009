import { expect, test, vi } from "vitest";
import { z } from "zod";
import { digestArguments, readArguments } from "../../../../src/features/objects/arguments.ts";
import type { HostView } from "../../../../src/features/objects/cluster.ts";
import {
  continueCycleSearch,
  DeadlockDetector,
  findCycle,
} from "../../../../src/features/objects/deadlock-detector.ts";
import { checked, defineObject, objectNamed } from "../../../../src/features/objects/define.ts";
import { hostMetaOf } from "../../../../src/features/objects/host-meta.ts";
import {
  CALL,
  type CallLink,
  decodeRequest,
  FIND,
  HANDOVER,
  PROBE,
  REPORT,
  STATES,
  UNWATCH,
} from "../../../../src/features/objects/messages.ts";
import { isObjectAddress } from "../../../../src/features/objects/object-messaging.ts";
import { Placement } from "../../../../src/features/objects/placement.ts";
import { assign, bitsOf, SHARDS } from "../../../../src/features/objects/shards.ts";
import { blockedCallsOf, callbackName, type Turn } from "../../../../src/features/objects/turn.ts";
import { MalformedError } from "../../../../src/kernel/errors/malformed.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";
import { queueOf } from "./queue-of.ts";

const BYTES = Uint8Array.of(0x90);
const link = (pid: string) => ["t", pid, pid, 1] as unknown as CallLink;

test.each<[string, unknown[], [index: number, value: unknown][]]>([
  [
    "call",
    [CALL, ["k"], "add", BYTES, "id", [], 1, 0],
    [
      [0, 99],
      [1, 1],
      [2, 1],
      [3, []],
      [4, 1],
      [5, {}],
      [6, "1"],
      [7, undefined],
    ],
  ],
  [
    "state transfer",
    [STATES, "id", 0, 1, BYTES],
    [
      [1, 1],
      [2, 0.5],
      [3, undefined],
      [4, "x"],
    ],
  ],
  ["lookup", [FIND, ["k"]], [[1, 1]]],
  ["watch cancellation", [UNWATCH, ["k"], "id"], [[1, undefined]]],
  [
    "deadlock probe",
    [PROBE, ["k"], {}],
    [
      [1, 1],
      [2, null],
      [2, "x"],
    ],
  ],
  [
    "handover",
    [HANDOVER, 1, []],
    [
      [1, "1"],
      [2, {}],
    ],
  ],
])("a node rejects a %s request with a malformed field", (_label, request, changes) => {
  expect(decodeRequest(request).kind).toBe(request[0]);
  for (const [index, value] of changes)
    expect(() => decodeRequest(request.with(index, value))).toThrow(MalformedError);
});

test("a status request asks for a store check only if its flag is true", () => {
  expect([[REPORT], [REPORT, 1], [REPORT, true]].map((request) => decodeRequest(request))).toEqual(
    [false, false, true].map((checksStore) => ({ kind: REPORT, checksStore })),
  );
});

test("the arguments of an object call must be an array", () => {
  expect(readArguments(BYTES)).toEqual([]);
  expect(() => readArguments(Uint8Array.of(1))).toThrow(MalformedError);
});

test("hashing call arguments does not overflow the stack on a long chain of references", () => {
  let chain = {};
  for (let index = 0; index < 50_000; index += 1) chain = { chain };
  expect(digestArguments([chain])).toBe(digestArguments([chain, undefined]));
});

test("a type name is limited to 200 bytes", () => {
  for (const define of [objectNamed, (name: string) => defineObject(name, { state: () => 0, calls: {} })]) {
    expect(define("x".repeat(200))).toMatchObject({ name: "x".repeat(200) });
    expect(() => define("x".repeat(201))).toThrow(expect.objectContaining({ path: "name" }));
  }
});

test("a method wrapped in checked() without a schema gets its input unchanged", () => {
  const echo = checked(undefined as never, (_self: null, input: unknown, more: number) => [input, more]);
  expect(echo(null, "input", 2)).toEqual(["input", 2]);
});

test("a validation error from checked() describes the invalid part, not the whole input", () => {
  const send = checked(z.object({ age: z.number() }), (_self: null) => undefined);
  expect(() => send(null, { age: "old" as never })).toThrow("input.age is a string of 3 characters");
});

test.each(["pid", "node", "name", "strictName"])(
  "an address that has both an object field and a %s field is not an object address",
  (field) => {
    expect([{ object: "cart" }, { object: "cart", [field]: "x" }, null].map(isObjectAddress)).toEqual([
      true,
      false,
      false,
    ]);
  },
);

test.each([
  [
    "suggests a deadlock if calls are queued while the node calls a service",
    true,
    1,
    true,
    ["queued", expect.stringMatching(/^Slow\. Other calls wait/)],
  ],
  ["does not hint at a deadlock if the node is calling no service", true, 1, false, ["queued"]],
  ["does not hint at a deadlock if no other call waits", true, 0, true, []],
  ["does not hint at a deadlock if a hook is what blocks the object", false, 1, true, ["queued"]],
])("an object call's timeout error %s", (_label, hasCaller, count, callsService, expected) => {
  const told: string[] = [];
  const turnOf = (explain: (reason: string) => void) =>
    ({ caller: { expiresAtMs: 9, timeoutMs: 3, explain } }) as Turn;
  const running = hasCaller ? turnOf((reason) => told.push(reason)) : ({} as Turn);
  const queued = count === 0 ? [] : [{} as Turn, turnOf(() => told.push("queued"))];
  for (const blocked of blockedCallsOf(running, queued, { callsService: () => callsService })) {
    expect(blocked).toMatchObject({ expiresAtMs: 9, timeoutMs: 3 });
    blocked.explain("Slow.");
  }
  expect(told).toEqual(expected);
});

test("warnings identify an object's callback by type, method and key", () => {
  expect(callbackName({ type: "cart", key: "a", shard: 0 }, "add")).toEqual({
    callback: "cart.add",
    subject: 'key "a"',
    details: { object: "cart", key: "a" },
  });
});

test("a deadlock search ignores a cycle that was broken while it ran", async () => {
  const outgoingCalls = new Map([[link("a"), ["t", "b"] as const]]);
  const object = { turns: queueOf([{ chain: [link("by")], refuse: vi.fn() }]), outgoingCalls };
  const search = { by: link("by"), goal: link("goal"), steps: 1 };
  const after = (change: () => unknown) => async () => {
    change();
    return [];
  };
  expect(
    await continueCycleSearch(
      object,
      search,
      after(() => object.turns.shift()),
    ),
  ).toBeUndefined();
  expect(
    await findCycle(
      object,
      search.goal,
      0,
      after(() => outgoingCalls.clear()),
    ),
  ).toBeUndefined();
});

test("deadlock detection repeats only while a call from another object is queued", async () => {
  const clock = new VirtualClock();
  const turns = queueOf([[link("a")], []].map((chain) => ({ chain, refuse: vi.fn() })));
  const detector = new DeadlockDetector(clock, { turns, outgoingCalls: undefined }, vi.fn());
  detector.watch();
  clock.advanceBy(250);
  expect(clock.pending).toBe(1);
  turns.shift();
  clock.advanceBy(250);
  expect(clock.pending).toBe(0);
  detector.watch();
  detector.stop();
  expect(clock.pending).toBe(0);
});

test("shard assignment does not depend on node order, even if node names have the same hash", () => {
  const owners = (...names: string[]) =>
    assign(
      "t",
      names.map((name) => ({ name, deployment: 0 })),
    ).map((index) => names[index]);
  const [one, other] = ["costarring", "liquid"];
  expect(owners(one, other)).toEqual(owners(other, one));
  expect(owners(other, one).filter((name) => name === one)).toHaveLength(Math.ceil((SHARDS / 2) * 1.1));
});

test("calls go to the node that holds a shard, even if it is assigned to another", () => {
  const host = (name: string, shards: number[], meta: object = {}) =>
    ({ pid: name, name, meta: { shards: bitsOf(shards), deployment: 0, isAble: true, ...meta } }) as HostView;
  const placement = new Placement("t");
  const [leaving, next] = [host("leaving", [1_023], { isAble: false }), host("next", [])];
  expect(placement.update([leaving, next])).toBe(true);
  expect([placement.ownerOf(1_023), placement.assignedTo(1_023), placement.ownerOf(0)]).toEqual([
    leaving,
    next,
    next,
  ]);
  expect([next, leaving].map(({ pid }) => placement.otherOwnerOf(1_023, pid))).toEqual([
    "leaving",
    undefined,
  ]);
  expect([placement.update([next]), placement.ownerOf(1_023)]).toEqual([false, next]);
  const [one, other] = [host("a", []), host("b", [])];
  const updates = [
    [one, other],
    [other, one],
    [one, host("b", [], { deployment: 1 })],
  ];
  expect(updates.map((hosts) => placement.update(hosts))).toEqual([true, false, true]);
});

test.each<object>([
  { awaitsStore: true },
  { isUnready: true },
  { takesProbeKey: true },
  { singletonDelayMs: 100 },
  { losses: 0 },
  ...["working", "stopping", "waiting", "idle"].map((leaving) => ({ leaving })),
  ...["running", "slow"].map((onStop) => ({ onStop })),
])("parsing a hosting node's metadata preserves the optional field %j", (field) => {
  const base = { shards: bitsOf([]), deployment: 0, strict: false, isStored: false, isAble: false };
  expect(hostMetaOf({ meta: { ...base, ...field, lastLoss: "not a pid" } })).toStrictEqual({
    ...base,
    hasServed: false,
    hasTogether: false,
    ...field,
  });
});
