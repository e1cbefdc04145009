import { expect, test, vi } from "vitest";
import { WatchedStates } from "../../../../src/features/objects/host/watched-states.ts";
import { pause } from "../../../../src/kernel/clock.ts";
import { Shells } from "../../../support/shells.ts";
import { clientOf } from "./host-fakes.ts";

const recordOf = (byte: number, length = 0) => ({ version: 1, state: new Uint8Array(length).fill(byte) });
const [OWN, OTHER] = [recordOf(1, 1), recordOf(2, 1)];

function setUp(read: (() => unknown) | undefined, mayBeSplit = false) {
  const shells = new Shells("watched");
  const store = { read: read && vi.fn(async () => read()) };
  const states = new WatchedStates(clientOf(store, shells.clock), shells.clock, () => mayBeSplit);
  const events: string[] = [];
  const object = (saved: object | undefined, isSaveRefused = false) => ({
    ...{ id: {}, isSettled: true, isCurrent: true },
    onSuperseded: () => events.push("reload"),
    saver: {
      ...{ saved, savedSeq: 1, end: () => events.push("end") },
      change: (record: object) => events.push(record === saved ? "save" : "other save"),
      allSaved: () => (isSaveRefused ? Promise.reject(new Error("superseded")) : Promise.resolve()),
    },
  });
  /** Returns the number of reads so far. */
  const watch = async (...objects: object[]) => {
    for (const one of objects) states.add(one as never);
    await shells.run(0);
    return store.read?.mock.calls.length;
  };
  return { events, object, shells, states, watch };
}

test.each<[string, object | undefined, unknown, boolean, string[]]>([
  ["is left alone if the store has its state", OWN, OWN, false, []],
  ["is left alone if it was never saved", undefined, undefined, false, []],
  ["is left alone if the reply is malformed", OWN, "?", false, []],
  ["is left alone if another side of a split may have saved it", OWN, OTHER, true, []],
  ["is saved again if the store has no state", OWN, undefined, false, ["save"]],
  ["is reloaded if the store has another state", OWN, OTHER, false, ["end", "reload"]],
  ["is reloaded if only the store has a state", undefined, OTHER, false, ["end", "reload"]],
])("a watched object %s", async (_, saved, stored, mayBeSplit, expected) => {
  const { events, object, watch } = setUp(() => stored, mayBeSplit);
  expect([await watch(object(saved)), events]).toEqual([1, expected]);
});

test.each<
  [string, (object: { isSettled: boolean; isCurrent: boolean; saver: { savedSeq: number } }) => unknown]
>([
  ["begins a call", (object) => (object.isSettled = false)],
  ["stops", (object) => (object.isCurrent = false)],
  ["saves", (object) => (object.saver.savedSeq += 1)],
])("the stored state is ignored if the watched object %s during the read", async (_, change) => {
  const { events, object, shells, watch } = setUp(() => pause(shells.clock, 10).then(() => OTHER));
  const watched = object(OWN);
  expect(await watch(watched)).toBe(1);
  change(watched);
  await shells.run(10);
  expect(events).toEqual([]);
});

test("a store without read() is not checked for watched objects", async () => {
  const { events, object, watch } = setUp(undefined);
  await watch(object(OWN));
  expect(events).toEqual([]);
});

test("a read() that finds nothing causes only one extra save", async () => {
  const { events, object, watch } = setUp(() => undefined);
  const watched = object(OWN);
  expect([await watch(watched), await watch(watched), events]).toEqual([1, 1, ["save"]]);
});

test.each([
  [0, 11, 1_000],
  [16_000, 6, 2_000],
])(
  "watched states of %i bytes are read in a burst of %i, then every %i ms",
  async (bytes, burst, everyMs) => {
    const saved = recordOf(1, bytes);
    const { object, shells, watch } = setUp(() => saved);
    expect(await watch(...Array.from({ length: 20 }, () => object(saved)))).toBe(burst);
    await shells.run(everyMs - 1);
    expect(await watch(object(saved))).toBe(burst);
    await shells.run(1);
    expect(await watch(object(saved))).toBe(burst + 1);
  },
);

test.each([
  ["a restored state", OTHER],
  ["a refused save", undefined],
])("after %s, 100 more watched states are read at once", async (_, first) => {
  const saved = recordOf(1);
  const { object, watch } = setUp(vi.fn((): unknown => saved).mockReturnValueOnce(first));
  expect(await watch(...Array.from({ length: 150 }, () => object(saved, true)))).toBe(111);
});

test("an object that is no longer watched is not read", async () => {
  const { object, states, watch } = setUp(() => OWN);
  const second = object(OWN);
  const reads = watch(object(OWN), second);
  states.delete(second as never);
  expect(await reads).toBe(1);
});
