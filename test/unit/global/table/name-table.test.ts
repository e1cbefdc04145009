import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { MAX_RECENT_ENDS } from "../../../../src/global/limits.ts";
import { makePid } from "../../../../src/kernel/ids.ts";
import { Value } from "../../../../src/kernel/values/value.ts";
import { drop, metaOf, nodeNamed, put, RecordedTable, stampAt } from "../entries.ts";

const [a, b, c] = [nodeNamed("a"), nodeNamed("b"), nodeNamed("c")];

/** A registration on node b, as announced in the former holder's release entry. */
const SUCCESSOR = {
  owner: b,
  id: 4,
  sequence: 4,
  serial: 7,
  meta: Value.undefined,
  stamp: stampAt(9),
  supersedes: [],
} as const;

describe("name table", () => {
  test("the name registry shows the older of two competing registrations, whichever arrives first", () => {
    const one = new RecordedTable();
    one.apply(a, 1, put("x", { atMs: 5 }));
    one.apply(b, 1, put("x", { atMs: 3 }));
    const other = new RecordedTable();
    other.apply(b, 1, put("x", { atMs: 3 }));
    other.apply(a, 1, put("x", { atMs: 5 }));
    expect(one.holder("x")).toBe(makePid(b, 1));
    expect(other.holder("x")).toBe(makePid(b, 1));
    expect(one.table.visible("x").map((entry) => entry.owner)).toEqual([b, a]);
  });

  test("the name registry hides a replaced registration, whichever update arrives first", () => {
    const taken = put("x", { atMs: 9, supersedes: [{ owner: a, id: 1, how: "takenOver" }] });
    const inOrder = new RecordedTable();
    inOrder.apply(a, 1, put("x"));
    inOrder.apply(b, 1, taken);
    const overtaken = new RecordedTable();
    overtaken.apply(b, 1, taken);
    overtaken.apply(a, 1, put("x"));
    for (const { table } of [inOrder, overtaken]) {
      expect(table.visible("x").map((entry) => entry.owner)).toEqual([b]);
    }
    expect(overtaken.changes).toEqual(["x: ->b"]);
  });

  test("the name registry shows a name without metadata if a peer sent malformed metadata", () => {
    const recorded = new RecordedTable();
    recorded.apply(a, 1, { ...put("x"), meta: Value.fromBytes(Uint8Array.of(0xc1, 0xff)) });
    expect(recorded.table.whereis("x")).toMatchObject({ name: "x", pid: makePid(a, 1), meta: undefined });
    expect([...recorded.table.list()]).toHaveLength(1);
  });

  test("mutating the result of a name lookup does not affect other readers", () => {
    const recorded = new RecordedTable();
    recorded.apply(a, 1, put("x", { meta: { size: 1 } }));
    recorded.apply(a, 2, put("y", { meta: new Map([["size", 1]]) }));
    for (const name of ["x", "y"]) {
      const before = { ...recorded.table.whereis(name) };
      for (let time = 0; time < 3; time += 1) {
        const found = recorded.table.whereis(name);
        expect({ ...found }).toEqual(before);
        Object.assign(found ?? {}, { pid: "changed", more: true });
        if (found?.meta instanceof Map) found.meta.set("size", 2);
      }
    }
  });

  test("a repeated name lookup reflects changes made since the first lookup", () => {
    const recorded = new RecordedTable();
    recorded.apply(a, 1, put("x", { meta: 1 }));
    expect(recorded.table.whereis("x")).toMatchObject({ meta: 1, revision: `${a}:1` });
    recorded.apply(a, 2, put("x", { id: 1, meta: 2 }));
    expect(recorded.table.whereis("x")).toMatchObject({ meta: 2, revision: `${a}:2` });
    recorded.apply(a, 3, drop("x"));
    expect(recorded.table.whereis("x")).toBe(undefined);
  });

  test("a name takeover hides the replaced registration and older ones from the same node", () => {
    const recorded = new RecordedTable();
    recorded.apply(b, 1, put("x", { atMs: 9, supersedes: [{ owner: a, id: 2, how: "takenOver" }] }));
    recorded.apply(a, 1, put("x", { atMs: 1 }));
    recorded.apply(a, 2, put("x", { atMs: 2 }));
    expect(recorded.changes).toEqual(["x: ->b"]);
    recorded.apply(a, 3, put("x", { atMs: 3 }));
    expect(recorded.holder("x")).toBe(makePid(a, 1));
  });

  test("the registry does not bring back a name's replaced holder when the new holder releases it", () => {
    const recorded = new RecordedTable();
    const supersedes = [{ owner: a, id: 1, how: "takenOver" }] as const;
    recorded.apply(b, 1, put("x", { supersedes }));
    recorded.apply(b, 2, put("x", { id: 1, serial: 0, supersedes }));
    recorded.apply(a, 1, put("x"));
    expect(recorded.holder("x")).toBe(undefined);
    expect(recorded.table.count()).toBe(0);
    recorded.apply(a, 2, drop("x"));
    recorded.apply(b, 3, drop("x"));
    expect(recorded.table.sizeOf(b)).toBe(0);
  });

  describe("released names", () => {
    test("the registry remembers each node's most recently released registration of a name", () => {
      const recorded = new RecordedTable();
      recorded.apply(a, 1, put("x"));
      recorded.apply(a, 2, put("x"));
      recorded.apply(b, 1, put("x"));
      recorded.apply(c, 1, put("x"));
      expect(recorded.table.recentEndsFor("x")).toEqual([{ owner: a, id: 1 }]);
      recorded.apply(a, 3, drop("x"));
      recorded.apply(b, 2, put("x", { id: 1, serial: 0 }));
      recorded.table.purge(c, { kind: "released" });
      expect(recorded.table.recentEndsFor("x")).toEqual([
        { owner: b, id: 1 },
        { owner: a, id: 2 },
      ]);
    });

    test("the name registry evicts the oldest ended registrations when over its limit", () => {
      const recorded = new RecordedTable();
      const ends = 2 * MAX_RECENT_ENDS + 1;
      for (let index = 0; index < ends; index += 1) {
        recorded.apply(a, 2 * index + 1, put(`x${index}`));
        recorded.apply(a, 2 * index + 2, drop(`x${index}`));
      }
      const known = Array.from(
        { length: ends },
        (_, index) => recorded.table.recentEndsFor(`x${index}`).length,
      );
      expect(known.lastIndexOf(0)).toBe(MAX_RECENT_ENDS - 1);
      expect(known.slice(MAX_RECENT_ENDS).every((count) => count === 1)).toBe(true);
    });
  });

  describe("second-hand reports", () => {
    const ref = { owner: a, id: 1 };
    const takeover = put("x", { atMs: 9, supersedes: [{ ...ref, how: "takenOver" }] });

    test("the name registry never shows a registration again once it is reported as ended", () => {
      const known = new RecordedTable();
      known.apply(a, 1, put("x"));
      known.apply(b, 1, takeover);
      known.apply(b, 2, drop("x", undefined, [ref]));
      const later = new RecordedTable();
      later.apply(b, 1, takeover);
      later.apply(b, 2, drop("x", undefined, [ref]));
      later.apply(a, 1, put("x"));
      expect(known.changes).toEqual(["x: ->a", "x: a>b takenOver", "x: b>- released"]);
      expect(later.changes).toEqual(["x: ->b", "x: b>- released"]);
      for (const { table } of [known, later]) {
        expect([table.holder("x"), table.visible("x"), table.count()]).toEqual([undefined, [], 0]);
      }
    });

    test("a stale snapshot does not restore a name registration that was reported as ended", () => {
      const recorded = new RecordedTable();
      recorded.apply(b, 1, put("x", { ended: [ref] }));
      recorded.positions.set(a, 5);
      recorded.table.reset(a, 5, [{ sequence: 1, operation: put("x", { id: 1 }) }]);
      expect(recorded.changes).toEqual(["x: ->b"]);
      recorded.apply(a, 6, drop("x"));
      expect(recorded.changes).toEqual(["x: ->b"]);
    });

    test("a name stays registered when a node other than its holder's reports it as released", () => {
      const recorded = new RecordedTable();
      recorded.apply(a, 1, put("x"));
      recorded.apply(b, 1, put("x", { atMs: 9, ended: [ref] }));
      expect(recorded.holder("x")).toBe(makePid(a, 1));
      recorded.apply(a, 2, drop("x"));
      expect(recorded.changes).toEqual(["x: ->a", "x: a>b released"]);
    });

    // 1. c announces a's registration before a's log does, and then reports it as ended.
    // 2. b announces a later registration of a, which replaces it.
    // 3. a's log delivers the first registration.
    test("a released name registration does not reappear when its own node's update arrives late", () => {
      const recorded = new RecordedTable();
      const announced = { serial: 1, meta: Value.undefined, supersedes: [] };
      recorded.apply(c, 1, drop("x", { ...announced, ...ref, sequence: 1, stamp: stampAt(1) }));
      recorded.apply(c, 2, put("x", { atMs: 9, ended: [ref] }));
      recorded.apply(b, 1, drop("x", { ...announced, owner: a, id: 3, sequence: 3, stamp: stampAt(10) }));
      recorded.apply(a, 1, put("x"));
      expect(recorded.changes).toEqual(["x: ->a", "x: a>c released"]);
    });

    test("a node can register a name again after its earlier registration was reported as ended", () => {
      const recorded = new RecordedTable();
      recorded.apply(b, 1, takeover);
      recorded.apply(b, 2, drop("x", undefined, [ref]));
      recorded.apply(a, 1, put("x"));
      recorded.apply(a, 2, put("x", { serial: 2 }));
      expect(recorded.holder("x")).toBe(makePid(a, 2));
      expect(recorded.table.endedAhead).toBe(0);
    });

    test("the registry forgets a peer's report of a released name once the holder's node confirms it or dies", () => {
      const end = drop("x", undefined, [ref]);
      const byDrop = new RecordedTable();
      byDrop.apply(a, 1, put("x"));
      byDrop.apply(b, 1, takeover);
      byDrop.apply(b, 2, end);
      expect(byDrop.table.endedAhead).toBe(1);
      byDrop.apply(a, 2, drop("x"));
      const bySnapshot = new RecordedTable();
      bySnapshot.apply(b, 1, end);
      bySnapshot.table.reset(a, 0, []);
      expect(bySnapshot.table.endedAhead).toBe(1);
      bySnapshot.table.reset(a, 3, []);
      const byDeath = new RecordedTable();
      byDeath.apply(b, 1, end);
      byDeath.table.purge(a, { kind: "released" });
      const byKnowledge = new RecordedTable();
      byKnowledge.apply(a, 1, put("x"));
      byKnowledge.apply(a, 2, drop("x"));
      byKnowledge.apply(b, 1, end);
      for (const { table } of [byDrop, bySnapshot, byDeath, byKnowledge]) expect(table.endedAhead).toBe(0);
    });

    test("a tombstone from the holder's node confirms a peer's report that a name was released", () => {
      const tombstone = put("x", { id: 1, serial: 0, supersedes: [{ owner: b, id: 1, how: "takenOver" }] });
      const later = new RecordedTable();
      later.apply(b, 1, put("x", { ended: [ref] }));
      expect(later.table.endedAhead).toBe(1);
      later.apply(a, 1, put("x"));
      later.apply(a, 2, tombstone);
      const earlier = new RecordedTable();
      earlier.apply(a, 1, put("x"));
      earlier.apply(a, 2, tombstone);
      earlier.apply(b, 1, put("x", { ended: [ref] }));
      const bySnapshot = new RecordedTable();
      bySnapshot.apply(b, 1, put("x", { ended: [ref] }));
      bySnapshot.positions.set(a, 2);
      bySnapshot.table.reset(a, 2, [{ sequence: 2, operation: tombstone }]);
      for (const { table } of [later, earlier, bySnapshot]) {
        expect(table.endedAhead).toBe(0);
        expect(table.mayBeLive(ref, "x")).toBe(false);
      }
    });
  });

  test("a name never appears free during a handover, even if the release arrives first", () => {
    const recorded = new RecordedTable();
    recorded.apply(a, 1, put("x"));
    const supersedes = [{ owner: a, id: 1, how: "takenOver" }] as const;
    recorded.apply(
      a,
      2,
      drop("x", { owner: b, id: 4, sequence: 4, serial: 7, meta: metaOf(1), stamp: stampAt(9), supersedes }),
    );
    expect(recorded.holder("x")).toBe(makePid(b, 7));
    recorded.apply(b, 4, put("x", { serial: 7, meta: 1, atMs: 9, supersedes }));
    expect(recorded.holder("x")).toBe(makePid(b, 7));
    expect(recorded.table.visible("x").length).toBe(1);
    expect(recorded.changes).toEqual(["x: ->a", "x: a>b takenOver"]);
  });

  test("metadata updates emit events even for a name holder first reported by a third node", () => {
    const recorded = new RecordedTable();
    recorded.apply(a, 1, put("x"));
    const supersedes = [{ owner: a, id: 1, how: "takenOver" }] as const;
    const announced = { owner: b, id: 4, sequence: 5, serial: 7, stamp: stampAt(9), supersedes };
    recorded.apply(a, 2, drop("x", { ...announced, meta: metaOf(2) }));
    recorded.apply(b, 4, put("x", { serial: 7, meta: 1, atMs: 9, supersedes }));
    expect(recorded.table.whereis("x")?.meta).toBe(1);
    recorded.apply(b, 5, put("x", { id: 4, serial: 7, meta: 2, atMs: 9, supersedes }));
    expect(recorded.table.whereis("x")?.meta).toBe(2);
    expect(recorded.changes).toEqual(["x: ->a", "x: a>b takenOver", "x: b>b", "x: b>b"]);
  });

  test("when two other nodes report a name's holder, the registry keeps the newer registration", () => {
    const recorded = new RecordedTable();
    const announced = { owner: b, serial: 7, meta: metaOf(1), stamp: stampAt(9), supersedes: [] };
    recorded.apply(a, 2, drop("x", { ...announced, id: 8, sequence: 8 }));
    recorded.apply(c, 2, drop("x", { ...announced, id: 4, sequence: 4 }));
    expect(recorded.table.holder("x")?.id).toBe(8);
  });

  test("a holder that unregisters a contested name emits a released event, not a takeover", () => {
    const recorded = new RecordedTable();
    recorded.apply(a, 1, put("x", { atMs: 1 }));
    recorded.apply(b, 1, put("x", { atMs: 2 }));
    recorded.apply(a, 2, drop("x"));
    expect(recorded.changes).toEqual(["x: ->a", "x: a>b released"]);
  });

  test("the registry reports a name as released when an update ends its registration", () => {
    const recorded = new RecordedTable();
    const supersedes = [{ owner: c, id: 1, how: "clashExit" }] as const;
    recorded.apply(a, 1, put("x", { atMs: 1, supersedes }));
    recorded.apply(b, 1, put("x", { atMs: 2 }));
    recorded.apply(a, 2, put("x", { id: 1, serial: 0, atMs: 1, supersedes }));
    expect(recorded.changes).toEqual(["x: ->a", "x: a>b released"]);
  });

  test("no takeover is reported when a name passes from a clash's loser to a third process", () => {
    const recorded = new RecordedTable();
    recorded.apply(a, 1, put("x", { atMs: 1 }));
    recorded.apply(b, 1, put("x", { atMs: 3 }));
    recorded.apply(c, 1, put("x", { atMs: 2 }));
    recorded.apply(b, 2, put("x", { id: 1, atMs: 3, supersedes: [{ owner: a, id: 1, how: "clashExit" }] }));
    expect(recorded.holder("x")).toBe(makePid(c, 1));
    expect(recorded.changes).toEqual(["x: ->a", "x: a>c ended"]);
  });

  test("the registry counts a name once even if two nodes report it", () => {
    const recorded = new RecordedTable();
    recorded.apply(a, 1, put("x"));
    const supersedes = [{ owner: a, id: 1, how: "takenOver" }] as const;
    const announced = {
      owner: b,
      id: 1,
      sequence: 1,
      serial: 7,
      meta: metaOf(1),
      stamp: stampAt(9),
      supersedes,
    };
    recorded.apply(a, 2, drop("x", announced));
    const { table } = recorded;
    expect([table.count(a), table.count(b), table.namesOf(makePid(b, 7))]).toEqual([0, 1, ["x"]]);
    recorded.apply(b, 1, put("x", { serial: 7, meta: 1, atMs: 9, supersedes }));
    expect([table.count(a), table.count(b), table.namesOf(makePid(b, 7))]).toEqual([0, 1, ["x"]]);
    table.purge(b, { kind: "released" });
    expect([table.count(), table.count(b), table.namesOf(makePid(b, 7))]).toEqual([0, 0, []]);
  });

  test("the registry drops a name's announced next holder if that holder's node never registers it", () => {
    const recorded = new RecordedTable();
    recorded.apply(a, 1, put("x"));
    recorded.apply(a, 2, drop("x", SUCCESSOR));
    recorded.apply(b, 4, put("y"));
    expect(recorded.holder("x")).toBe(undefined);
  });

  test("a late message about a name handover does not restore an already released registration", () => {
    const recorded = new RecordedTable();
    recorded.apply(a, 1, put("x"));
    recorded.apply(
      b,
      4,
      put("x", { serial: 7, atMs: 9, supersedes: [{ owner: a, id: 1, how: "takenOver" }] }),
    );
    recorded.apply(b, 5, drop("x"));
    recorded.apply(a, 2, drop("x", SUCCESSOR));
    expect(recorded.holder("x")).toBe(undefined);
  });

  test("removing a down node emits no event for a name that was already released", () => {
    const recorded = new RecordedTable();
    recorded.apply(c, 1, put("x"));
    recorded.apply(b, 1, put("x", { supersedes: [{ owner: c, id: 1, how: "takenOver" }] }));
    recorded.apply(b, 2, drop("x", undefined, [{ owner: c, id: 1 }]));
    expect(recorded.holder("x")).toBe(undefined);
    const before = [...recorded.changes];
    recorded.table.purge(c, { kind: "released" });
    expect(recorded.changes).toEqual(before);
    expect(recorded.table.count(c)).toBe(0);
  });

  test("removing a down node drops all its names and reports the reason", () => {
    const recorded = new RecordedTable();
    recorded.apply(a, 1, put("x"));
    recorded.apply(a, 2, put("y"));
    recorded.apply(b, 1, put("z"));
    recorded.apply(
      b,
      2,
      drop("z", {
        owner: a,
        id: 9,
        sequence: 9,
        serial: 1,
        meta: Value.undefined,
        stamp: stampAt(1),
        supersedes: [],
      }),
    );
    const reason = { kind: "nodeDown", node: a, cause: "silent" } as const;
    expect(recorded.table.purge(a, { kind: "ended", reason })).toBe(2);
    for (const name of ["x", "y", "z"]) expect(recorded.holder(name)).toBe(undefined);
    expect(recorded.changes.filter((change) => change.endsWith("ended"))).toEqual([
      "z: a>- ended",
      "x: a>- ended",
      "y: a>- ended",
    ]);
    expect([recorded.table.count(), recorded.table.digestOf(a)]).toEqual([0, 0]);
  });

  test("applying a snapshot of a node's names emits events only for the names that changed", () => {
    const recorded = new RecordedTable();
    recorded.apply(a, 1, put("x"));
    recorded.apply(a, 2, put("y"));
    recorded.changes.length = 0;
    recorded.table.reset(a, 9, [
      { sequence: 1, operation: put("x", { id: 1 }) },
      { sequence: 8, operation: put("z", { id: 8, serial: 3 }) },
    ]);
    expect(recorded.changes).toEqual(["z: ->a", "y: a>- released"]);
    expect([...recorded.table.list()].map((registration) => registration.name)).toEqual(["x", "z"]);
  });

  test("the name registry treats __proto__ and constructor as ordinary names", () => {
    const recorded = new RecordedTable();
    for (const [index, name] of ["__proto__", "constructor", "a.b >*", "\r\n", "💥"].entries()) {
      expect(recorded.holder(name)).toBe(undefined);
      recorded.apply(a, index + 1, put(name));
      expect(recorded.holder(name)).toBe(makePid(a, 1));
    }
    expect(recorded.table.namesOf(makePid(a, 1)).length).toBe(5);
  });

  test("the name registry converges to the same state however the nodes' logs interleave", () => {
    const owners = [a, b, c];
    const operation = fc.record({
      owner: fc.constantFrom(0, 1, 2),
      name: fc.constantFrom("x", "y"),
      atMs: fc.integer({ min: 1, max: 4 }),
      drops: fc.boolean(),
      supersedes: fc.option(
        fc.record({ owner: fc.constantFrom(0, 1, 2), id: fc.integer({ min: 1, max: 6 }) }),
      ),
    });
    fc.assert(
      fc.property(
        fc.array(operation, { maxLength: 24 }),
        fc.infiniteStream(fc.nat(2)),
        (operations, order) => {
          const logs = owners.map((_, owner) => operations.filter((entry) => entry.owner === owner));
          const straight = new RecordedTable();
          const shuffled = new RecordedTable();
          const feed = (into: RecordedTable, owner: number, index: number) => {
            const entry = logs[owner]?.[index];
            const node = owners[owner];
            if (entry === undefined || node === undefined) return;
            const ref = entry.supersedes;
            const supersedes =
              ref === null || ref.owner === owner
                ? []
                : [{ owner: owners[ref.owner] ?? a, id: ref.id, how: "takenOver" as const }];
            into.apply(
              node,
              index + 1,
              entry.drops ? drop(entry.name) : put(entry.name, { atMs: entry.atMs, supersedes }),
            );
          };
          logs.forEach((log, owner) => {
            log.forEach((_, index) => {
              feed(straight, owner, index);
            });
          });
          const next = [0, 0, 0];
          for (const owner of order) {
            if (next.every((index, at) => index >= (logs[at]?.length ?? 0))) break;
            feed(shuffled, owner, next[owner] ?? 0);
            next[owner] = Math.min((next[owner] ?? 0) + 1, logs[owner]?.length ?? 0);
          }
          for (const name of ["x", "y"]) expect(shuffled.holder(name)).toBe(straight.holder(name));
          for (const owner of owners)
            expect(shuffled.table.digestOf(owner)).toBe(straight.table.digestOf(owner));
          expect(shuffled.table.count()).toBe(straight.table.count());
        },
      ),
      { numRuns: 300 },
    );
  });
});
