import { expect, test } from "vitest";
import type { NodeId, Pid } from "../../../../src/kernel/ids.ts";
import { keyOf } from "../../../../src/node/strict/key.ts";
import { type HolderChange, KnownHolders } from "../../../../src/node/strict/known-holders.ts";
import { MAX_CACHED_HOLDERS } from "../../../../src/node/strict/limits.ts";
import type { StrictHolder } from "../../../../src/node/strict/types.ts";

const X = keyOf("default", "x");

function holder(token: number): StrictHolder {
  return { pid: `p${token}` as Pid, node: "n" as NodeId, token: BigInt(token), meta: undefined };
}

function setUp() {
  const events: string[] = [];
  const known = new KnownHolders((scope: string, change: HolderChange) =>
    events.push(`${change.kind} ${scope} ${change.name} ${change.holder.token}`),
  );
  return { known, events };
}

test("the lease holder cache emits 'unregistered' and then 'registered' when a name changes holder", () => {
  const { known, events } = setUp();
  known.record(X, holder(1), 10);
  known.record(X, holder(1), 20);
  expect(known.get(X)).toEqual({ holder: holder(1), atMs: 20 });
  known.record(X, holder(2), 30);
  expect(events).toEqual(["registered default x 1", "unregistered default x 1", "registered default x 2"]);
});

test("the lease holder cache ignores late reports about an earlier holder", () => {
  const { known, events } = setUp();
  known.record(X, holder(2), 10);
  known.record(X, holder(1), 20);
  known.free(X, 1n);
  expect(known.get(X)).toEqual({ holder: holder(2), atMs: 10 });
  expect(events).toEqual(["registered default x 2"]);
  known.free(X, 2n);
  known.free(X);
  expect(events).toEqual(["registered default x 2", "unregistered default x 2"]);
});

test("the cache of lease holders can be queried by namespace, or by namespace and name", () => {
  const { known } = setUp();
  known.record(X, holder(1), 0);
  known.record(keyOf("default", "y"), holder(2), 0);
  known.record(keyOf("other", "x"), holder(3), 0);
  expect([...known.of("default", undefined)]).toEqual([
    ["x", holder(1)],
    ["y", holder(2)],
  ]);
  expect([...known.of("default", "x")]).toEqual([["x", holder(1)]]);
  expect([...known.of("other", undefined)]).toEqual([["x", holder(3)]]);
  expect([...known.of("other", "y")]).toEqual([]);
});

test("a full lease holder cache evicts its stalest entry without reporting the name as unregistered", () => {
  const { known, events } = setUp();
  const key = (index: number): string => keyOf("default", `n${index}`);
  for (let index = 0; index < MAX_CACHED_HOLDERS; index += 1) known.record(key(index), holder(1), index);
  known.record(key(0), holder(1), MAX_CACHED_HOLDERS);
  expect(known.of("default", undefined).size).toBe(MAX_CACHED_HOLDERS);
  events.length = 0;
  known.record(key(MAX_CACHED_HOLDERS), holder(1), MAX_CACHED_HOLDERS + 1);
  expect(known.of("default", undefined).size).toBe(MAX_CACHED_HOLDERS);
  expect(known.get(key(1))).toBeUndefined();
  for (const kept of [0, 2, MAX_CACHED_HOLDERS]) expect(known.get(key(kept))).toBeDefined();
  expect(events).toEqual([`registered default n${MAX_CACHED_HOLDERS} 1`]);
});

test("the lease holder cache never evicts names that this node holds", () => {
  const { known, events } = setUp();
  const key = (index: number): string => keyOf("default", `n${index}`);
  known.record(X, holder(1), 0, true);
  for (let index = 0; index <= 2 * MAX_CACHED_HOLDERS; index += 1)
    known.record(key(index), holder(1), index, true);
  for (let index = 0; index <= MAX_CACHED_HOLDERS; index += 1)
    known.record(keyOf("other", `${index}`), holder(1), 0);
  expect(known.get(X)).toEqual({ holder: holder(1), atMs: 0 });
  expect(known.of("default", undefined).size).toBe(2 * MAX_CACHED_HOLDERS + 2);
  expect(known.of("other", undefined).size).toBe(MAX_CACHED_HOLDERS);
  events.length = 0;
  known.free(X, 1n);
  expect(events).toEqual(["unregistered default x 1"]);
  // This node lost the name to another node, so it is now an ordinary, evictable cache entry.
  known.record(key(0), holder(2), 1);
  known.free(key(0), 1n);
  expect(known.get(key(0))).toEqual({ holder: holder(2), atMs: 1 });
  expect(known.of("other", undefined).size).toBe(MAX_CACHED_HOLDERS - 1);
});
