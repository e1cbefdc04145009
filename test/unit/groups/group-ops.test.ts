import { expect, test } from "vitest";
import { type GroupOperation, memberDrop, memberPut } from "../../../src/groups/group-ops.ts";
import { MalformedError } from "../../../src/kernel/errors/malformed.ts";
import { pack } from "../../../src/kernel/values/msgpack.ts";
import { Value } from "../../../src/kernel/values/value.ts";
import { operation as logOperation } from "../../../src/machine/operations.ts";
import { defineMessages, type MessageOf } from "../../../src/wire/schema.ts";
import { metaOf } from "./meta.ts";

const operations = defineMessages({ memberPut: [1, memberPut], memberDrop: [2, memberDrop] });

test.each<[string, MessageOf<typeof operations>]>([
  ["join", { kind: "memberPut", group: "g", serial: 1, meta: Value.undefined, joins: 1 }],
  [
    "join with extreme values",
    {
      kind: "memberPut",
      group: "__proto__",
      serial: Number.MAX_SAFE_INTEGER,
      meta: metaOf({ a: [1] }),
      joins: 70_000,
    },
  ],
  ["leave", { kind: "memberDrop", isShutdown: undefined, group: "💥", serial: 36 }],
])("a process group operation survives encoding and decoding: %s", (_label, operation) => {
  const [read] = operations.decodeAll(operations.encode(operation));
  expect({ ...read, meta: undefined }).toStrictEqual({ ...operation, meta: undefined });
  if (operation.kind === "memberPut" && read?.kind === "memberPut")
    expect(read.meta.equals(operation.meta)).toBe(true);
});

const meta = metaOf("m").bytes;

// Nodes of earlier releases read and write these, so codes and the order of fields are fixed.
test.each<[string, GroupOperation, unknown[]]>([
  [
    "join",
    { kind: "memberPut", group: "g", serial: 7, meta: Value.metaOf(meta), joins: 2 },
    [3, "g", 7, Uint8Array.from(meta), 2],
  ],
  ["leave", { kind: "memberDrop", isShutdown: undefined, group: "g", serial: 7 }, [4, "g", 7]],
  ["exit", { kind: "exit", serial: 7, reason: { kind: "killed" } }, [2, 7, [1]]],
])("the wire format of a group member's %s is unchanged", (_label, operation, wire) => {
  expect(logOperation.write(operation)).toEqual(wire);
  expect(logOperation.read(wire)).toEqual(operation);
});

test.each([
  ["a join count of 0", [1, "g", 1, meta, 0]],
  ["a process serial number of 0", [1, "g", 0, meta, 1]],
  ["a negative process serial number", [2, "g", -1]],
  ["a fractional process serial number", [2, "g", 1.5]],
  ["an empty group name", [2, "", 1]],
  ["metadata that is not bytes", [1, "g", 1, "m", 1]],
  ["missing fields", [1, "g", 1]],
])("decoding rejects a malformed process group operation: %s", (_title, wire) => {
  expect(() => operations.decodeAll(pack(wire))).toThrow(MalformedError);
});
