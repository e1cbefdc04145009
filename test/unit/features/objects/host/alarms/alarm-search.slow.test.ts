import { expect, test } from "vitest";
import { AlarmSearch } from "../../../../../../src/features/objects/host/alarms/alarm-search.ts";
import { SHARDS } from "../../../../../../src/features/objects/shards.ts";
import type { ObjectStore, StoreRequest } from "../../../../../../src/features/objects/store.ts";
import { StoreClient } from "../../../../../../src/features/objects/stores/client/store-client.ts";
import { isRoutineSearch } from "../../../../../../src/features/objects/stores/request.ts";
import { SeededRandom } from "../../../../../../src/kernel/random.ts";
import { pause } from "../../../../../../src/kernel/time/clock.ts";
import { Shells } from "../../../../../support/clusters/shells.ts";

const ALL = Array.from({ length: SHARDS }, (_, shard) => shard);
const NEVER = new Promise<never>(() => undefined);
const oneAlarm = (shard: number) => [{ key: `${shard}`, atMs: 0 }];
const refuse = (): never => {
  throw new Error("refused");
};

/** Starts a search for due alarms in all shards, in virtual time. The store takes 50 ms per request. */
function start(due: (shard: number) => unknown, dueShards?: () => unknown) {
  const shells = new Shells("alarm search");
  const seen = {
    woken: new Set<number>(),
    errors: [] as string[],
    polls: 0,
    routine: [] as boolean[],
    requests: 0,
    running: 0,
    mostRunning: 0,
  };
  const slowly = async (reply: () => unknown): Promise<unknown> => {
    seen.requests += 1;
    seen.running += 1;
    seen.mostRunning = Math.max(seen.mostRunning, seen.running);
    await pause(shells.clock, 50);
    seen.running -= 1;
    return reply();
  };
  const store = {
    due: (_type: string, shard: number) => slowly(() => due(shard)),
    dueShards:
      dueShards &&
      ((_type: string, _beforeMs: number, request: StoreRequest) => {
        seen.routine.push(isRoutineSearch(request));
        return slowly(dueShards);
      }),
  };
  const search = new AlarmSearch(
    {
      clock: shells.clock,
      ownership: { assigned: new Set(ALL) },
      hasOnAlarm: true,
      ownerOf: () => undefined,
      wake: (shard) => void seen.woken.add(shard),
      checkRejoins() {
        seen.polls += 1;
      },
      onAlarmSearchFailed: (error) => void seen.errors.push(String(error)),
    },
    "bell",
    new StoreClient(store as unknown as ObjectStore, shells.clock, new SeededRandom("alarm search"), {
      storeRequests: 4_096,
      storeBytes: 2 ** 26,
    }),
  );
  void search.run(new AbortController().signal);
  return { search, seen, shells };
}

test("alarm polling scans all shards within 2 s if the store has no alarm index", async () => {
  const { seen, shells } = start(oneAlarm);
  await shells.run(2_000);
  expect(seen.woken.size).toBe(SHARDS);
  await shells.run(20_000);
  expect(seen).toMatchObject({ requests: SHARDS, mostRunning: 64, errors: [] });
});

test("only a search that repeats on schedule is routine", async () => {
  const { search, seen, shells } = start(oneAlarm, () => [3]);
  await shells.run(40_000);
  search.invalidateAll();
  await shells.run(2_000);
  expect(seen.routine).toEqual([false, true, false]);
});

test("alarm polling reads only the shards that have due alarms", async () => {
  const { search, seen, shells } = start(oneAlarm, () => [3, 700]);
  await shells.run(20_000);
  expect(seen).toMatchObject({ requests: 3, woken: new Set([3, 700]) });
  search.invalidateAll();
  await shells.run(1_200);
  expect(seen.requests).toBe(6);
});

test.each([
  ["fails", refuse],
  ["is malformed", () => ["3"]],
])(
  "alarm polling scans every shard if the store's index of due alarms is unusable (it %s)",
  async (_, dueShards) => {
    const { seen, shells } = start(oneAlarm, dueShards);
    await shells.run(2_200);
    expect(seen.woken.size).toBe(SHARDS);
    expect(seen.errors).toHaveLength(1);
  },
);

test.each([
  ["fail", refuse],
  ["hang", () => NEVER],
  ["have malformed replies", () => undefined],
  ["have malformed entries", () => [{ id: "a" }]],
])(
  "alarm polling retries unreadable shards without delaying the other shards (reads %s)",
  async (_, reply) => {
    const damaged = new Set([0, 1, 500, 1_023]);
    const { seen, shells } = start((shard) => (damaged.has(shard) ? reply() : oneAlarm(shard)));
    await shells.run(2_200);
    expect(seen.woken.size).toBe(SHARDS - damaged.size);
    damaged.clear();
    await shells.run(6_000);
    expect(seen.woken.size).toBe(SHARDS);
    expect(seen.errors).toHaveLength(1);
  },
);

test.each([
  ["refuses", refuse],
  ["hangs", () => NEVER],
])("alarm polling slows to about one request a second while the store is down (it %s)", async (_, reply) => {
  let isDown = true;
  const { seen, shells } = start((shard) => (isDown ? reply() : oneAlarm(shard)));
  await shells.run(60_000);
  expect(seen.requests).toBeLessThan(80);
  expect(seen.errors).toHaveLength(2);
  isDown = false;
  await shells.run(7_000);
  expect(seen.woken.size).toBe(SHARDS);
});

test("the loop that polls for due alarms also checks for a network partition every second", async () => {
  const { seen, shells } = start(oneAlarm, () => [3]);
  await shells.run(30_500);
  expect(seen).toMatchObject({ polls: 30, requests: 2 });
  await shells.run(1_000);
  expect(seen.requests).toBe(4);
});
