import { expect, test } from "vitest";
import type { Entry } from "../../../src/groups/entry.ts";
import type { GroupOperation } from "../../../src/groups/group-ops.ts";
import { GroupTable } from "../../../src/groups/group-table.ts";
import { MemberListCache } from "../../../src/groups/member-lists.ts";
import { makePid } from "../../../src/kernel/ids.ts";
import { ByteBudget } from "../../../src/kernel/memory/byte-budget.ts";
import { nodeNamed } from "../global/entries.ts";
import { anEntry } from "./an-entry.ts";
import { metaOf } from "./meta.ts";

const [here, there] = [nodeNamed("here"), nodeNamed("there")];
const pid = makePid(here, 1);
/** Sizes on both sides of the change from arrays to other data structures. */
const SIZES = [3, 8, 9, 12];

function setUp() {
  const budget = new ByteBudget("tableBytes", Number.POSITIVE_INFINITY);
  const table = new GroupTable(here, budget);
  let sequence = 0;
  const apply = (operation: GroupOperation, owner = here) => {
    sequence += 1;
    return table.apply(owner, sequence, operation);
  };
  return { apply, budget, table };
}

function put(group: string, serial: number, meta?: unknown, joins = 1) {
  return { kind: "memberPut", group, serial, meta: metaOf(meta), joins } as const;
}

function upTo(count: number): number[] {
  return Array.from({ length: count }, (_, index) => index + 1);
}

test("a group member's join count and metadata change independently of each other", () => {
  const { apply, table } = setUp();
  apply(put("g", 1, "old", 3));
  for (const operation of table.planUpdate("g", pid, metaOf("new"))) apply(operation);
  expect(table.member("g", pid)).toMatchObject({ meta: "new", joins: 3 });
  for (const operation of table.planLeave("g", [pid])) apply(operation);
  expect(table.member("g", pid)).toMatchObject({ meta: "new", joins: 2 });
});

test("each group and member counts against the memory limit with its documented size", () => {
  const { apply, budget } = setUp();
  const drop = (serial: number) =>
    ({ kind: "memberDrop", isShutdown: undefined, group: "four", serial }) as const;
  const steps = [put("four", 1), put("four", 2, "m"), put("four", 3, "m"), drop(2), drop(3), drop(1)];
  const changes = steps.map((operation) => {
    const before = budget.used;
    apply(operation);
    return budget.used - before;
  });
  const meta = metaOf("m").metaBytes;
  expect(changes).toEqual([192 + 8 + 128, 128 + meta, 128, -128, -128 - meta, -192 - 8 - 128]);
});

test.each(SIZES)("a group of %i keeps its join order when members are updated or leave", (size) => {
  for (const serial of [1, 2, size]) {
    const { apply, table } = setUp();
    const order = () => table.serialsOn("g", here);
    for (const each of upTo(size)) apply(put("g", each));
    apply(put("g", serial, "updated"));
    expect(order()).toEqual(upTo(size));
    apply({ kind: "memberDrop", isShutdown: undefined, group: "g", serial });
    apply(put("g", 99));
    expect(order()).toEqual([...upTo(size).filter((each) => each !== serial), 99]);
    expect([table.count("g"), table.count("g", here), table.count("g", there)]).toEqual([size, size, 0]);
  }
});

test.each(SIZES)("an exiting process leaves its %i groups in reverse order of joining", (size) => {
  const { apply, table } = setUp();
  const groups = upTo(size).map(String);
  for (const group of groups) apply(put(group, 1));
  apply(put("2", 1, "updated"));
  expect(table.groupsOf(pid)).toEqual(groups.toReversed());
  table.watched = true;
  expect(apply({ kind: "exit", serial: 1, reason: { kind: "normal" } })).toMatchObject(
    groups.toReversed().map((group) => ({ group, member: { meta: group === "2" ? "updated" : undefined } })),
  );
});

test("a replaced or removed member of a large group keeps no reference to other members", () => {
  const { apply, table } = setUp();
  for (const serial of upTo(12)) apply(put("g", serial));
  const entries = [2, 5].map((serial) => table.entryOf(here, "g", serial));
  apply(put("g", 2, "updated"));
  apply({ kind: "memberDrop", isShutdown: undefined, group: "g", serial: 5 });
  for (const entry of entries) expect(entry).toMatchObject({ previous: undefined, next: undefined });
});

test("the checksum of a node's groups stays correct after a metadata update and a leave", () => {
  const { apply, table } = setUp();
  for (const serial of upTo(3)) apply(put("g", serial));
  const before = table.digestOf(here);
  apply(put("g", 2, "updated"));
  expect(table.digestOf(here)).not.toBe(before);
  apply({ kind: "memberDrop", isShutdown: undefined, group: "g", serial: 3 });
  const replica = new GroupTable(there);
  replica.reset(here, table.entriesOf(here));
  expect(replica.digestOf(here)).toBe(table.digestOf(here));
});

test("the list of local members is rebuilt only for local changes", () => {
  const { apply, table } = setUp();
  apply(put("g", 1));
  const [member] = table.localMembers("g");
  apply(put("g", 1), there);
  expect(table.localMembers("g")[0]).toBe(member);
  apply({ kind: "memberDrop", isShutdown: undefined, group: "g", serial: 1 });
  expect([table.localMembers("g"), table.members("g").length]).toEqual([[], 1]);
});

test("a snapshot of one group leaves out the others", () => {
  const { apply, table } = setUp();
  for (const group of ["g", "h"]) apply(put(group, 1));
  expect([table.snapshot("h"), table.snapshot()].map((groups) => [...groups.keys()])).toEqual([
    ["h"],
    ["g", "h"],
  ]);
});

test("the running totals of group members and their memory match a recount", () => {
  const { apply, budget, table } = setUp();
  for (const serial of upTo(10)) apply(put("g", serial, "shared"));
  apply(put("h", 1), there);
  apply({ kind: "memberDrop", isShutdown: undefined, group: "g", serial: 4 });
  for (const group of ["g", "h"]) table.members(group);
  table.localMembers("g");
  const counted: Record<string, number> = {};
  const held: Record<string, number> = {};
  const addTo = (totals: Record<string, number>) => (amounts: Readonly<Record<string, number>>) => {
    for (const [name, amount] of Object.entries(amounts)) totals[name] = (totals[name] ?? 0) + amount;
  };
  table.readGauges({ counts: addTo(counted), holds: addTo(held), releases: () => {} });
  expect(counted).toEqual({ members: 10, memberships: 10, groupSizes: 10, cachedMembers: 19 });
  expect(held).toEqual({ ...counted, tableBytes: budget.used });
});

test("the cache of group member lists is cleared when it would exceed 131,072 members", () => {
  const entry = anEntry();
  const cache = new MemberListCache((group) => new Array<Entry>(group === "large" ? 131_071 : 1).fill(entry));
  const first = cache.of("first");
  cache.of("large");
  expect(cache.of("first")).toBe(first);
  const last = cache.of("last");
  expect(cache.of("first")).not.toBe(first);
  expect(cache.of("last")).toBe(last);
});
