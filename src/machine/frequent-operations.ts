import { type NamePut, nameOperations } from "../global/name-ops.ts";
import { groupOperations, type MemberPut } from "../groups/group-ops.ts";

// The two operations that large tables are made of, spelled out: a loop over the keys of a shape takes several times as long.
// A test compares them with their shapes.

const [NAME_PUT, name] = nameOperations.namePut;
const [MEMBER_PUT, member] = groupOperations.memberPut;

/** Undefined: it is another operation. @throws MalformedError */
export function readFrequent(wire: readonly unknown[]): NamePut | MemberPut | undefined {
  if (wire[0] === MEMBER_PUT) {
    return {
      kind: "memberPut",
      group: member.group.read(wire[1]),
      serial: member.serial.read(wire[2]),
      meta: member.meta.read(wire[3]),
      joins: member.joins.read(wire[4]),
    };
  }
  if (wire[0] !== NAME_PUT) return undefined;
  return {
    kind: "namePut",
    name: name.name.read(wire[1]),
    id: name.id.read(wire[2]),
    serial: name.serial.read(wire[3]),
    meta: name.meta.read(wire[4]),
    stamp: name.stamp.read(wire[5]),
    claim: name.claim.read(wire[6]),
    supersedes: name.supersedes.read(wire[7]),
    reason: name.reason.read(wire[8]),
    settled: name.settled.read(wire[9]),
    successor: name.successor.read(wire[10]),
    ended: name.ended.read(wire[11]),
    was: name.was.read(wire[12]),
  };
}

export function writeFrequent(put: NamePut | MemberPut): unknown {
  if (put.kind === "memberPut") return [MEMBER_PUT, put.group, put.serial, put.meta.bytes, put.joins];
  return [
    NAME_PUT,
    put.name,
    put.id,
    put.serial,
    put.meta.bytes,
    put.stamp,
    put.claim,
    name.supersedes.write(put.supersedes),
    name.reason.write(put.reason),
    name.settled.write(put.settled),
    name.successor.write(put.successor),
    name.ended.write(put.ended),
    put.was,
  ];
}
