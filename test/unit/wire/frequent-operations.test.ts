import { describe, expect, test } from "vitest";
import { claimMessages } from "../../../src/global/messages.ts";
import { nameOperations } from "../../../src/global/table/name-ops.ts";
import { groupOperations } from "../../../src/groups/group-ops.ts";
import { MalformedError } from "../../../src/kernel/errors/malformed.ts";
import { pack } from "../../../src/kernel/values/msgpack.ts";
import { operation } from "../../../src/machine/operations.ts";
import { clusterMessages } from "../../../src/machine/protocol.ts";
import { oneOf } from "../../../src/wire/schema.ts";

const byShape = oneOf({ ...nameOperations, ...groupOperations });
const NODE = `n@${"1".repeat(17)}`;
const STAMP = "0123456789abc";
const META = Uint8Array.of(42);
const SETTLED = [[[`${NODE}/1`, META, STAMP, 5]], `${NODE}/1`, 1];
const SUCCESSOR = [NODE, 6, 7, 8, META, STAMP, []];

describe.each([
  [
    "registers a name",
    [0, "name", 1, 2, META, STAMP, 3, [[NODE, 4, 1]], [0], SETTLED, SUCCESSOR, [[NODE, 9]], 10],
  ],
  ["takes a name over", [0, "name", 1, 2, META, STAMP, 3, [], null, null, null, null, 0, true]],
  ["adds a group member", [3, "group", 1, META, 2]],
])("the replicated operation that %s", (_, wire) => {
  test("the optimised and generic codecs give the same result", () => {
    const held = byShape.read(wire);
    expect(Object.entries(operation.read(wire))).toEqual(Object.entries(held));
    expect(operation.write(held)).toEqual(byShape.write(held));
  });

  test("decoding a replicated operation fails if any field has the wrong type", () => {
    for (let part = 1; part < wire.length; part += 1)
      expect(() => operation.read(wire.with(part, -1)), `part ${part}`).toThrow(MalformedError);
  });
});

describe.each([
  ["requests a name", [40, "scope", 1, "name", true, [NODE, 2], [[NODE, 3]]]],
  ["grants a name", [41, "scope", 1, "name", [[NODE, 4, 1]]]],
])("the message that %s", (_, wire) => {
  test("the optimised and generic codecs give the same result", () => {
    const shape = oneOf(claimMessages);
    const message = shape.read(wire);
    expect(clusterMessages.decodeAll(pack(wire)).map(Object.entries)).toEqual([Object.entries(message)]);
    expect([...clusterMessages.encode(message)]).toEqual([...pack(shape.write(message))]);
  });

  test("decoding a message fails if any field has the wrong type", () => {
    for (let part = 1; part < wire.length; part += 1)
      expect(() => clusterMessages.decodeAll(pack(wire.with(part, -1))), `part ${part}`).toThrow(
        MalformedError,
      );
  });
});
