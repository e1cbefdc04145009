import { expect, test } from "vitest";
import type { ObjectHostView, ObjectTypeView } from "../../../src/api/overview.ts";
import { checkObjects } from "../../../src/cli/doctor/objects.ts";
import type { NodeId } from "../../../src/kernel/ids.ts";

const WEB = "web-1@0mwqi6o6xhqrpxhn5" as NodeId;
const HOST: ObjectHostView = {
  ...{ node: WEB, deployment: 0, ready: true, shards: 3, active: 5 },
  awaited: { shards: 0, forMs: 0 },
  failing: [],
};
const TYPE: ObjectTypeView = {
  ...{ type: "list", strict: false, stored: true, free: 1_021 },
  hosts: [HOST],
  missedBy: [],
};

const judged = (type: Partial<ObjectTypeView>, host: Partial<ObjectHostView> = {}) =>
  checkObjects([{ ...TYPE, hosts: [{ ...HOST, ...host }], ...type }], 10_000).map(
    ({ level, what }) => `${level}: ${what}`,
  );

test("the doctor command reports no problem for objects that are running or moving", () => {
  expect(judged({})).toEqual([]);
  expect(judged({}, { awaited: { shards: 2, forMs: 4_000 } })).toEqual([]);
  expect(judged({ strict: true }, { awaited: { shards: 2, forMs: 12_000 } })).toEqual([]);
  expect(judged({}, { failing: [{ key: "home", times: 2, reason: "busy" }] })).toEqual([]);
});

test("the doctor command reports object types that no node runs, shards without an owner, and failing objects", () => {
  expect(judged({ hosts: [], missedBy: [WEB] })).toEqual([
    'warn: No node hosts objects of type "list". They were called by web-1.',
  ]);
  expect(judged({}, { ready: false })).toEqual(['fail: No node accepts objects of type "list".']);
  const awaited = { shards: 2, forMs: 12_000 };
  expect(judged({}, { awaited })).toEqual([
    'fail: Calls to type "list" have waited 12 s for web-1 to own their objects (2 shards).',
  ]);
  expect(judged({}, { failing: [{ key: ["a", "b"], times: 3, reason: "no such list" }] })).toEqual([
    'fail: The object ["a","b"] of type "list" could not start 3 times in a row: no such list',
  ]);
});
