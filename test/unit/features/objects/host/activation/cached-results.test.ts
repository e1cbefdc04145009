import { expect, test } from "vitest";
import { defineObject } from "../../../../../../src/features/objects/define.ts";
import type { ObjectStore } from "../../../../../../src/features/objects/store.ts";
import { memoryObjects } from "../../../../../../src/features/objects/stores/memory.ts";
import { pack, unpack } from "../../../../../../src/kernel/values/msgpack.ts";
import { Shells } from "../../../../../support/clusters/shells.ts";
import { failureOf } from "../../cluster.ts";

const Counter = defineObject("counter", {
  state: () => ({ count: 0 }),
  calls: {
    add(self, answerBytes: number) {
      self.state.count += 1;
      return String(self.state.count).padEnd(answerBytes);
    },
    stop: (self) => self.end(),
  },
  reads: { count: (state) => state.count },
});

async function start(answerBytes: number, store = memoryObjects()) {
  const shells = new Shells("answers");
  const node = await shells.start("a", { limits: { answerBytes } });
  const saves: Uint8Array[] = [];
  const watched: ObjectStore = {
    claim: (...args) => store.claim(...args),
    due: async () => [],
    save(id, turn, seq, record) {
      if (record !== undefined) saves.push(record.state);
      return store.save(id, turn, seq, record);
    },
  };
  node.host(Counter, { store: watched });
  const add = (id: string, bytes: number) => shells.until(node.object(Counter, "x", { id }).add(bytes));
  return {
    shells,
    add,
    counter: node.object(Counter, "x"),
    lastSave: () => saves.at(-1) ?? new Uint8Array(),
  };
}

test("a retried call fails instead of running again if its cached result was dropped", async () => {
  const { add, counter, lastSave, shells } = await start(25_000);
  await add("small", 1);
  for (let call = 0; call < 10; call += 1) await add(`large ${call}`, 10_000);
  expect(lastSave().length).toBeLessThan(25_000);
  for (const _ of ["before the reload", "after it"]) {
    expect(await failureOf(add("large 7", 10_000))).toMatchObject({
      code: "CALL_FAILED",
      outcome: "unknown",
      cause: { code: "LIMIT_EXCEEDED", message: expect.stringContaining("limits.answerBytes is 25000") },
    });
    expect((await add("large 8", 10_000)).trim()).toBe("10");
    expect(await add("small", 1)).toBe("1");
    await shells.until(counter.stop());
  }
  expect(await shells.until(counter.count())).toBe(11);
});

test("the newest call result is cached for retries regardless of its size", async () => {
  const { add, lastSave } = await start(0);
  await add("one", 100);
  expect(await add("two", 70_000)).toBe(await add("two", 70_000));
  const [state, [dropped]] = unpack(lastSave()) as [Uint8Array, unknown[]];
  expect(unpack(state)).toEqual({ count: 2 });
  expect((dropped as unknown[]).slice(0, 3)).toEqual(["add one", new Uint8Array(), true]);
});

test("an object's cache of call results is trimmed to its size limit at the next save", async () => {
  const answers = ["a", "b", "c"].map((id) => [`add ${id}`, pack(id.repeat(10_000))]);
  const record = { version: 1, state: pack([pack({ count: 3 }), answers]) };
  const store: ObjectStore = {
    claim: async () => ({ turn: 1n, record }),
    save: async () => "saved",
    due: async () => [],
  };
  const { add, counter, lastSave, shells } = await start(15_000, store);
  expect(await add("a", 1)).toBe("a".repeat(10_000));
  await shells.until(counter.add(1));
  expect(lastSave().length).toBeLessThan(15_000);
});
