import { expect, test } from "vitest";
import { z } from "zod";
import {
  checkReturned,
  loadState,
} from "../../../../../../src/features/objects/host/activation/load-state.ts";
import {
  encodeState,
  packState,
  unpackState,
} from "../../../../../../src/features/objects/host/activation/record.ts";
import type { AnyDefinition } from "../../../../../../src/features/objects/types.ts";
import { Value } from "../../../../../../src/kernel/values/value.ts";

async function load(definition: object, stored: unknown, version = 1) {
  const record = { version, state: packState(encodeState(stored).bytes, undefined).bytes };
  const loaded = await loadState(definition as AnyDefinition, "k", record, (_, hook) => hook());
  return [Value.fromBytes(loaded.state).get(), loaded.isUnsaved, loaded.schemaError?.message];
}

const counter = z.object({ n: z.number().default(0) });
const inMap = (value: object) => new Map([["a", value]]);

test.each<[string, unknown, unknown, unknown, boolean]>([
  ["saved again if its schema fills in a default", counter, {}, { n: 0 }, true],
  [
    "saved again if its schema fills in a default inside a Map",
    z.map(z.string(), counter),
    inMap({}),
    inMap({ n: 0 }),
    true,
  ],
  [
    "saved again if its schema fills in a default in a later array element",
    z.array(counter),
    [{ n: 1 }, {}],
    [{ n: 1 }, { n: 0 }],
    true,
  ],
  ["left alone if its schema does not know a field", counter, { n: 1, newer: 2 }, { n: 1, newer: 2 }, false],
  [
    "given defaults, and keeps unknown fields at any depth",
    z.object({
      list: z.array(counter),
      map: z.map(z.string(), counter),
      set: z.set(counter),
      by: z.record(z.string(), counter),
    }),
    { list: [{ a: 1 }], map: inMap({ b: 2 }), set: new Set([{ c: 3 }]), by: { k: { d: 4 } }, e: 5 },
    {
      list: [{ n: 0, a: 1 }],
      map: inMap({ n: 0, b: 2 }),
      set: new Set([{ n: 0, c: 3 }]),
      by: { k: { n: 0, d: 4 } },
      e: 5,
    },
    true,
  ],
  [
    "migrated by a transform that renames a field",
    z
      .object({ old: z.number().optional(), n: z.number().optional() })
      .transform(({ n, old }) => ({ n: old ?? n })),
    { old: 1, newer: 2 },
    { n: 1, newer: 2 },
    true,
  ],
  [
    "sorted and filtered by a transform, and each item keeps its own fields",
    z.array(counter).transform((all) => all.filter(({ n }) => n > 0).sort((a, b) => a.n - b.n)),
    [
      { n: 2, tag: "two" },
      { n: 0, tag: "none" },
      { n: 1, tag: "one" },
    ],
    [
      { n: 1, tag: "one" },
      { n: 2, tag: "two" },
    ],
    true,
  ],
  [
    "capped by a transform, and no item gets the fields of another",
    z.array(z.object({ title: z.string().trim() })).transform((all) => all.slice(-2)),
    [{ title: "a", paid: true }, { title: "b", paid: false }, { title: "c " }],
    [{ title: "b", paid: false }, { title: "c" }],
    true,
  ],
  [
    "changed by a transform that makes two items equal",
    z.array(z.object({ mail: z.string().toLowerCase() })),
    [
      { mail: "Ann", id: 1 },
      { mail: "ann", id: 2 },
    ],
    [
      { mail: "ann", id: 1 },
      { mail: "ann", id: 2 },
    ],
    true,
  ],
  [
    "stripped of the record entries that a transform removes",
    z
      .record(z.string(), counter)
      .transform((all) => Object.fromEntries(Object.entries(all).filter(([, { n }]) => n > 0))),
    { a: { n: 0 }, b: { n: 1, newer: 2 } },
    { b: { n: 1, newer: 2 } },
    true,
  ],
  [
    "not changed or saved by a non-idempotent schema transform",
    z.string().transform((text) => `${text}!`),
    "a",
    "a",
    false,
  ],
  [
    "not changed or saved by a schema transform to another type",
    z.string().transform(Number),
    "1",
    "1",
    false,
  ],
])("a loaded state is %s", async (_, schema, stored, state, isUnsaved) => {
  expect(await load({ schema }, stored)).toEqual([state, isUnsaved, undefined]);
});

test("an object state migrated to a new version is saved again, unless it fails the schema", async () => {
  const definition = { version: 3, upgrade: (n: unknown, from: number) => ({ n, from }) };
  expect(await load(definition, 5, 2)).toEqual([{ n: 5, from: 2 }, true, undefined]);
  expect(await load({ ...definition, schema: counter }, "x", 2)).toEqual([
    { n: "x", from: 2 },
    false,
    expect.stringContaining("state.n"),
  ]);
  await expect(load(definition, 5, 4)).rejects.toThrow("only knows version 3");
  await expect(load({ version: 2 }, 5)).rejects.toThrow("no `upgrade`");
});

test("a hook such as merge() may not replace an existing state with undefined", () => {
  expect([checkReturned("merge", undefined, undefined), checkReturned("merge", null, 1)]).toEqual([
    undefined,
    null,
  ]);
  expect(() => checkReturned("merge", undefined, null)).toThrow("merge() returned undefined");
});

test.each([
  ["is a bare number", "01"],
  ["is a list of one number", "9101"],
  ["has a number in place of its cached results", "92c40001"],
  ["has a cached result with a numeric id", "92c400919201c400"],
  ["has a cached result that is not bytes", "92c4009192a16101"],
])("a stored object record is rejected as damaged if it %s", (_label, hex) => {
  expect(() => unpackState(Buffer.from(hex, "hex"))).toThrow("is damaged");
});
