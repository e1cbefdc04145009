import { expect, test } from "vitest";
import { memoryObjects } from "../../../../../src/index.ts";
import { idOf, recordOf, take } from "../../../../contract/objects-store/fixture.ts";
import { describeObjectStore } from "../../../../contract/objects-store.contract.ts";

describeObjectStore("memoryObjects", async () => {
  const store = memoryObjects();
  return { open: () => store, async [Symbol.asyncDispose]() {} };
});

test("the in-memory store bounds its size by forgetting the owners of objects that were never saved", async () => {
  const store = memoryObjects();
  const [full, empty] = [idOf("full"), idOf("empty")];
  const kept = await take(store, full);
  await store.save(full, kept.turn, 1, recordOf("kept"));
  const forgotten = await take(store, empty);
  for (let index = 0; index < 100_000; index += 1) await store.claim(idOf(`${index}`), undefined);
  expect(await store.save(full, kept.turn, 2, recordOf("kept"))).toBe("saved");
  expect(await store.save(empty, forgotten.turn, 1, recordOf("late"))).toBe("superseded");
  expect((await take(store, empty)).turn).toBeGreaterThan(forgotten.turn);
});
