import { expect, test } from "vitest";
import { z } from "zod";
import { checked, defineObject } from "../../../../src/features/objects/define.ts";
import { checkKey, keyOfInput, keyOfText, textOfKey } from "../../../../src/features/objects/shards.ts";
import { CHECKED } from "../../../../src/kernel/validation/checked.ts";
import { failureOf, startCluster } from "./cluster.ts";

const run = () => undefined;
const valid = { state: () => 0, calls: { run }, reads: { look: run } };
const Box = defineObject("box", valid);
const refusing = (path: string) => expect.objectContaining({ code: "INVALID_ARGUMENT", path });

test.each<[string, string, object]>([
  ["no initial state", "state", { state: undefined }],
  ["null as its methods", "calls", { calls: null }],
  ["a number for a boolean option", "strict", { strict: 1 }],
  ["a misspelled hook name", "onstart", { onstart: run }],
  ["version 0", "version", { version: 0 }],
  ["a fractional version", "version", { version: 1.5 }],
  ["an idle timeout of 0", "idleMs", { idleMs: 0 }],
  ["an idle timeout of NaN", "idleMs", { idleMs: Number.NaN }],
  ["a method that is not a function", "calls.run", { calls: { run: 1 } }],
  ["a read-only method that is not a function", "reads.look", { reads: { look: 1 } }],
  ["a read-only and a mutating method of the same name", "reads.run", { reads: { run } }],
  // biome-ignore lint/suspicious/noThenProperty: this is the mistake under test
  ['a method named "then"', "calls.then", { calls: { then: run } }],
])("defineObject() rejects an invalid definition and names the faulty field: %s", (_label, path, parts) => {
  expect(() => defineObject("box", { ...valid, ...parts })).toThrow(refusing(`definition.${path}`));
});

test("an object definition must be an object, and its optional fields may be undefined", () => {
  expect(() => defineObject("box", null as never)).toThrow(refusing("definition"));
  expect(defineObject("box", { ...valid, version: 1, onStart: undefined }).name).toBe("box");
});

test("an object key is limited to 512 bytes and 512 parts", () => {
  for (const key of ["é".repeat(256), ["x".repeat(511), "x"], Array(512).fill("")])
    expect(checkKey(key)).toBe(key);
  for (const key of [
    `${"é".repeat(256)}x`,
    ["x".repeat(512), "x"],
    Array(513).fill(""),
    "",
    [],
    [1],
    "\ud800",
  ])
    expect(() => checkKey(key)).toThrow(refusing("key"));
});

test("a string key that looks like JSON does not collide with the matching array key", () => {
  const keys = ["a", '"a"', ["a"], '["a"]', "[", '"'];
  expect(keys.map((key) => keyOfText(textOfKey(key)))).toEqual(keys);
  expect(["a", '"a"', '["a"]', "[1]", "["].map(keyOfInput)).toEqual(["a", "a", ["a"], "[1]", "["]);
});

test("host(), object() and watch() name the invalid argument in their errors", async () => {
  const { nodes, shells, store } = await startCluster("arguments", "a");
  const [a] = nodes;
  const cases: [string, () => unknown][] = [
    ["type", () => a.host({ name: "box", definition: { calls: {} } })],
    ["type", () => a.object("box" as never, "x")],
    ["type", () => a.object({ name: "box", definition: null } as never, "x")],
    ["maxObjects", () => a.host(Box, { maxObjects: 0 })],
    ["maxObjects", () => a.host(Box, { maxObjects: 1.5 })],
    ["maxObjects", () => a.host(Box, { maxObjects: 10_000_001 })],
    ["deployment", () => a.host(Box, { deployment: Number.NaN })],
    ["store", () => a.host(Box, { store: null as never })],
    ["store", () => a.host(Box, { store: { claim: run, save: run } as never })],
    ["ageMs", () => a.object(Box, "x", { ageMs: 1 })],
    ["ageMs", () => a.object(Box, "x", { id: "1", ageMs: -1 })],
    ["read", () => a.watch(Box, "x", "run" as never)],
    ["args", () => a.watch(Box, "x", "look", { args: 1 as never })],
  ];
  for (const [path, use] of cases) expect(use).toThrow(refusing(path));
  const host = a.host(Box, { maxObjects: 10_000_000 });
  expect(() => a.host(Box)).toThrow(refusing("type"));
  await shells.until(host.close());
  a.host(Box, { maxObjects: 1, store });
  await shells.until(a.object(Box, "x", { id: "1", ageMs: 0 }).run());
});

test("an object handle keeps its key when the caller mutates the key array", async () => {
  const { nodes, shells } = await startCluster("key", "a");
  const Named = defineObject("named", { state: () => 0, calls: { key: (self) => self.key } });
  nodes[0].host(Named);
  const key = ["a"];
  const handle = nodes[0].object(Named, key);
  key.push("b");
  expect(await shells.until(handle.key())).toEqual(["a"]);
});

test("a validation error names the invalid part of a call argument", async () => {
  const { nodes, shells } = await startCluster("parts", "a");
  const Form = defineObject("form", {
    state: () => 0,
    calls: { send: checked(z.object({ age: z.number() }), (_self, _input, _more?: unknown) => undefined) },
  });
  nodes[0].host(Form);
  const form = nodes[0].object(Form, "x");
  expect(await failureOf(form.send({ age: 1 }, { run }))).toMatchObject({
    path: 'argument 2 of form("x").send(): .run',
    outcome: "none",
  });
  expect(await shells.until(failureOf(form.send({ age: "old" as never })))).toMatchObject({
    cause: { path: "input.age" },
    outcome: "unsaved",
  });
});

test("only an object method with an argument schema is marked as callable from browsers", () => {
  const calls = [checked(z.string(), run), checked(undefined as never, run)];
  expect(calls.map((call) => Reflect.get(call, CHECKED))).toEqual([true, undefined]);
});
