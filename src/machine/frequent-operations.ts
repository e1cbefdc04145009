import { type ClaimMessage, claimMessages } from "../global/messages.ts";
import { type NamePut, nameOperations } from "../global/table/name-ops.ts";
import { groupOperations, type MemberPut } from "../groups/group-ops.ts";

// Unrolled codecs for the two most frequent log operations and the two messages of each registration. The generic codec loops
// over a shape's keys and takes several times as long. A test checks that both agree.

const [NAME_PUT, name] = nameOperations.namePut;
const [MEMBER_PUT, member] = groupOperations.memberPut;
const [CLAIM, claim] = claimMessages.claim;
const [GRANTED, granted] = claimMessages.granted;

/** Decodes a `namePut` or `memberPut`. Returns undefined for other operations. @throws MalformedError */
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
    takeover: name.takeover.read(wire[13]),
  };
}

export function writeFrequent(put: NamePut | MemberPut): unknown {
  if (put.kind === "memberPut") return [MEMBER_PUT, put.group, put.serial, put.meta.bytes, put.joins];
  const wire = [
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
    name.takeover.write(put.takeover),
  ];
  // A `push` would copy the array.
  if (put.takeover === undefined) wire.pop();
  return wire;
}

/** Decodes a `claim` or `granted` message. Returns undefined for other messages. @throws MalformedError */
export function readClaimMessage(wire: readonly unknown[]): ClaimMessage | undefined {
  if (wire[0] === GRANTED) {
    return {
      kind: "granted",
      scope: granted.scope.read(wire[1]),
      claim: granted.claim.read(wire[2]),
      name: granted.name.read(wire[3]),
      current: granted.current.read(wire[4]),
      taker: granted.taker.read(wire[5]),
    };
  }
  if (wire[0] !== CLAIM) return undefined;
  return {
    kind: "claim",
    scope: claim.scope.read(wire[1]),
    claim: claim.claim.read(wire[2]),
    name: claim.name.read(wire[3]),
    takeover: claim.takeover.read(wire[4]),
    expect: claim.expect.read(wire[5]),
    seen: claim.seen.read(wire[6]),
  };
}

export function writeClaimMessage(tagged: { readonly kind: string }): readonly unknown[] | undefined {
  const message = tagged as ClaimMessage;
  if (message.kind === "granted" && message.taker === undefined)
    return [GRANTED, message.scope, message.claim, message.name, granted.current.write(message.current)];
  if (message.kind !== "claim") return undefined;
  const { scope, takeover, expect, seen } = message;
  return [
    CLAIM,
    scope,
    message.claim,
    message.name,
    takeover,
    claim.expect.write(expect),
    claim.seen.write(seen),
  ];
}
