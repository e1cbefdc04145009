import { describe, expect, test } from "vitest";
import type { GroupOperation } from "../../../src/groups/group-ops.ts";
import { GroupTable, leftEvent } from "../../../src/groups/group-table.ts";
import type { GroupEvent, Member } from "../../../src/groups/types.ts";
import {
  makeIncarnation,
  makeNodeId,
  makePid,
  type NodeId,
  type Pid,
  serialOfPid,
} from "../../../src/kernel/ids.ts";
import { Value } from "../../../src/kernel/values/value.ts";
import { metaOf } from "./meta.ts";

const here = nodeNamed("here");
const there = nodeNamed("there");
const p1 = makePid(here, 1);
const p2 = makePid(here, 2);
const q1 = makePid(there, 1);
const q2 = makePid(there, 2);
const NODE_DOWN = { kind: "nodeDown", node: there, cause: "silent" } as const;

describe("joining and leaving", () => {
  test("a group lists a process as soon as it joins, and disappears when it leaves", () => {
    const { table, join, leave } = own();
    join("g", [p1]);
    expect(table.members("g")).toStrictEqual([{ pid: p1, meta: undefined, node: here, joins: 1 }]);
    expect(table.list()).toStrictEqual(["g"]);
    leave("g", [p1]);
    expect(table.members("g")).toStrictEqual([]);
    expect(table.list()).toStrictEqual([]);
  });

  test("a snapshot taken while a process is leaving many groups includes all its memberships", () => {
    const { table, join, leave } = own();
    const groups = Array.from({ length: 20 }, (_, index) => `g${index}`);
    for (const group of groups) join(group, [p1]);
    for (let group = groups.pop(); group !== undefined; group = groups.pop()) {
      leave(group, [p1]);
      expect(table.entriesOf(here).map(({ operation }) => operation.group)).toEqual(groups.toReversed());
    }
  });

  test("a process that joined a group three times is listed once and must leave three times", () => {
    const { table, join, leave } = own();
    join("g", [p1]);
    join("g", [p1, p1]);
    expect(table.members("g")).toMatchObject([{ pid: p1, joins: 3 }]);
    leave("g", [p1, p1]);
    expect(table.members("g")).toMatchObject([{ pid: p1, joins: 1 }]);
    leave("g", [p1]);
    expect(table.has("g", p1)).toBe(false);
  });

  test("mutating a returned member list does not affect other readers", () => {
    const { table, join } = own();
    join("plain", [p1, p2], { size: 1 });
    join("anew", [p1, p2], new Map([["size", 1]]));
    for (const group of ["plain", "anew"]) {
      const before = table.members(group).map((member) => ({ ...member }));
      for (let time = 0; time < 3; time += 1) {
        const members = table.members(group) as Member[];
        expect(members.map((member) => ({ ...member }))).toEqual(before);
        for (const member of members) {
          expect(() => Object.assign(member, { joins: 9 })).toThrow(TypeError);
          if (member.meta instanceof Map) member.meta.set("size", 2);
        }
        members.reverse().pop();
      }
    }
  });

  test("reading a group's members again reflects changes made since the first read", () => {
    const { table, join, leave } = own();
    join("g", [p1], 1);
    expect(table.members("g")).toMatchObject([{ pid: p1, joins: 1, meta: 1 }]);
    join("g", [p1, p2], 2);
    expect(table.members("g")).toMatchObject([
      { pid: p1, joins: 2, meta: 2 },
      { pid: p2, joins: 1, meta: 2 },
    ]);
    leave("g", [p2]);
    expect(table.members("g")).toHaveLength(1);
  });

  test("leaving a group more often than joining it just removes the member", () => {
    const { table, join, leave } = own();
    join("g", [p1]);
    leave("g", [p1, p1, p1]);
    expect(table.count("g")).toBe(0);
  });

  test("leaving a group without being a member replicates nothing", () => {
    const { table, join } = own();
    join("g", [p1]);
    expect(table.planLeave("g", [p2])).toStrictEqual([]);
    expect(table.planLeave("other", [p1])).toStrictEqual([]);
    expect(table.planLeave("g", [p2, p1])).toStrictEqual([
      { kind: "memberDrop", isShutdown: undefined, group: "g", serial: 1 },
    ]);
  });

  test("joining a group again keeps the metadata unless new metadata is given", () => {
    const { table, join } = own();
    join("g", [p1], { role: "writer" });
    join("g", [p1]);
    expect(table.members("g")).toMatchObject([{ joins: 2, meta: { role: "writer" } }]);
    join("g", [p1], { role: "reader" });
    expect(table.members("g")).toMatchObject([{ joins: 3, meta: { role: "reader" } }]);
  });

  test("a group metadata update that changes nothing is not replicated", () => {
    const { table, join } = own();
    join("g", [p1], { role: "writer" });
    expect(table.planUpdate("g", p1, metaOf({ role: "writer" }))).toStrictEqual([]);
    expect(table.planUpdate("g", p2, metaOf(1))).toStrictEqual([]);
    expect(table.planUpdate("g", p1, metaOf({ role: "reader" }))).toHaveLength(1);
  });

  test("preparing a join, leave or update does not yet change a group's members", () => {
    const { table, join } = own();
    join("g", [p1]);
    const before = table.snapshot();
    table.planJoin("g", [p1, p2]);
    table.planLeave("g", [p1]);
    table.planUpdate("g", p1, metaOf(1));
    expect(table.snapshot()).toStrictEqual(before);
    expect(table.planJoin("g", [])).toStrictEqual([]);
  });

  test("a process that exits is removed from all its groups at once", () => {
    const { table, join, apply } = own();
    join("g", [p1, p2]);
    join("h", [p1]);
    expect(table.groupsOf(p1)).toHaveLength(2);
    apply({ kind: "exit", serial: 1, reason: { kind: "killed" } });
    expect(table.groupsOf(p1)).toStrictEqual([]);
    expect(table.list()).toStrictEqual(["g"]);
    expect(table.members("g")).toMatchObject([{ pid: p2 }]);
  });
});

describe("members on other nodes", () => {
  test("a group lists members of all nodes, and only this node's as local", () => {
    const { table, join } = own();
    join("g", [p1]);
    table.apply(there, 1, put("g", 1));
    expect(pids(table.members("g"))).toStrictEqual([p1, q1].sort());
    expect(pids(table.localMembers("g"))).toStrictEqual([p1]);
    expect(table.serialsOn("g", there)).toStrictEqual([serialOfPid(q1)]);
    expect(table.nodesOf("g")).toStrictEqual(
      new Map([
        [here, 1],
        [there, 1],
      ]),
    );
    expect([table.count("g"), table.count("g", there), table.count("g", nodeNamed("nowhere"))]).toStrictEqual(
      [2, 1, 0],
    );
  });

  test("processes with the same serial number on two nodes are separate group members", () => {
    const { table, join } = own();
    join("g", [p1]);
    table.apply(there, 1, put("g", 1));
    table.apply(there, 2, { kind: "memberDrop", isShutdown: undefined, group: "g", serial: 1 });
    expect(table.has("g", p1)).toBe(true);
    expect(table.has("g", q1)).toBe(false);
  });

  test("when a node goes down, only its own members are removed from groups", () => {
    const { table, join } = own();
    join("g", [p1]);
    table.apply(there, 1, put("g", 1));
    table.apply(there, 2, put("h", 2));
    table.purge(there);
    expect(pids(table.members("g"))).toStrictEqual([p1]);
    expect(table.list()).toStrictEqual(["g"]);
    expect(table.digestOf(there)).toBe(0);
  });

  test("a snapshot replaces all group members of its node, and no others", () => {
    const { table, join } = own();
    join("g", [p1]);
    table.apply(there, 1, put("g", 1));
    table.reset(there, [{ sequence: 9, operation: put("h", 2, "new") }]);
    expect(pids(table.members("g"))).toStrictEqual([p1]);
    expect(table.members("h")).toStrictEqual([{ pid: q2, meta: "new", node: there, joins: 1 }]);
    table.reset(there, []);
    expect(table.list()).toStrictEqual(["g"]);
  });

  test("the process group registry ignores operations on unknown members and unknown nodes", () => {
    const { table } = own();
    table.watched = true;
    expect(
      table.apply(there, 1, { kind: "memberDrop", isShutdown: undefined, group: "g", serial: 1 }),
    ).toStrictEqual([]);
    expect(table.apply(there, 2, { kind: "exit", serial: 1, reason: { kind: "normal" } })).toStrictEqual([]);
    expect(table.purge(there)).toStrictEqual([]);
    expect(table.reset(there, [])).toStrictEqual([]);
    expect(table.counters).toStrictEqual({ groups: 0, members: 0 });
  });
});

describe("reading groups", () => {
  test("a group member is shown without metadata if a peer sent malformed metadata", () => {
    const { table } = own();
    table.watched = true;
    const junk = { ...put("g", 1), meta: Value.fromBytes(Uint8Array.of(0xc1, 0xff)) };
    expect(table.apply(there, 1, junk)).toMatchObject([
      { kind: "joined", member: { pid: q1, meta: undefined } },
    ]);
    expect(table.members("g")).toStrictEqual([{ pid: q1, meta: undefined, node: there, joins: 1 }]);
    expect(table.apply(there, 2, put("g", 1, "sound"))).toMatchObject([
      { kind: "updated", member: { meta: "sound" } },
    ]);
  });

  test("querying an unknown group or process returns an empty result, not an error", () => {
    const { table } = own();
    expect(table.members("none")).toStrictEqual([]);
    expect(table.localMembers("none")).toStrictEqual([]);
    expect(table.groupsOf(q1)).toStrictEqual([]);
    expect(table.count("none")).toBe(0);
    expect(table.nodesOf("none").size).toBe(0);
    expect(table.serialsOn("none", here)).toStrictEqual([]);
    expect([...table.entriesOf(there)]).toStrictEqual([]);
    expect(table.snapshot("none")).toStrictEqual(new Map());
  });

  test("a returned member list does not change when the group changes", () => {
    const { table, join, leave } = own();
    join("g", [p1]);
    const read = [
      table.members("g"),
      table.localMembers("g"),
      table.list(),
      table.groupsOf(p1),
      table.snapshot(),
    ];
    const copy = structuredClone(read);
    join("g", [p1, p2], "later");
    leave("g", [p2]);
    join("h", [p1]);
    expect(read).toStrictEqual(copy);
  });

  test.each(["__proto__", "constructor", "a.b", ">", "\r\n", "💥", "toString"])(
    "%j works as an ordinary group name",
    (group) => {
      const { table, join, leave } = own();
      expect(table.has(group, p1)).toBe(false);
      join(group, [p1], group);
      expect(table.list()).toStrictEqual([group]);
      expect(table.snapshot(group).get(group)).toStrictEqual(table.members(group));
      expect(table.groupsOf(p1)).toStrictEqual([group]);
      leave(group, [p1]);
      expect(table.list()).toStrictEqual([]);
    },
  );
});

// Groups with nine or more members use a different data structure, which must behave the same.
describe.each([1, 2, 8, 9, 10, 1_000])("two nodes, group members per node: %i", (size) => {
  const serials = Array.from({ length: size }, (_, index) => index + 1);

  function filled(): ReturnType<typeof own> {
    const node = own();
    node.join(
      "g",
      serials.map((serial) => makePid(here, serial)),
    );
    for (const serial of serials) node.table.apply(there, serial, put("g", serial));
    return node;
  }

  test("the process group registry lists, counts and finds all members of a group", () => {
    const { table } = filled();
    expect(new Set(pids(table.members("g"))).size).toBe(2 * size);
    expect(pids(table.localMembers("g"))).toStrictEqual(
      pids(table.members("g")).filter((pid) => pid.startsWith(here)),
    );
    expect(table.nodesOf("g")).toStrictEqual(
      new Map([
        [here, size],
        [there, size],
      ]),
    );
    expect(table.serialsOn("g", there)).toHaveLength(size);
    expect(table.count("g", there)).toBe(size);
    expect(serials.every((serial) => table.has("g", makePid(there, serial)))).toBe(true);
    expect(table.has("g", makePid(there, size + 1))).toBe(false);
  });

  test("a group disappears when all its members have left", () => {
    const { table, leave } = filled();
    leave("g", serials.map((serial) => makePid(here, serial)).reverse());
    expect(table.nodesOf("g")).toStrictEqual(new Map([[there, size]]));
    for (const serial of serials)
      table.apply(there, size + serial, { kind: "memberDrop", isShutdown: undefined, group: "g", serial });
    expect(table.counters).toStrictEqual({ groups: 0, members: 0 });
  });
});

describe("group events", () => {
  test("the process group registry creates no events while it has no watcher", () => {
    const { table } = own();
    expect(table.apply(there, 1, put("g", 1))).toStrictEqual([]);
    expect(table.reset(there, [])).toStrictEqual([]);
  });

  test("the process group registry emits events for a join, a repeated join, a metadata update and a leave", () => {
    const events = watchedHistory([
      put("g", 1, "a", 1),
      put("g", 1, "a", 2),
      put("g", 1, "b", 2),
      put("g", 1, "b", 2),
      { kind: "memberDrop", isShutdown: undefined, group: "g", serial: 1 },
    ]);
    const member = { pid: q1, node: there };
    expect(events).toStrictEqual([
      { kind: "joined", group: "g", member: { ...member, meta: "a", joins: 1 } },
      { kind: "updated", group: "g", member: { ...member, meta: "a", joins: 2 } },
      { kind: "updated", group: "g", member: { ...member, meta: "b", joins: 2 } },
      { kind: "left", group: "g", member: { ...member, meta: "b", joins: 2 }, reason: { kind: "released" } },
    ]);
  });

  test("a process exit emits a leave event with the reason for each of its groups", () => {
    const reason = { kind: "error", error: "boom" } as const;
    const events = watchedHistory([
      put("g", 1),
      put("h", 1),
      put("g", 2),
      { kind: "exit", serial: 1, reason },
    ]);
    expect(brief(events).slice(3).sort()).toStrictEqual([
      ["left", "g", q1, reason],
      ["left", "h", q1, reason],
    ]);
  });

  test("when a node goes down, its group members get leave events in the order they joined", () => {
    const { table } = own();
    table.watched = true;
    table.reset(there, [
      { sequence: 7, operation: put("late", 1) },
      { sequence: 3, operation: put("early", 2) },
    ]);
    expect(brief(table.purge(there).map((entry) => leftEvent(entry, NODE_DOWN)))).toStrictEqual([
      ["left", "early", q2, NODE_DOWN],
      ["left", "late", q1, NODE_DOWN],
    ]);
  });

  test("applying a snapshot of groups emits events only for the members that changed", () => {
    const { table } = own();
    table.watched = true;
    for (const [index, group] of ["same", "goes", "changes"].entries())
      table.apply(there, index + 1, put(group, 1, "a"));
    const snapshot = [
      { sequence: 1, operation: put("same", 1, "a") },
      { sequence: 5, operation: put("changes", 1, "b") },
      { sequence: 6, operation: put("comes", 2) },
    ];
    expect(brief(table.reset(there, snapshot))).toStrictEqual([
      ["left", "goes", q1, { kind: "released" }],
      ["updated", "changes", q1, undefined],
      ["joined", "comes", q2, undefined],
    ]);
    expect(table.reset(there, snapshot)).toStrictEqual([]);
  });
});

/** Returns a group table that numbers and applies its own operations, as a node would. */
function own() {
  const table = new GroupTable(here);
  let sequence = 0;
  const apply = (operation: GroupOperation): readonly GroupEvent[] => {
    sequence += 1;
    return table.apply(here, sequence, operation);
  };
  return {
    table,
    apply,
    join: (group: string, joining: readonly Pid[], meta?: unknown) =>
      table.planJoin(group, joining, meta === undefined ? undefined : metaOf(meta)).flatMap(apply),
    leave: (group: string, leaving: readonly Pid[]) => table.planLeave(group, leaving).flatMap(apply),
  };
}

function watchedHistory(operations: readonly GroupOperation[]): GroupEvent[] {
  const table = new GroupTable(here);
  table.watched = true;
  return operations.flatMap((operation, index) => table.apply(there, index + 1, operation));
}

function put(group: string, serial: number, meta?: unknown, joins = 1) {
  return { kind: "memberPut", group, serial, meta: metaOf(meta), joins } as const;
}

function pids(members: readonly { pid: Pid }[]): Pid[] {
  return members.map((member) => member.pid).sort();
}

function brief(events: readonly GroupEvent[]): unknown[] {
  return events.map((event) =>
    "member" in event
      ? [event.kind, event.group, event.member.pid, "reason" in event ? event.reason : undefined]
      : event,
  );
}

function nodeNamed(name: string): NodeId {
  return makeNodeId(name, makeIncarnation(1_700_000_000_000, [1, 2]));
}
