import { execFile } from "node:child_process";
import { promisify } from "node:util";
import fc from "fast-check";
import { expect, test } from "vitest";
import { pack, unpack } from "../../../../src/kernel/values/msgpack.ts";
import { readTuples } from "../../../../src/kernel/values/tuple-reader.ts";
import { Value } from "../../../../src/kernel/values/value.ts";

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

test.each([0, 28, 29, 61, 62, 252, 253, 70_000])(
  "MessagePack decoding keeps a U+FEFF before %i characters",
  (length) => {
    for (const text of [`\ufeff${"x".repeat(length)}`, `\ufeff\ufeff${"é".repeat(length)}`]) {
      for (const value of [text, [1, text], { [text]: { text } }, new Map([[text, new Set([text])]])]) {
        const { bytes } = Value.encode(value, { name: "messageBytes", bytes: 1e6 }, "value");
        expect(Value.fromBytes(bytes).get()).toStrictEqual(value);
      }
      expect(readTuples(pack([text, { text }]))).toStrictEqual([[text, { text }]]);
    }
  },
);

// In a process of its own, where nothing else changes the heap.
const KEEP_IDS = `
import { pack, unpack } from "./src/kernel/values/msgpack.ts";
const heap = () => (gc(), gc(), process.memoryUsage().heapUsed);
const order = pack({ id: "i".repeat(36), lines: Array(60).fill("x".repeat(50)) });
const ids = Array.from({ length: 3000 }, () => unpack(order).id);
const before = heap();
ids.fill("");
process.stdout.write(String((before - heap()) / ids.length));`;

test("a decoded string does not keep the other strings of its value in memory", async () => {
  const words = ["--expose-gc", "--import", "tsx", "--input-type=module", "--eval", KEEP_IDS];
  const { stdout } = await promisify(execFile)(process.execPath, words);
  expect(JSON.parse(stdout)).toBeLessThan(400);
});
