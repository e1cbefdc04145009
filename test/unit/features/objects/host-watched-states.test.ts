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
  ["leaves a watched object alone if the store has the same state", OWN, OWN, false, []],
  ["leaves a watched object alone if it was never saved", undefined, undefined, false, []],
  ["leaves a watched object alone if the store's reply is malformed", OWN, "?", false, []],
  ["ignores a differing stored state during a possible network partition", OWN, OTHER, true, []],
  ["saves a watched object again if the store has lost its state", OWN, undefined, false, ["save"]],
  ["reloads a watched object if the store has a different state", OWN, OTHER, false, ["end", "reload"]],
  [
    "reloads a never-saved watched object if the store has a state for it",
    undefined,
    OTHER,
    false,
    ["end", "reload"],
  ],
])("a consistency check %s", async (_, saved, stored, mayBeSplit, expected) => {
  const { events, object, watch } = setUp(() => stored, mayBeSplit);
  expect([await watch(object(saved)), events]).toEqual([1, expected]);
});

test.each<
  [string, (object: { isSettled: boolean; isCurrent: boolean; saver: { savedSeq: number } }) => unknown]
>([
  ["begins a call", (object) => (object.isSettled = false)],
  ["stops", (object) => (object.isCurrent = false)],
  ["saves", (object) => (object.saver.savedSeq += 1)],
])("a consistency check discards its store read if the watched object %s meanwhile", async (_, change) => {
  const { events, object, shells, watch } = setUp(() => pause(shells.clock, 10).then(() => OTHER));
  const watched = object(OWN);
  expect(await watch(watched)).toBe(1);
  change(watched);
  await shells.run(10);
  expect(events).toEqual([]);
});

test("watched objects are not compared with a store that has no read() method", async () => {
  const { events, object, watch } = setUp(undefined);
  await watch(object(OWN));
  expect(events).toEqual([]);
});

test("a watched object is saved again only once if the store's read() never finds its state", async () => {
  const { events, object, watch } = setUp(() => undefined);
  const watched = object(OWN);
  expect([await watch(watched), await watch(watched), events]).toEqual([1, 1, ["save"]]);
});

test.each([
  [0, 11, 1_000],
  [16_000, 6, 2_000],
])(
  "store checks of %i-byte watched objects are throttled to %i at once, then one per %i ms",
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
  ["a mismatch with the store", OTHER],
  ["a refused save", undefined],
])("%s makes a node check 100 more watched objects for data loss at once", async (_, first) => {
  const saved = recordOf(1);
  const { object, watch } = setUp(vi.fn((): unknown => saved).mockReturnValueOnce(first));
  expect(await watch(...Array.from({ length: 150 }, () => object(saved, true)))).toBe(111);
});

test("an object that is no longer watched is not checked against the store", async () => {
  const { object, states, watch } = setUp(() => OWN);
  const second = object(OWN);
  const reads = watch(object(OWN), second);
  states.delete(second as never);
  expect(await reads).toBe(1);
});
