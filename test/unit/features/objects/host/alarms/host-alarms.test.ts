import { expect, test, vi } from "vitest";
import { AlarmSearch } from "../../../../../../src/features/objects/host/alarms/alarm-search.ts";
import { AlarmStarts } from "../../../../../../src/features/objects/host/alarms/alarm-starts.ts";
import type { PendingRequest } from "../../../../../../src/features/objects/host/starts/starting-object.ts";
import {
  FULL,
  type HostReply,
  NOT_OWNER,
  NOT_STARTED,
} from "../../../../../../src/features/objects/messages.ts";
import { pause } from "../../../../../../src/kernel/time/clock.ts";
import { Shells } from "../../../../../support/clusters/shells.ts";
import { clientOf, hang } from "../host-fakes.ts";

const ALARM = [{ key: "a", atMs: 0 }];

/** Starts a search in shards 1 and 2. The store takes 50 ms, and has an alarm in each shard. */
function startSearch(hasIndex = false) {
  const shells = new Shells("alarms");
  const { clock } = shells;
  const slowly = (reply: unknown) => pause(clock, 50).then(() => reply);
  const due = vi.fn((_type: string, _shard: number, _beforeMs: number) => slowly(ALARM));
  const dueShards = vi.fn(() => slowly([1, 2]));
  const owner = {
    clock,
    ownership: { assigned: new Set([1, 2]) },
    hasOnAlarm: true,
    ownerOf: vi.fn(),
    wake: vi.fn(),
    onAlarmSearchFailed: vi.fn(),
  };
  const search = new AlarmSearch(owner, "t", clientOf(hasIndex ? { due, dueShards } : { due }, clock));
  const stop = new AbortController();
  void search.run(stop.signal);
  /** Returns the shards that were read since its last call. */
  const read = async (ms: number): Promise<number[]> => {
    await shells.run(ms);
    const shards = due.mock.calls.map(([, shard]) => shard);
    due.mockClear();
    return shards;
  };
  return { due, dueShards, owner, read, search, shells, stop };
}

test("alarm polling asks the store for alarms due in the next 40 s", async () => {
  const { due, shells } = startSearch();
  await shells.run(1_000);
  expect(due.mock.calls[0]?.slice(0, 4)).toEqual(["t", 1, shells.clock.now().wallMs + 40_000, 1_000]);
});

test("a shard's alarms are read again after it gets a new owner, is assigned back, or is marked as outdated", async () => {
  const { dueShards, owner, read, search } = startSearch(true);
  expect(await read(2_500)).toEqual([1, 2]);
  owner.ownerOf.mockImplementation((shard) => (shard === 2 ? "next" : undefined));
  expect(await read(2_000)).toEqual([2]);
  owner.ownership.assigned.delete(1);
  expect(await read(1_000)).toEqual([]);
  owner.ownership.assigned.add(1);
  expect(await read(1_000)).toEqual([1]);
  search.invalidate(2);
  expect([await read(1_000), dueShards.mock.calls.length]).toEqual([[2], 1]);
});

test("alarm polling starts no objects and retries no reads for shards that were assigned to another node", async () => {
  const { due, owner, read } = startSearch();
  due.mockRejectedValueOnce(new Error("no"));
  await read(1_010);
  owner.ownership.assigned.clear();
  expect([await read(3_000), owner.wake.mock.calls]).toEqual([[], []]);
});

test.each([true, false])(
  "stopped alarm polling ignores the store's late replies (store has an alarm index: %s)",
  async (hasIndex) => {
    const { due, owner, read, shells, stop } = startSearch(hasIndex);
    await read(1_010);
    stop.abort();
    await shells.run(100);
    expect([due.mock.calls, owner.wake.mock.calls, shells.clock.pending]).toEqual([[], [], 0]);
  },
);

test("alarm polling does not repeat a store request that is still unanswered", async () => {
  const [plain, indexed] = [startSearch(), startSearch(true)];
  plain.due.mockImplementationOnce(hang);
  indexed.dueShards.mockImplementation(hang);
  for (const { read, search } of [plain, indexed]) {
    await read(1_500);
    search.invalidateAll();
  }
  expect([await plain.read(1_000), await indexed.read(1_000), indexed.dueShards.mock.calls.length]).toEqual([
    [2],
    [],
    1,
  ]);
});

test("the timeout for reading a shard's alarms doubles after a timeout, but not after an error", async () => {
  const { due, owner, shells } = startSearch();
  owner.ownership.assigned.delete(2);
  due.mockImplementation(hang).mockRejectedValueOnce(new Error("no"));
  await shells.run(20_000);
  const timeouts = [5_000, 5_000, 10_000, 20_000].map((timeoutMs) => ({ timeoutMs }));
  expect(due.mock.calls.map((given) => given.at(-1))).toMatchObject(timeouts);
});

test("an error while starting objects for their alarms is reported, and alarm polling continues", async () => {
  const { owner, read } = startSearch();
  owner.wake.mockImplementationOnce(() => JSON.parse("{"));
  await read(1_050);
  expect([owner.onAlarmSearchFailed.mock.calls, owner.wake.mock.calls.length]).toEqual([
    [[expect.any(SyntaxError)]],
    2,
  ]);
});

const idOf = (key: string) => ({ type: "t", key, shard: 1 });

function setUpStarts() {
  const { clock } = new Shells("starts");
  const [warn, mayStart] = [vi.fn(), vi.fn(() => true)];
  const requests = new Map<unknown, PendingRequest>();
  const starts = new AlarmStarts({ core: { clock }, log: { warn } } as never, {
    mayStart,
    has: ({ key }) => key === "running",
    deliver: ({ key }, request) => requests.set(key, request),
  });
  return { clock, mayStart, requests, starts, warn };
}

test.each<[string, HostReply, string[]]>([
  ["with a warning if the start fails", [NOT_STARTED, new Error("broken")], ["broken"]],
  ["with a warning if maxObjects is reached", [FULL, "maxObjects", 3], ["maxObjects (3) is reached."]],
  ["without a warning after a redirect", [NOT_OWNER, 1], []],
])("starting an object for its alarm is retried %s", (_, refusal, errors) => {
  const { clock, requests, starts, warn } = setUpStarts();
  starts.start(idOf("a"));
  requests.get("a")?.refuse(refusal);
  expect(warn.mock.calls.map(([details]) => details)).toEqual(
    errors.map((error) => ({ object: "t", key: "a", error })),
  );
  expect(clock.pending).toBe(1);
  starts.forget(idOf("a"));
  expect(clock.pending).toBe(0);
  requests.get("a")?.refuse(refusal);
  expect(clock.pending).toBe(1);
});

test("due alarms start their objects in order, but alarms of running objects skip the queue", () => {
  const { mayStart, requests, starts } = setUpStarts();
  for (let key = 0; key < 256; key += 1) starts.start(idOf(`${key}`));
  for (const key of ["a", "running"]) starts.start(idOf(key));
  for (const [index, key] of ["b", "c"].entries()) {
    starts.loaded(`${index}`);
    starts.start(idOf(key));
  }
  starts.close();
  starts.loaded("2");
  expect([...requests.keys()].slice(256)).toEqual(["running", "a", "b"]);
  mayStart.mockReturnValue(false);
  expect(requests.get("a")?.isAwaited()).toBe(false);
});
