import { expect } from "vitest";
import type { Key } from "../../../src/features/objects/store.ts";
import { InvalidArgumentError } from "../../../src/index.ts";
import { idOf, read, recordOf, type StoreTest, take } from "./fixture.ts";

const LONG = "x".repeat(1_000);
/** Keys that could be confused with each other by a separator, an escape, a file system or a string comparison. */
const KEYS: readonly Key[] = [
  ...["a", "A", "a ", " a", "a\n", "a\0", "a\0b", "a.", ".", "..", "../a", "a/", "a//b", "%61", "\\u0061"],
  ...["", "null", "undefined", "0", "__proto__", "constructor", "CON", "*", "?", "{a}", "a:b", "a,b", "a/b"],
  ...[
    "ü",
    "u\u0308",
    "😀",
    "\ud83d",
    "\ude00",
    "\ufffd",
    "\u202e",
    '"a"',
    '["a"]',
    "$1",
    "';--",
    "é".repeat(400),
  ],
  ...[`${LONG}1`, `${LONG}2`],
  ...[
    [],
    [""],
    ["", ""],
    ["a"],
    ["a", ""],
    ["", "a"],
    ["a", "b"],
    ["a,b"],
    ["a:b"],
    ["a/b"],
    ["a", "b", "c"],
  ],
  ...[["a,b", "c"], ["a", "b,c"], ['a","b'], [LONG]],
];

export function describeKeys(test: StoreTest): void {
  test("object store keeps objects with unusual string and array keys distinct", async ({ store }) => {
    await Promise.all(
      KEYS.map(async (key, index) => {
        const { turn } = await take(store, idOf(key));
        expect(await store.save(idOf(key), turn, 1, recordOf(`state ${index}`, index + 1))).toBe("saved");
      }),
    );
    const due = await store.due("list", 7, KEYS.length + 1, 1_000);
    expect(due.map(({ key }) => key)).toEqual(KEYS);
    expect(await Promise.all(KEYS.map((key) => read(store, idOf(key))))).toEqual(
      KEYS.map((_, index) => `state ${index}`),
    );
  });

  test("object store keeps types separate even if type and key concatenate to the same string", async ({
    store,
  }) => {
    const ids = [
      ...[idOf("b:c", { type: "a" }), idOf("c", { type: "a:b" }), idOf("b/c", { type: "a" })],
      ...[idOf("c", { type: "a/b" }), idOf("c", { type: "A/b" }), idOf("c", { type: "../a/b" })],
      ...[idOf("c", { type: "ü 😀" }), idOf("c", { type: "x".repeat(512) })],
    ];
    for (const [index, id] of ids.entries()) {
      const { turn } = await take(store, id);
      await store.save(id, turn, 1, recordOf(`${index}`));
    }
    const states: unknown[] = [];
    for (const id of ids) states.push(await read(store, id));
    expect(states).toEqual(ids.map((_, index) => `${index}`));
  });

  test("object store rejects an overlong key or an invalid type name with InvalidArgumentError", async ({
    store,
  }) => {
    for (const id of [idOf("x".repeat(1_100)), idOf(["é".repeat(600)]), idOf("a", { type: "a\0b" })]) {
      await expect(store.claim(id, undefined)).rejects.toThrow(InvalidArgumentError);
      await expect(store.save(id, 1n, 1, recordOf("x"))).rejects.toThrow(InvalidArgumentError);
    }
    await expect(store.due("a\0b", 7, 1, 1)).rejects.toThrow(InvalidArgumentError);
  });
}
