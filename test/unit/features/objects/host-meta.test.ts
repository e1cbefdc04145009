import { expect, test } from "vitest";
import { displayHostMeta, hostMetaOf } from "../../../../src/features/objects/host-meta.ts";
import { readReport, reasonOf } from "../../../../src/features/objects/host-report.ts";
import { bitsOf } from "../../../../src/features/objects/shards.ts";

const base = { shards: bitsOf([0, 1_023]), deployment: 0 };

test("missing or unknown fields in a hosting node's metadata are treated as unset", () => {
  const meta = { ...base, leaving: "later", onStop: "later", awaitsStore: false };
  const unset = { strict: false, isStored: false, isAble: false, hasServed: false, hasTogether: false };
  expect(hostMetaOf({ meta })).toStrictEqual({ ...base, ...unset });
  const full = { ...base, strict: true, isStored: true, isAble: true, hasServed: true, hasTogether: true };
  expect(hostMetaOf({ meta: full })).toStrictEqual(full);
  for (const other of [null, { ...base, deployment: "1" }, { ...base, shards: [...base.shards] }])
    expect(hostMetaOf({ meta: other })).toBeUndefined();
});

test("a node's object-hosting metadata is displayed with its shard count, and other metadata unchanged", () => {
  expect(displayHostMeta("objects:t", base)).toMatchObject({ shards: 2 });
  expect(displayHostMeta("objects-missed", base)).toBeUndefined();
});

test("an incomplete status report from a node that runs objects is ignored", () => {
  const report = { active: 0, awaited: { shards: 0, forMs: 0 }, failing: [] };
  expect(readReport([0, report])).toEqual(report);
  for (const other of [null, ...Object.keys(report).map((field) => ({ ...report, [field]: undefined }))])
    expect(readReport([0, other])).toBeUndefined();
});

test("a failure reason that is truncated in the middle of a character can still be sent", () => {
  expect(reasonOf(new Error(`${"x".repeat(499)}😀`))).toBe(`${"x".repeat(499)}\ufffd`);
});
