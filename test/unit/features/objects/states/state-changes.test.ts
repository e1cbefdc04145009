import { expect, test } from "vitest";
import { defineObject } from "../../../../../src/features/objects/define.ts";
import type { ObjectId } from "../../../../../src/features/objects/store.ts";
import { startCluster } from "../cluster.ts";

const line = (count: number): string => JSON.stringify({ key: "k", state: { count } });

async function open(seed: string) {
  const { nodes, shells, store } = await startCluster(seed, "host", "admin");
  const [host, admin] = nodes;
  const start = { mayFinish: Promise.resolve(), fails: false };
  const Counter = defineObject("counter", {
    state: () => ({ count: 0 }),
    schema: {
      "~standard": {
        version: 1,
        vendor: "test",
        validate: (state) =>
          (state as { count: number }).count >= 0
            ? { value: state as { count: number } }
            : { issues: [{ message: "negative" }] },
      },
    },
    async onStart() {
      await start.mayFinish;
      if (start.fails) throw new Error("cannot start");
    },
    calls: { add: (self) => ++self.state.count },
    reads: { count: (state) => state.count },
  });
  host.host(Counter, { store });
  await shells.run(100);
  return { shells, store, start, counter: admin.object(Counter, "k"), states: admin.states(Counter) };
}

test("an import is not reported as unchanged if it matches only a state whose save then fails", async () => {
  const { counter, shells, states, store } = await open("superseded");
  await shells.until(counter.add());
  const save = store.save.bind(store);
  const saving = new Promise<{ id: ObjectId; resume: () => void }>((resolve) => {
    store.save = async (...given) => {
      store.save = save;
      await new Promise<void>((resume) => resolve({ id: given[0], resume }));
      return save(...given);
    };
  });
  const added = counter.add().catch(() => undefined);
  const { id, resume } = await shells.until(saving);
  const imported = states.import(line(2));
  await shells.run(100);
  // Another owner claims the object, so the store refuses the save and keeps the count of 1.
  await shells.until(store.claim(id, undefined));
  resume();
  expect(await shells.until(imported)).toStrictEqual({ imported: 0, unchanged: 0, skipped: 1 });
  await shells.until(added);
});

test("an import that changes nothing succeeds on a running object with an invalid state", async () => {
  const { counter, shells, states } = await open("invalid");
  await shells.until(states.import(line(-5)));
  await expect(shells.until(counter.add())).rejects.toThrow("negative");
  expect(await shells.until(states.import(line(-5)))).toMatchObject({ unchanged: 1 });
  expect(await shells.until(states.import(line(2)))).toMatchObject({ skipped: 1 });
});

test("a state import succeeds even if it was queued behind an object start that fails", async () => {
  const { counter, shells, start, states } = await open("failing");
  start.fails = true;
  start.mayFinish = new Promise((resolve) => shells.clock.after(500, resolve));
  const refused = expect(counter.add()).rejects.toThrow("cannot start");
  await shells.run(100);
  expect(await shells.until(states.import(line(5)))).toMatchObject({ imported: 1 });
  await shells.until(refused);
  expect(await shells.until(states.get("k"))).toMatchObject({ state: { count: 5 } });
});

test("a state import is retried if another node claims the object before the import is saved", async () => {
  const { shells, states, store } = await open("claimed");
  const save = store.save.bind(store);
  store.save = async (...given) => {
    store.save = save;
    await store.claim(given[0], undefined);
    return save(...given);
  };
  expect(await shells.until(states.import(line(5)))).toMatchObject({ imported: 1 });
  expect(await shells.until(states.get("k"))).toMatchObject({ state: { count: 5 } });
});

test.each(["claim", "save"] as const)(
  "a state import fails with the store's error if store.%s() rejects",
  async (method) => {
    const { shells, states, store } = await open("broken");
    store[method] = (): Promise<never> => Promise.reject(new Error("disk on fire"));
    await expect(shells.until(states.import(line(5)))).rejects.toMatchObject({
      code: "CALL_FAILED",
      message: expect.stringContaining("disk on fire"),
    });
  },
);
