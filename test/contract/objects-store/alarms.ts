import { expect } from "vitest";
import type { ObjectId, ObjectStore } from "../../../src/features/objects/store.ts";
import { idOf, recordOf, type StoreTest, take } from "./fixture.ts";

const EVER = Number.MAX_SAFE_INTEGER;

async function setAlarm(store: ObjectStore, id: ObjectId, atMs: number | undefined): Promise<void> {
  const { turn } = await take(store, id);
  expect(await store.save(id, turn, 1, recordOf("state", atMs))).toBe("saved");
}

export function describeAlarms(test: StoreTest): void {
  test("object store returns due alarms earliest first, up to the limit", async ({ store }) => {
    const times = [30, 10, 1_800_000_000_000, 20, 9, 100];
    for (const atMs of times) await setAlarm(store, idOf(`${atMs}`), atMs);
    const due = [9, 10, 20, 30, 100].map((atMs) => ({ key: `${atMs}`, atMs }));
    expect(await store.due("list", 7, 101, 10)).toEqual(due);
    expect(await store.due("list", 7, 101, 2)).toEqual(due.slice(0, 2));
    expect(await store.due("list", 7, EVER, 10)).toHaveLength(6);
  });

  test("object store returns an alarm as due only strictly after its time", async ({ store }) => {
    await setAlarm(store, idOf("a"), 1_000);
    expect(await store.due("list", 7, 1_000, 10)).toEqual([]);
    expect(await store.due("list", 7, 1_001, 10)).toEqual([{ key: "a", atMs: 1_000 }]);
  });

  test("object store keeps alarms separate per object type and shard", async ({ store }) => {
    await setAlarm(store, idOf("a", { shard: 1 }), 1);
    await setAlarm(store, idOf("b", { shard: 11 }), 1);
    await setAlarm(store, idOf("c", { shard: 1, type: "room" }), 1);
    expect(await store.due("list", 1, EVER, 10)).toEqual([{ key: "a", atMs: 1 }]);
    expect(await store.due("list", 11, EVER, 10)).toEqual([{ key: "b", atMs: 1 }]);
    expect(await store.due("room", 1, EVER, 10)).toEqual([{ key: "c", atMs: 1 }]);
    expect(await store.due("room", 11, EVER, 10)).toEqual([]);
  });

  test("a durable object that moves to another shard keeps its state and its alarm", async ({ store }) => {
    const [former, latter] = [idOf("a", { shard: 1 }), idOf("a", { shard: 2 })];
    const find = async () => [
      ...(await store.due("list", 1, EVER, 10)),
      ...(await store.due("list", 2, EVER, 10)),
    ];
    await setAlarm(store, former, 5);
    const { record, turn } = await take(store, latter);
    expect(record).toMatchObject({ alarmMs: 5 });
    expect(await find()).toContainEqual({ key: "a", atMs: 5 });
    await store.save(latter, turn, 1, recordOf("state", 6));
    expect(await find()).toContainEqual({ key: "a", atMs: 6 });
    expect(await find()).not.toContainEqual({ key: "a", atMs: 5 });
    await store.save(latter, turn, 2, recordOf("state"));
    expect(await find()).toEqual([]);
  });

  test("object store lists a rescheduled alarm once, and omits cleared alarms and deleted objects", async ({
    store,
  }) => {
    for (const key of ["changed", "cleared", "deleted"]) await setAlarm(store, idOf(key), 5);
    await setAlarm(store, idOf("changed"), 50);
    await setAlarm(store, idOf("cleared"), undefined);
    const { turn } = await take(store, idOf("deleted"));
    await store.save(idOf("deleted"), turn, 1, undefined);
    expect(await store.due("list", 7, EVER, 10)).toEqual([{ key: "changed", atMs: 50 }]);
  });

  test("object store lists every shard that has a due alarm", async ({ skip, store }) => {
    if (store.dueShards === undefined) return skip("the store has no dueShards");
    expect(await store.dueShards("list", EVER)).toEqual([]);
    const times = new Map([
      [0, 5],
      [11, 99],
      [500, 100],
      [1_023, 1],
    ]);
    for (const [shard, atMs] of times) await setAlarm(store, idOf(`${shard}`, { shard }), atMs);
    await setAlarm(store, idOf("later", { shard: 11 }), 1_000);
    await setAlarm(store, idOf("none", { shard: 12 }), undefined);
    await setAlarm(store, idOf("other", { shard: 13, type: "room" }), 1);
    const found = await store.dueShards("list", 100);
    // The result may include a shard whose alarm is not due yet.
    expect(new Set([...found, 500])).toEqual(new Set(times.keys()));
    expect(await store.dueShards("list", 101)).toContain(500);
  });

  test("a rejected save or a change of owner leaves a durable object's stored alarm unchanged", async ({
    store,
  }) => {
    const former = await take(store, idOf("a"));
    await store.save(idOf("a"), former.turn, 2, recordOf("state", 5));
    await store.save(idOf("a"), former.turn, 1, recordOf("late", 6));
    await take(store, idOf("a"));
    await store.save(idOf("a"), former.turn, 3, recordOf("late", 7));
    await store.save(idOf("a"), former.turn, 4, undefined);
    expect(await store.due("list", 7, EVER, 10)).toEqual([{ key: "a", atMs: 5 }]);
  });
}
