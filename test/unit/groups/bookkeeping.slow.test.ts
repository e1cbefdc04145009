import fc from "fast-check";
import { expect, test } from "vitest";
import type { Entry } from "../../../src/groups/entry.ts";
import type { GroupOperation } from "../../../src/groups/group-ops.ts";
import { GroupTable } from "../../../src/groups/group-table.ts";
import { MemberListCache } from "../../../src/groups/member-lists.ts";
import type { Member } from "../../../src/groups/types.ts";
import { makePid, type NodeId, type Pid } from "../../../src/kernel/ids.ts";
import { ByteBudget } from "../../../src/kernel/memory/byte-budget.ts";
import { nodeNamed } from "../global/entries.ts";
import { retainedBy } from "../retained.ts";
import { anEntry } from "./an-entry.ts";
import { metaOf } from "./meta.ts";

const [here, there] = [nodeNamed("here"), nodeNamed("there")];
const NORMAL = { kind: "normal" } as const;
/** More than fit into the arrays used for small groups and for processes with few groups. */
const MANY = 12;
const GROUPS = Array.from({ length: MANY }, (_, index) => `g${index}`);

function setUp() {
  const budget = new ByteBudget("tableBytes", Number.POSITIVE_INFINITY);
  const table = new GroupTable(here, budget);
  let sequence = 0;
  const write = (operations: readonly GroupOperation[], owner = here) => {
    for (const operation of operations) {
      sequence += 1;
      table.apply(owner, sequence, operation);
    }
  };
  const join = (group: string, pid: Pid, meta?: unknown) =>
    write(table.planJoin(group, [pid], meta === undefined ? undefined : metaOf(meta)));
  return { budget, table, write, join };
}

// Skewed, so that one group and one process outgrow their arrays.
const place = fc.oneof(
  fc.record({ group: fc.constant("g0"), serial: fc.integer({ min: 1, max: MANY }) }),
  fc.record({ group: fc.constantFrom(...GROUPS), serial: fc.constant(1) }),
);
const change = fc.record({
  place,
  owner: fc.constantFrom(here, here, here, there),
  joins: fc.constantFrom(1, 1, 1, 1, 2, 0),
  meta: fc.constantFrom<unknown>(undefined, "short", "long".repeat(20), { nested: [1] }),
});

test("group queries agree with the replication log after each change", () => {
  const check = fc.property(fc.array(change, { minLength: 60, maxLength: 120 }), (changes) => {
    const { budget, table, write } = setUp();
    const model = new Map<string, Map<Pid, Member>>(GROUPS.map((group) => [group, new Map()]));
    for (const { place, owner, joins, meta } of changes) {
      const { group, serial } = place;
      const pid = makePid(owner, serial);
      const members = model.get(group) ?? new Map<Pid, Member>();
      if (joins === 0) members.delete(pid);
      else members.set(pid, { pid, meta, node: owner, joins });
      write(
        [
          joins === 0
            ? { kind: "memberDrop", isShutdown: undefined, ...place }
            : { kind: "memberPut", ...place, joins, meta: metaOf(meta) },
        ],
        owner,
      );

      const on = (node: NodeId, list: Iterable<Member>) =>
        JSON.stringify([...list].filter((each) => each.node === node));
      const frozen = table.sharedMembers(group);
      expect([on(here, frozen), on(there, frozen)]).toEqual([
        on(here, members.values()),
        on(there, members.values()),
      ]);
      expect(JSON.stringify(table.localMembers(group))).toBe(on(here, members.values()));
      expect(table.member(group, pid)).toEqual(members.get(pid));
      expect(table.entryOf(owner, group, serial)?.operation.joins ?? 0).toBe(joins);
    }
    for (let serial = 1; serial <= MANY; serial += 1) write([{ kind: "exit", serial, reason: NORMAL }]);
    table.purge(there);
    expect([budget.used, table.digestOf(here), table.counters]).toEqual([0, 0, { groups: 0, members: 0 }]);
    expect(retainedBy(table)).toEqual([]);
  });
  fc.assert(check, { numRuns: 25, seed: 1 });
});

test("the estimated memory cost of a group join equals the bytes that the join adds", () => {
  const { budget, table, write } = setUp();
  const [first, second, third] = [makePid(here, 1), makePid(here, 2), makePid(here, 3)];
  const joins: [string, Pid[], unknown][] = [
    ["group", [first], "own metadata"],
    ["group", [first], "longer metadata, which replaces the first"],
    ["group", [second, third], "shared by two members"],
    ["group", [second], "frees nothing, because the third keeps the shared metadata"],
    ["another group", [first, second], undefined],
    ["another group", [third, third], undefined],
  ];
  for (const [group, pids, value] of joins) {
    const meta = value === undefined ? undefined : metaOf(value);
    const expected = budget.used + table.growthOf(group, pids, meta);
    write(table.planJoin(group, pids, meta));
    expect(budget.used, `${group}: ${value}`).toBe(expected);
  }
  expect(table.growthOf("group", [first], undefined)).toBe(0);
  expect(table.growthOf("longer name", [], undefined)).toBeGreaterThan(
    table.growthOf("short", [], undefined),
  );
});

test("a snapshot sent in several parts restores all of a node's process groups", () => {
  const { table: source, join } = setUp();
  for (const group of GROUPS) join(group, makePid(here, 1), group);
  const entries = source.entriesOf(here);
  const table = new GroupTable(there);
  expect(table.applySnapshotPart(here, entries.slice(0, -2))).toEqual([]);
  table.watched = true;
  expect(table.applySnapshotPart(here, entries.slice(-2))).toMatchObject([
    { kind: "joined" },
    { kind: "joined" },
  ]);
  expect([table.snapshot(), table.digestOf(here)]).toEqual([source.snapshot(), source.digestOf(here)]);
});

test("readers share one frozen member list until the group changes", () => {
  const { table, join } = setUp();
  join("g", makePid(here, 1));
  const frozen = table.sharedMembers("g");
  expect([frozen, ...frozen].map((each) => Object.isFrozen(each))).toEqual([true, true]);
  join("other", makePid(here, 1));
  expect(table.sharedMembers("g")).toBe(frozen);
  join("g", makePid(here, 2));
  expect([frozen.length, table.sharedMembers("g").length]).toEqual([1, 2]);
});

test("readers of a group share frozen members, and get their own binary metadata", () => {
  const { table, join } = setUp();
  join("g", makePid(here, 1), "plain");
  join("g", makePid(here, 2), new Uint8Array([1]));
  const [plain, binary] = table.members("g");
  expect([plain, binary].map(Object.isFrozen)).toEqual([true, true]);
  Object.assign(binary?.meta ?? {}, [9]);
  const [plainAgain, binaryAgain] = table.members("g");
  expect(plainAgain).toBe(plain);
  expect(binaryAgain?.meta).toEqual(new Uint8Array([1]));
});

test("the cache of group member lists is cleared only when it is full", () => {
  const entry = anEntry();
  const reads: string[] = [];
  const cache = new MemberListCache((group) => {
    reads.push(group);
    return new Array<Entry>(group === "empty" ? 0 : 60_000).fill(entry);
  });
  const readsOf = (...groups: string[]) => {
    for (const group of groups) cache.of(group);
    return reads.splice(0);
  };
  expect(readsOf("a", "b", "a", "empty", "empty")).toEqual(["a", "b", "empty", "empty"]);
  for (const group of ["b", "unknown"]) cache.invalidate(group);
  expect(readsOf("b", "a")).toEqual(["b"]);
  expect(readsOf("c", "a", "c")).toEqual(["c", "a"]);
});
