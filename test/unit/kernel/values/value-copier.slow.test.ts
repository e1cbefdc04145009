import { inspect, types } from "node:util";
import fc from "fast-check";
import { expect, test } from "vitest";
import { Snapshot } from "../../../../src/features/objects/host/activation/snapshot.ts";
import { Value } from "../../../../src/kernel/values/value.ts";
import { Delivery } from "../../../../src/runtime/processes/delivery.ts";
import { ownMessage, readPayload } from "../../../../src/wire/payload.ts";
import { Shells } from "../../../support/clusters/shells.ts";
import { heapUsed } from "../../../support/memory/heap.ts";
import { anyValue, encode } from "../../any-value.ts";

const MEMORY = Uint8Array.from({ length: 16 }, (_, index) => index).buffer;

const anyPart = fc.constantFrom<() => object>(
  () => ({}),
  () => ({ plain: [1] }),
  () => Object.create(null),
  () => [],
  () => new Array(2),
  () => new Map([[1, 2]]),
  () => new Set([1]),
  () => new Date(5),
  () => new Date(Number.NaN),
  () => /a/g,
  () => Object("text"),
  () => Object.assign(new RangeError("failed"), { code: 7, constructor: 1 }),
  () => new AggregateError([new Error("inner")]),
  () => Buffer.alloc(0),
  () => Buffer.from(MEMORY, 2, 4),
  () => new Uint16Array(MEMORY, 2, 4),
  () => new DataView(MEMORY, 1),
  () => MEMORY,
);
const anyLink = fc.tuple(fc.nat(), fc.nat(), fc.constantFrom("a", "7", "__proto__", "toString"));

/** Parts that reference each other at random, which gives shared references and cycles. */
const anyGraph = fc
  .tuple(fc.array(anyPart, { minLength: 1 }), fc.array(anyLink, { maxLength: 20, size: "max" }))
  .map(([makers, links]) => {
    const parts = makers.map((make) => make());
    for (const [from, to, key] of links) {
      const [holder, part] = [parts[from % parts.length], parts[to % parts.length]];
      if (holder instanceof Map) holder.set(key === "a" ? part : key, part);
      else if (holder instanceof Set) holder.add(part);
      else if (holder instanceof Error) holder.cause = part;
      else if (Array.isArray(holder)) holder.push(part);
      else if ([Object.prototype, null].includes(Object.getPrototypeOf(holder)))
        Object.defineProperty(holder, key, { value: part, enumerable: true, configurable: true });
    }
    return parts;
  });

function partsOf(value: unknown, found = new Set<object>()): Set<object> {
  if (typeof value !== "object" || value === null || found.has(value)) return found;
  found.add(value);
  if (ArrayBuffer.isView(value)) return partsOf(value.buffer, found);
  if (value instanceof Map || value instanceof Set)
    for (const part of [...value.keys(), ...value.values()]) partsOf(part, found);
  for (const key of Reflect.ownKeys(value)) partsOf(Reflect.get(value, key), found);
  return found;
}

/** The encoding shows content, order, shared references and cycles. */
function appearanceOf(value: unknown): unknown {
  const parts = [...partsOf(value)].map((part) => [Object.isFrozen(part), inspect(part, true, 0)]);
  return [Buffer.from(encode(value).bytes).toString("hex"), parts];
}

function changeAll(value: unknown): void {
  for (const part of partsOf(value)) {
    if (part instanceof Map || part instanceof Set) part.clear();
    if (part instanceof Date) part.setTime(99);
    if (types.isArrayBuffer(part)) new Uint8Array(part).fill(99);
    if (!ArrayBuffer.isView(part)) for (const key of Reflect.ownKeys(part)) Reflect.set(part, key, 99);
    Reflect.set(part, "changed", true);
  }
}

const READERS: Record<string, (bytes: Uint8Array) => () => unknown> = {
  "one delivery for many"(bytes) {
    const delivery = Delivery.forMany(readPayload(bytes, 0, bytes.length), undefined, 3);
    // A delivery outlives its frame.
    bytes.fill(0);
    // The first readers of a value with many mutable parts decode it.
    for (const message of [delivery.message, delivery.message]) changeAll(message);
    return () => delivery.message;
  },
  "separate deliveries"(bytes) {
    const payload = readPayload(bytes, 0, bytes.length);
    return () => ownMessage(payload);
  },
  "reads of an object"(bytes) {
    const snapshot = new Snapshot(bytes);
    return () => snapshot.readOnly();
  },
};

test.each(Object.entries(READERS))("no receiver can change what another sees: %s", (_, readerOf) => {
  fc.assert(
    fc.property(fc.oneof(anyValue, anyGraph), (input) => {
      const { bytes } = encode(input);
      const expected = appearanceOf(Value.fromBytes(bytes).get());
      const read = readerOf(new Uint8Array(bytes));
      changeAll(read());
      const earlier = read();
      changeAll(read());
      expect(appearanceOf(earlier)).toEqual(expected);
      changeAll(earlier);
      expect(appearanceOf(read())).toEqual(expected);
    }),
    { numRuns: 200 },
  );
});

test.each(Object.entries(READERS))("later receivers share the frozen values of a Map: %s", (_, readerOf) => {
  const read = readerOf(new Uint8Array(encode(new Map([[1, { id: 1 }]])).bytes)) as () => Map<number, object>;
  expect(read().get(1)).toEqual({ id: 1 });
  expect(read().get(1)).toBe(read().get(1));
});

test.each([
  ["Date", new Date(5)],
  ["Map", new Map([[1, 2]])],
  ["Set", new Set([1])],
  ["Buffer", Buffer.from("id")],
])("members on one node share the rows beside a %s", async (_, stamp) => {
  const shells = new Shells("shared-parts");
  const [a, b] = await shells.startAll("a", "b");
  const sent = { stamp, rows: Array.from({ length: 50 }, (_, id) => ({ id })) };
  const received: (typeof sent)[] = [];
  for (const node of [a, a, b, b])
    node.groups.join(
      "g",
      node.spawn((message) => void received.push(message as typeof sent)),
    );
  await shells.run(50);
  a.groups.publish("g", sent);
  await shells.run(50);
  expect(received).toEqual([sent, sent, sent, sent]);
  expect(new Set(received.map(({ rows }) => rows)).size).toBe(2);
  expect(new Set(received.map(({ stamp }) => stamp)).size).toBe(4);
});

test.each([
  ["a Date in each row", Array.from({ length: 100 }, (_, id) => ({ id, at: new Date(id) }))],
  ["one Date in many places", new Array(1_000).fill(new Date(5))],
])("a queued broadcast with %s takes no more memory than is counted", (_, message) => {
  const { bytes } = encode(message);
  const before = heapUsed();
  const queued = Array.from({ length: 1_000 }, () =>
    Delivery.forMany(readPayload(bytes, 0, bytes.length), undefined, 2),
  );
  expect(heapUsed() - before).toBeLessThan(queued.reduce((sum, delivery) => sum + delivery.bytes, 0));
});
