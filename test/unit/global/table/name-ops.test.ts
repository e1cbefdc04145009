import { expect, test } from "vitest";
import type {
  NameEnd,
  NameOperation,
  NamePut,
  SupersededHow,
} from "../../../../src/global/table/name-ops.ts";
import { makePid, type NodeId } from "../../../../src/kernel/ids.ts";
import type { Stamp } from "../../../../src/kernel/time/hybrid-logical-clock.ts";
import { Value } from "../../../../src/kernel/values/value.ts";
import { operation } from "../../../../src/machine/operations.ts";

// Nodes of earlier releases read and write these operations, so codes and the order of fields are fixed.

const owner = `n@${"1".repeat(17)}` as NodeId;
const pid = makePid(owner, 1);
const stamp = "0123456789abc" as Stamp;
const meta = Value.metaOf(Uint8Array.of(42));
const HOWS: readonly SupersededHow[] = [
  "takenOver",
  "clashExit",
  "clashNotify",
  "clashFreed",
  "clashDropped",
  "ended",
];
const supersedes = HOWS.map((how) => ({ owner, id: 9, how }));
const successor = { owner, id: 5, sequence: 6, serial: 7, meta, stamp, supersedes };
const ended = [{ owner, id: 8 }];
const WIRE_SUPERSEDES = HOWS.map((_how, code) => [owner, 9, code]);
const WIRE_SUCCESSOR = [owner, 5, 6, 7, meta.bytes, stamp, WIRE_SUPERSEDES];

function expectWire(held: NameOperation, wire: readonly unknown[]): void {
  expect(operation.write(held)).toEqual(wire);
  expect(operation.read(wire)).toEqual(held);
}

test.each([
  ["exit", 0],
  ["notify", 1],
  ["none", 2],
] as const)(
  "the wire format of a name clash's winning registration stays fixed (action on losers: %s)",
  (losers, code) => {
    const put: NamePut = {
      ...{ kind: "namePut", name: "x", id: 1, serial: 2, meta, stamp, claim: 3, supersedes },
      reason: { kind: "released", isEviction: false },
      settled: { contenders: [{ pid, meta, stamp, revision: 4 }], winner: pid, losers },
      ...{ successor, ended, was: 10, takeover: undefined },
    };
    const settled = [[[pid, meta.bytes, stamp, 4]], pid, code];
    expectWire(put, [
      ...[0, "x", 1, 2, meta.bytes, stamp, 3, WIRE_SUPERSEDES],
      ...[[0], settled, WIRE_SUCCESSOR, [[owner, 8]], 10],
    ]);
  },
);

test.each<[NameEnd, unknown[]]>([
  [{ kind: "released", isEviction: false }, [0]],
  [{ kind: "released", isEviction: true }, [0, true]],
  [{ kind: "takenOver", by: pid }, [1, pid]],
  [{ kind: "ended", reason: { kind: "nameClash", name: "x", winner: pid } }, [2, [4, "x", pid]]],
])("the wire format of a name's removal is unchanged (reason: $kind)", (reason, wire) => {
  expectWire({ kind: "nameDrop", name: "x", reason, successor, ended }, [
    1,
    "x",
    wire,
    WIRE_SUCCESSOR,
    [[owner, 8]],
  ]);
});

test.each([
  ["its owner", true, true],
  ["another node", { stamp, caller: owner }, [stamp, owner]],
] as const)("a registration and a successor carry the takeover that %s called", (_caller, takeover, wire) => {
  const put: NamePut = {
    ...{ kind: "namePut", name: "x", id: 1, serial: 2, meta, stamp, claim: 3, supersedes: [] },
    ...{ reason: undefined, settled: undefined, ended: undefined, was: 0 },
    successor: { ...successor, takeover },
    takeover,
  };
  expectWire(put, [
    ...[0, "x", 1, 2, meta.bytes, stamp, 3, []],
    ...[null, null, [...WIRE_SUCCESSOR, wire], null, 0, wire],
  ]);
});
