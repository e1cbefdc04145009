import { expect, test } from "vitest";
import { LocalFeeds } from "../../../../src/addons/socket-io/feeds.ts";
import { EVERYBODY, type Member } from "../../../../src/addons/socket-io/journal.ts";
import { hashNumber } from "../../../../src/kernel/hash.ts";

const MOVE_AT_MS = 72_003;
const END_MS = 120_000;
const rooms: Member["rooms"] = new Map([[EVERYBODY, { position: 0, atMs: -Infinity }]]);
const session: Member = { namespace: "/", sid: "sid", rooms, left: [], inherited: [], cut: {} };

const PAYLOADS = {
  numbered: (index: number) => index,
  repeating: (index: number) => hashNumber(index) % 7,
  equal: () => "tick",
};

const allItems = (periodMs: number) => Array.from({ length: END_MS / periodMs }, (_, index) => index);

/**
 * Returns the indexes of the items that a moving client gets, or undefined if it is refused.
 *
 * @param lagMs how long after the old server the new one emits each item, from `lagsFromMs` on
 */
function received(
  payloadOf: (index: number, isOld: boolean) => unknown,
  periodMs: number,
  lagMs: number,
  lagsFromMs = 0,
  member = session,
): number[] | undefined {
  const timeOf = (index: number, lateMs: number): number =>
    index * periodMs + (index * periodMs < lagsFromMs ? 0 : Math.max(0, lateMs));
  const [old, next] = [new LocalFeeds(Infinity), new LocalFeeds(Infinity)];
  const emit = (feeds: LocalFeeds, index: number, atMs: number) =>
    feeds.record(
      ["/", [], []],
      "item",
      index + 1,
      `["emit",${index + 1},${payloadOf(index, feeds === old)}]`,
      atMs,
    );
  const got: number[] = [];
  let index = 0;
  for (let at = 0; timeOf(at, -lagMs) < MOVE_AT_MS; got.push(at++)) emit(old, at, timeOf(at, -lagMs));
  for (; timeOf(index, lagMs) < MOVE_AT_MS; index += 1) emit(next, index, timeOf(index, lagMs));
  for (const feeds of [old, next]) feeds.evict(MOVE_AT_MS);
  const alignment = next.aligner(old.tailsOf([session]), 0, index, MOVE_AT_MS)(member, 0);
  if (alignment === undefined) return undefined;
  got.push(...alignment.missed.map(({ id }) => id - 1));
  for (; index * periodMs < END_MS; index += 1)
    if (!emit(next, index, timeOf(index, lagMs))?.has(session.sid)) got.push(index);
  next.evict(2 * END_MS);
  expect(next.bytes).toBe(0);
  return got;
}

test.for([
  ["numbered", 4, 900],
  ["numbered", 100, 4_000],
  ["numbered", 3_000, 2_000],
  ["numbered", 10_000, 4_000],
  ["repeating", 4, 900],
  ["repeating", 100, 4_000],
  ["equal", 100, 40],
  ["equal", 2_000, 40],
] as const)(
  "a long io.local feed stays exact: %s items every %i ms, %i ms apart",
  ([kind, periodMs, skewMs]) => {
    const all = allItems(periodMs);
    for (const lagMs of [skewMs, 0, -skewMs]) expect(received(PAYLOADS[kind], periodMs, lagMs)).toEqual(all);
  },
);

test.for([
  ["numbered", 100, 6_000],
  ["numbered", 1_000, 40_000],
  ["numbered", 8, 4_500],
  ["repeating", 1_000, 20_000],
  ["repeating", 8, 4_500],
] as const)(
  "an io.local feed prevents a move: %s items every %i ms, %i ms apart",
  ([kind, periodMs, skewMs]) => {
    for (const lagMs of [skewMs, -skewMs]) expect(received(PAYLOADS[kind], periodMs, lagMs)).toBeUndefined();
  },
);

test.for(["numbered", "repeating"] as const)(
  "an io.local feed of %s items stays exact if a server stalls",
  (kind) => {
    for (const lagMs of [30_000, -30_000])
      for (const fromMs of [50_000, 71_000])
        expect(received(PAYLOADS[kind], 200, lagMs, fromMs)).toEqual(allItems(200));
  },
);

test("io.local items from before a join prevent a move if the old server lacks them", () => {
  const late = { ...session, rooms: new Map(rooms).set(EVERYBODY, { position: 0, atMs: MOVE_AT_MS }) };
  expect(received(PAYLOADS.numbered, 200, -3_000, 0, late)).toBeUndefined();
});

test("each server's own io.local ticker does not prevent a move", () => {
  expect(received((index, isOld) => `${isOld}${index}`, 1_000, 0)).toEqual(allItems(1_000));
  expect(received(PAYLOADS.equal, 20_000, 8_000)).toEqual(allItems(20_000));
});

test("recent io.local emits stay within their byte limit", () => {
  const feeds = new LocalFeeds(10_000);
  for (let id = 1; id < 100; id += 1) {
    feeds.record(["/", [id], []], "item", id, "x".repeat(id === 50 ? 20_000 : 100), id);
    expect(feeds.bytes).toBeLessThanOrEqual(10_000);
  }
  expect(feeds.bytes).toBeGreaterThan(0);
});
