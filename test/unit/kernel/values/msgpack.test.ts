import { execFile } from "node:child_process";
import { promisify } from "node:util";
import fc from "fast-check";
import { expect, test } from "vitest";
import { pack, unpack } from "../../../../src/kernel/values/msgpack.ts";

const LONG = `\ufeff${"name;price\n".repeat(10)}`;

test("a string that starts with U+FEFF does not affect how other MessagePack values decode", () => {
  const leaf = fc.oneof(fc.bigInt(-(2n ** 63n), 2n ** 63n), fc.uint8Array(), fc.constant(undefined));
  const tree = fc.anything({
    maxKeys: 20,
    maxDepth: 2,
    stringUnit: "grapheme",
    key: fc.constantFrom("a", "é", "__proto__"),
  });
  const wide = [
    Array.from({ length: 70_000 }, () => 0),
    Object.fromEntries([..."abcdefghijklmnopq"].entries()),
  ];
  fc.assert(
    fc.property(tree, leaf, (...trees) => {
      expect(unpack(pack([LONG, trees]))).toStrictEqual([LONG, unpack(pack(trees))]);
    }),
    { examples: [[wide, 1n]] },
  );
});

// The library chooses its decoder when it is loaded, so each choice needs a process.
const PROGRAM = `
import assert from "node:assert";
import { Value } from "./src/kernel/values/value.ts";
import { pack } from "./src/kernel/values/msgpack.ts";
import { readTuples } from "./src/kernel/values/tuple-reader.ts";
for (const length of [0, 28, 29, 61, 62, 252, 253, 70000]) {
  for (const text of ["\\ufeff" + "x".repeat(length), "\\ufeff\\ufeff" + "é".repeat(length)]) {
    for (const value of [text, [1, text], { [text]: { text } }, new Map([[text, new Set([text])]])]) {
      const { bytes } = Value.encode(value, { name: "messageBytes", bytes: 1e6 }, "value");
      assert.deepStrictEqual(Value.fromBytes(bytes).get(), value);
    }
    assert.deepStrictEqual(readTuples(pack([text, { text }])), [[text, { text }]]);
  }
}`;

test.each(["true", "false"])(
  "MessagePack decoding keeps a string's leading U+FEFF (MSGPACKR_NATIVE_ACCELERATION_DISABLED=%s)",
  async (isDisabled) => {
    const env = { ...process.env, MSGPACKR_NATIVE_ACCELERATION_DISABLED: isDisabled };
    const words = ["--import", "tsx", "--input-type=module", "--eval", PROGRAM];
    await expect(promisify(execFile)(process.execPath, words, { env })).resolves.toBeDefined();
  },
);

// Extensions cannot be removed, so this needs a process too.
const OWN_USE = `
import assert from "node:assert";
import { addExtension, Packr } from "msgpackr";
import { Value } from "./src/kernel/values/value.ts";
const rows = Array.from({ length: 200 }, (_, id) => ({ id, bytes: Uint8Array.of(id) }));
const values = [rows, [rows, undefined], [new Date(1), rows], new Set([undefined, 2n ** 63n])];
const encode = (value) => Value.encode(value, { name: "messageBytes", bytes: 1e6 }, "value");
const expected = values.map((value) => new Uint8Array(encode(value).bytes));
for (const [type, Class] of [Date, Uint8Array, Array, Object].entries())
  addExtension({ type, Class, write: () => "theirs", read: () => "theirs" });
const packr = new Packr({ structures: [] });
const arena = Buffer.alloc(65536);
const encoded = values.map((value) => {
  packr.useBuffer(arena);
  packr.unpack(packr.pack({ audit: 1 }));
  return encode(value);
});
arena.fill(0);
assert.deepStrictEqual(encoded.map(({ bytes }) => new Uint8Array(bytes)), expected);
assert.deepStrictEqual(encoded.map((value) => value.get()), values);
packr.unpackMultiple(Buffer.concat([packr.pack({ audit: 1 }), packr.pack({ audit: 2 })]), () =>
  assert.deepStrictEqual(encoded.map((value) => value.mutableCopy()), values),
);`;

test("a program's own buffer, extensions and structures in msgpackr do not change values", async () => {
  const words = ["--import", "tsx", "--input-type=module", "--eval", OWN_USE];
  await expect(promisify(execFile)(process.execPath, words)).resolves.toBeDefined();
});
