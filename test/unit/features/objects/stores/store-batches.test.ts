import { expect, test } from "vitest";
import { SaveQueue } from "../../../../../src/drivers/postgres/save-queue.ts";
import type { StoreRequest } from "../../../../../src/features/objects/store.ts";
import { entryName, obsoleteEntries } from "../../../../../src/features/objects/stores/file/alarm-entry.ts";
import {
  FIRST_MARK,
  obsoleteStateFiles,
  stateName,
} from "../../../../../src/features/objects/stores/file/mark.ts";

function setUpSaves() {
  const batches: string[][] = [];
  const database = { fails: false };
  const queue = new SaveQueue(async (saves) => {
    batches.push(saves.map(({ id }) => id.key));
    if (database.fails) throw new Error("failed");
    return saves.map(() => "saved");
  });
  const save = (key: string, bytes = 0, timeoutMs = 60_000) => {
    const record = { version: 1, state: new Uint8Array(bytes) };
    const request = { timeoutMs } as StoreRequest;
    return queue.save({ id: { type: "t", key }, turn: 1n, seq: 1, record, wasLocked: false }, request);
  };
  return { batches, database, save, sizes: () => batches.splice(0).map(({ length }) => length) };
}

test("a batch of PostgreSQL saves is split at 500 saves, at 4 MiB, or at a repeated object", async () => {
  const { batches, save, sizes } = setUpSaves();
  await Promise.all(Array.from({ length: 501 }, (_, key) => save(`${key}`)));
  expect(sizes()).toEqual([500, 1]);
  await Promise.all([2, 2, 1, 5].map((mib, key) => save(`${key}`, mib * 2 ** 20)));
  expect(sizes()).toEqual([2, 1, 1]);
  await Promise.all(["a", "a", "b"].map((key) => save(key)));
  expect(batches).toEqual([["a", "b"], ["a"]]);
});

test("a save past its deadline is not sent to PostgreSQL", async () => {
  const { batches, save } = setUpSaves();
  await expect(save("late", 0, 0)).rejects.toThrow("did not answer");
  expect(batches).toEqual([]);
});

test("saves from a failed batch are retried one by one, and batched again after a success", async () => {
  const { database, save, sizes } = setUpSaves();
  const saveAll = (keys = "abcd") => Promise.allSettled([...keys].map((key) => save(key)));
  database.fails = true;
  await saveAll();
  database.fails = false;
  await saveAll();
  await saveAll("abcde");
  expect(sizes()).toEqual([4, 1, 1, 2, 5]);
});

test("the file store's cleanup deletes only files that no current or later save needs", () => {
  const saves = [
    [9n, 7],
    [10n, 1],
    [10n, 2],
    [10n, 3],
    [11n, 1],
  ] as const;
  const mark = { ...FIRST_MARK, turn: 10n, seq: 2 };
  const states = saves.map(([turn, seq]) => stateName(turn, seq, 0));
  expect(obsoleteStateFiles(["notes", ...states], mark)).toEqual(states.slice(0, 2));
  const entries = saves.map(([turn, seq]) => entryName("x", turn, seq));
  const found = ["x", ...entries.toReversed()];
  expect(obsoleteEntries(found, mark)).toEqual(entries.slice(0, 3));
  expect(obsoleteEntries(found, { ...mark, alarmMs: 1 })).toEqual(entries.slice(0, 2));
});
