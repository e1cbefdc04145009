import { expect, test } from "vitest";
import { MAX_RECENT_ENDS, MAX_RECENT_ENDS_PER_NAME } from "../../../../src/global/limits.ts";
import {
  collectSuperseded,
  EndedRegistrations,
  inheritSuperseded,
  mergeSuperseded,
  RecentEnds,
  splitSuperseded,
} from "../../../../src/global/table/causality.ts";
import type { NameEntry } from "../../../../src/global/table/name-entry.ts";
import { nodeNamed } from "../entries.ts";

const [a, b] = [nodeNamed("a"), nodeNamed("b")];
const lost = (id: number, owner = b) => ({ owner, id, how: "clashExit" }) as const;

test("a peer's report of a released name is kept until the holder's node confirms it", () => {
  const ended = new EndedRegistrations();
  ended.note("x", { owner: a, id: 5 });
  ended.note("x", { owner: a, id: 3 });
  ended.endApplied(a, "x", 4);
  expect([4, 5, 6].map((id) => ended.has({ owner: a, name: "x", id }))).toEqual([true, true, false]);
  ended.endApplied(a, "x", 5);
  expect(ended.isEmpty).toBe(true);
});

test("a node forgets a peer's report of a released name once the holder's node sends a snapshot or fails", () => {
  const ended = new EndedRegistrations();
  const records = Object.entries({ gone: 5, shown: 4, later: 6 });
  for (const [name, id] of records) ended.note(name, { owner: a, id });
  ended.note("gone", { owner: b, id: 1 });
  ended.snapshotApplied(a, 5, (name) => (name === "shown" ? 4 : undefined));
  expect(records.map(([name, id]) => ended.has({ owner: a, name, id }))).toEqual([false, true, true]);
  expect(ended.size).toBe(3);
  ended.forget(a);
  expect(ended.size).toBe(1);
});

test("the cache of ended name registrations keeps the latest one for each recent holder", () => {
  const ends = new RecentEnds();
  for (const [id, owner] of [a, b, a].entries()) ends.note("x", { owner, id });
  expect(ends.of("x").map(({ id }) => id)).toEqual([2, 1]);
  for (let id = 3; id < 10; id += 1) ends.note("x", { owner: nodeNamed(`n${id}`), id });
  expect(ends.of("x").map(({ id }) => id)).toEqual([9, 8, 7, 6, 5].slice(0, MAX_RECENT_ENDS_PER_NAME));
});

test("the cache of ended name registrations evicts its oldest entries as new ones arrive", () => {
  const ends = new RecentEnds();
  for (let id = 0; id < 2 * MAX_RECENT_ENDS; id += 1) ends.note(`n${id}`, { owner: a, id });
  expect(ends.of("n0")).toHaveLength(1);
  ends.note("last", { owner: a, id: 0 });
  expect([ends.of("n0").length, ends.of(`n${MAX_RECENT_ENDS}`).length]).toEqual([0, 1]);
});

test("a new name registration lists all the earlier registrations that it replaces", () => {
  const ref = { owner: b, id: 2 };
  expect(collectSuperseded([lost(1)], [lost(2)], [], [])).toEqual([lost(1), lost(2)]);
  expect(collectSuperseded([], [], [ref], [])).toEqual([{ ...ref, how: "ended" }]);
  expect(collectSuperseded([], [], [], [ref])).toEqual([{ ...ref, how: "takenOver" }]);
});

test("a new name registration lists each registration that it replaces only once", () => {
  const others = [lost(1), lost(2), lost(2), lost(3, a)];
  const entry = { owner: a, supersedes: [lost(1)] } as unknown as NameEntry;
  const context = { log: { follows: () => true }, table: { mayBeLive: () => true } };
  expect(inheritSuperseded(context, entry, others)).toEqual({ supersedes: [lost(1), lost(2)] });
  expect(mergeSuperseded([lost(1)], others, a)).toEqual([lost(1), lost(2)]);
});

test("a new name registration does not mark a down node's registration as ended", () => {
  const context = { log: { follows: () => false }, table: { mayBeLive: () => false } };
  expect(splitSuperseded(context, "x", [lost(1), { owner: b, id: 2, how: "ended" }])).toEqual({
    supersedes: [],
    ended: [{ owner: b, id: 2 }],
  });
});
