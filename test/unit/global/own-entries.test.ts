import { expect, test } from "vitest";
import type { SupersededHow } from "../../../src/global/table/name-ops.ts";
import { makePid } from "../../../src/kernel/ids.ts";
import { drop, put } from "./entries.ts";
import { a, b, pid, REGISTER, self, setUp, TAKEN } from "./owner-setup.ts";

const SETTLED = { contenders: [], winner: undefined, losers: "none" } as const;
const winner = makePid(a, 7);
const CLASH = { kind: "nameClash", name: "x", winner } as const;
const NO_WINNER = { ...CLASH, winner: undefined };
const TAKEOVER_NOTICE = { kind: "notify", notice: { kind: "nameTakenOver", by: winner } };

test.each<[string, SupersededHow, { serial: number; was: number }, object, object[]]>([
  [
    "in a takeover is notified",
    "takenOver",
    { serial: 7, was: 0 },
    { kind: "takenOver", by: winner },
    [TAKEOVER_NOTICE],
  ],
  [
    "in a takeover is notified even if the new holder has released the name",
    "takenOver",
    { serial: 0, was: 7 },
    { kind: "released" },
    [TAKEOVER_NOTICE],
  ],
  [
    "in a takeover is not notified if no record says who took the name",
    "takenOver",
    { serial: 0, was: 0 },
    { kind: "released" },
    [],
  ],
  [
    "in a clash exits, with the winner in its exit reason",
    "clashExit",
    { serial: 7, was: 0 },
    { reason: CLASH },
    [{ kind: "exit", reason: CLASH }],
  ],
  [
    "in a clash exits even if the winner has released the name",
    "clashExit",
    { serial: 0, was: 7 },
    { reason: NO_WINNER },
    [{ kind: "exit", reason: NO_WINNER }],
  ],
  [
    "in a clash gets a notification instead of exiting, if the resolver chooses that",
    "clashNotify",
    { serial: 7, was: 0 },
    { reason: CLASH },
    [{ kind: "notify", notice: CLASH }],
  ],
  [
    "in a clash that nobody wins is notified, if the resolver chooses that",
    "clashFreed",
    { serial: 0, was: 7 },
    { reason: NO_WINNER },
    [{ notice: { kind: "nameClash" } }],
  ],
  [
    "in a clash that nobody wins is not notified, if the resolver chooses silence",
    "clashDropped",
    { serial: 0, was: 7 },
    { reason: NO_WINNER },
    [],
  ],
])("a process that loses its name %s", (_label, how, by, reason, effects) => {
  const { context, entries, hold, retained, writes } = setUp();
  hold([], REGISTER, 5);
  context.recorded.apply(a, 4, { ...put("x", { supersedes: [{ owner: self, id: 1, how }] }), ...by });
  entries.nameTouched("x");
  const successor = by.serial === 0 ? undefined : { owner: a, id: 4, serial: 7 };
  expect(writes.slice(1)).toMatchObject([{ kind: "nameDrop", reason, successor }]);
  expect(context.effects).toMatchObject([
    { kind: "forgetResolver", resolver: 5 },
    ...effects.map((effect) => ({ ...effect, pid })),
  ]);
  expect(retained()).toEqual([]);
});

test.each(["sweep", "nameTouched"] as const)(
  "%s() keeps the record of a name takeover until the former holder's node drops the name",
  (method) => {
    const { context, entries, hold, release, retained, writes } = setUp();
    context.recorded.apply(b, 3, put("x"));
    hold([TAKEN]);
    release();
    entries[method]("x");
    expect(writes.slice(1)).toMatchObject([{ serial: 0, was: 1, supersedes: [TAKEN] }]);
    expect([entries.get("x"), context.table.entryOf(self, "x")?.meta.get()]).toEqual([undefined, undefined]);
    context.recorded.apply(b, 4, drop("x"));
    entries[method]("x");
    expect(writes.slice(2)).toMatchObject([{ kind: "nameDrop", ended: [{ owner: b, id: 3 }] }]);
    expect(retained()).toEqual([]);
  },
);

test("a name that is taken over, released and registered again does not return to its former holder", () => {
  const { context, entries, hold, release, retained } = setUp();
  hold([TAKEN]);
  release();
  hold();
  expect(retained()).toEqual([]);
  context.recorded.apply(b, 3, put("x", { atMs: 0 }));
  entries.sweep();
  expect(context.recorded.holder("x")).toBe(pid);
});

test("an exiting process leaves a release record (tombstone) only for the names that it took over", () => {
  const { entries, hold, writes } = setUp();
  const reason = { kind: "killed" } as const;
  hold([TAKEN]);
  expect(entries.prepareExit(pid, reason)).toBe(false);
  hold([], { ...REGISTER, name: "y" });
  expect(entries.prepareExit(pid, reason)).toBe(true);
  expect(writes.slice(1)).toMatchObject([{ serial: 0, reason: { kind: "ended", reason } }, { name: "y" }]);
});

test.each(["clashExit", "clashDropped"] as const)(
  "resolving a name clash does not revive a registration that the loser had replaced (%s)",
  (how) => {
    const { context, entries, hold, writes } = setUp();
    hold();
    context.recorded.apply(a, 4, put("x", { atMs: 2, supersedes: [TAKEN] }));
    const [own, ...losers] = context.table.visible("x");
    if (own === undefined) throw new Error("the name has no holder");
    if (how === "clashExit")
      entries.commitWinner(own, [{ owner: a, id: 4, how }], undefined, SETTLED, [TAKEN]);
    else entries.commitKeepNone(own, losers, false, SETTLED);
    expect(writes[1]).toMatchObject({ supersedes: [TAKEN, { owner: a, id: 4, how }], settled: SETTLED });
  },
);
