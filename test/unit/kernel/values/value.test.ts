import { isDeepStrictEqual } from "node:util";
import { runInNewContext } from "node:vm";
import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { InvalidArgumentError, LimitExceededError } from "../../../../src/kernel/errors/errors.ts";
import { Value } from "../../../../src/kernel/values/value.ts";
import { MAX_DEPTH, MAX_HOLES } from "../../../../src/kernel/values/value-walk.ts";
import { anyValue, encode } from "../../any-value.ts";
import { repeated } from "../../marathon.ts";

/** Encodes and decodes a value as a receiving node would: from the middle of a larger buffer. */
function received(input: unknown): unknown {
  const { bytes } = encode(input);
  const frame = Buffer.concat([Buffer.alloc(11, 0xc1), bytes, Buffer.alloc(5, 0xff)]);
  const value = Value.fromBytes(frame.subarray(11, 11 + bytes.length)).get();
  frame.fill(0);
  return value;
}

describe("value encoding", () => {
  test("any supported value survives encoding and decoding", () => {
    fc.assert(
      fc.property(anyValue, (input) => {
        expect(isDeepStrictEqual(received(input), input)).toBe(true);
      }),
      { numRuns: repeated(1_000) },
    );
  });

  test("a string with lone surrogates arrives unchanged, in any place and at any length", () => {
    const unit = fc.constantFrom(..."aé\ud7ff\ue000\ufffd\ufeff😀", "\ud800", "\udbff", "\udc00", "\udfff");
    const padding = fc.constantFrom(0, 25, 45, 250, 510, 4_090, 65_530);
    fc.assert(
      fc.property(fc.string({ unit }), padding, (end, length) => {
        const text = end + "x".repeat(length) + end;
        for (const input of [text, { [text]: [text] }, new Map([[text, [Object(end), new RegExp(end)]]])])
          expect(isDeepStrictEqual(received(input), input)).toBe(true);
      }),
    );
  });

  test("a Buffer of 35 bytes and an array of 58 numbers do not arrive as strings", () => {
    for (const input of [Buffer.alloc(35, 200), Array(58).fill(1)]) expect(received(input)).toEqual(input);
  });

  test.each<[string, unknown]>([
    ["undefined", undefined],
    ["minus zero", -0],
    ["an integer over 2^32", 2 ** 40 + 1],
    ["an integer over 2^53", 2 ** 60],
    ["the smallest 64-bit integer", -(2n ** 63n)],
    ["the largest 64-bit integer", 2n ** 64n - 1n],
    ["an integer of 70,000 bits", -(2n ** 70_000n) + 12_345n],
    [
      "an object of 40,000 keys",
      Object.fromEntries(Array.from({ length: 40_000 }, (_, index) => [`k${index}`, index])),
    ],
    ["an array of 70,000 items", Array.from({ length: 70_000 }, (_, index) => index % 7)],
    ["a string of two-byte characters", "ö".repeat(40_000)],
    [
      "special keys such as constructor and toJSON",
      { constructor: 1, toJSON: 2, hasOwnProperty: null, toString: "t", "": [] },
    ],
    ["keys that look like numbers", { 2: "b", 1: "a", "01": "c", "-1": "d", b: 1, a: 2 }],
    ["undefined inside objects and arrays", { a: undefined, b: [undefined, null] }],
    ["an empty Map in a Set in an array", [new Set([new Map()])]],
    ["a Map with objects as keys", new Map<unknown, unknown>([[{ a: 1 }, new Map([[[1], 2]])]])],
    ["a Date", new Date(1_700_000_000_123)],
    ["an ArrayBuffer", Uint8Array.of(1, 2, 3).buffer],
    ["a DataView", new DataView(Uint8Array.of(1, 2, 3).buffer)],
    [
      "64-bit typed arrays",
      [BigInt64Array.of(-1n), BigUint64Array.of(2n ** 64n - 1n), Float64Array.of(-0, Number.NaN)],
    ],
    ["boxed primitives", [Object(1), Object("a"), Object(false), Object(3n), Object(-0)]],
    ["a sparse array", Object.assign(new Array<number>(5), { 1: 1, 3: 2 })],
    ["an object without a prototype", Object.assign(Object.create(null), { a: 1 })],
  ])("a value is unchanged after encoding and decoding: %s", (_what, input) => {
    expect(isDeepStrictEqual(received(input), input)).toBe(true);
  });

  test("a Date subclass, as used by fake timers, decodes as a plain Date", () => {
    class Fake extends Date {}
    const date: unknown = received([new Fake(5)]);
    expect(isDeepStrictEqual(date, [new Date(5)])).toBe(true);
  });

  test("value encoding preserves an invalid Date", () => {
    expect(received(new Date(Number.NaN))).toEqual(new Date(Number.NaN));
  });

  test("value encoding keeps __proto__ as an ordinary own property", () => {
    const input: unknown = JSON.parse('{"__proto__": {"admin": true}, "a": {"__proto__": 1}}');
    const value = received(input) as { readonly admin?: boolean };
    expect(isDeepStrictEqual(value, input)).toBe(true);
    expect(value.admin).toBeUndefined();
    expect(Object.getPrototypeOf(value)).toBe(Object.prototype);
    expect(({} as { readonly admin?: boolean }).admin).toBeUndefined();
  });

  test("value encoding preserves cycles and shared references", () => {
    const edges = fc.array(fc.tuple(fc.nat(7), fc.nat(7)), { maxLength: 25 });
    const kinds = fc.array(fc.constantFrom("object", "array", "map", "set"), { minLength: 8, maxLength: 8 });
    fc.assert(
      fc.property(kinds, edges, (kinds, edges) => {
        const nodes = kinds.map((kind) => container(kind));
        for (const [index, [from, to]] of edges.entries()) link(nodes[from], `e${index}`, nodes[to]);
        const arrived = received(nodes) as readonly unknown[];
        expect(shapeOf(arrived)).toEqual(shapeOf(nodes));
      }),
    );
  });

  test("an error decodes as its built-in base class, with its message, code and cause", () => {
    class PaymentError extends RangeError {
      override readonly name = "PaymentError";
      readonly code = "E_PAYMENT";
      readonly socket = new EventTarget();
    }
    const cause = new TypeError("no card");
    const error = new PaymentError("declined", { cause });
    const arrived = received(error) as PaymentError;
    expect(arrived).toBeInstanceOf(RangeError);
    expect(Object.getPrototypeOf(arrived)).toBe(RangeError.prototype);
    expect([arrived.name, arrived.message, arrived.code, arrived.socket]).toEqual([
      "PaymentError",
      "declined",
      "E_PAYMENT",
      undefined,
    ]);
    expect(arrived.stack).toBe(error.stack);
    expect(arrived.cause).toEqual(cause);
    expect(arrived.cause).toBeInstanceOf(TypeError);
    expect(Object.keys(arrived)).toEqual(["name", "code"]);

    const several = received(new AggregateError([cause, 7], "both")) as AggregateError;
    expect(several).toBeInstanceOf(AggregateError);
    expect(several.errors).toEqual([cause, 7]);
    expect(received({ plain: new Error("\ud800 broken") })).toEqual({ plain: new Error("\ufffd broken") });
  });

  test("value encoding accepts objects from another vm context", () => {
    const foreign: unknown = runInNewContext(
      "({ list: [1, 2], map: new Map([[1, 2]]), date: new Date(0), bytes: new Uint8Array([1]), error: new TypeError('x') })",
    );
    expect(received(foreign)).toEqual({
      list: [1, 2],
      map: new Map([[1, 2]]),
      date: new Date(0),
      bytes: Uint8Array.of(1),
      error: new TypeError("x"),
    });
  });

  test("encoding a Buffer slice or DataView does not leak the rest of its memory", () => {
    const secret = Buffer.from("shown, and secret");
    const { bytes } = encode([secret.subarray(0, 5), new DataView(secret.buffer, secret.byteOffset, 5)]);
    expect(Buffer.from(bytes).includes("shown")).toBe(true);
    expect(Buffer.from(bytes).includes("secret")).toBe(false);
  });
});

describe("values are copied when encoded and read-only when decoded", () => {
  test("mutating an object after encoding does not change the encoded value", () => {
    fc.assert(
      fc.property(
        fc.object({ withMap: true, withSet: true, withTypedArray: true, withDate: false }),
        (input) => {
          const before: unknown = structuredClone(input);
          const value = encode(input);
          scramble(input, new Set());
          expect(value.get()).toEqual(before);
        },
      ),
    );
  });

  test("decoded objects and arrays are deeply frozen, with or without shared references", () => {
    for (const extra of [{}, { rich: new Map([["inner", [{ deep: [1] }]]]) }]) {
      const value = received({ list: [{ a: [] }], ...extra }) as {
        list: [{ a: [] }];
        rich?: Map<string, [{ deep: [] }]>;
      };
      const inner = value.rich?.get("inner");
      const parts = [
        value,
        value.list,
        value.list[0],
        value.list[0].a,
        ...(inner ? [inner, inner[0], inner[0].deep] : []),
      ];
      for (const part of parts) expect(Object.isFrozen(part)).toBe(true);
    }
  });

  test("an encoded value is decoded only once, however often it is read", () => {
    const value = encode({ a: 1 });
    expect(value.get()).toBe(value.get());
  });

  test("value encoding reads a getter once and sends that result", () => {
    let reads = 0;
    const input = {
      get count() {
        reads += 1;
        return reads === 1 ? "once" : () => "twice";
      },
    };
    expect(encode(input).get()).toEqual({ count: "once" });
  });

  test("a copy of a received value does not share memory with its network frame", () => {
    const frame = Buffer.concat([encode({ a: "text" }).bytes]);
    const kept = Value.fromBytes(frame).ownedCopy();
    frame.fill(0);
    expect(kept.get()).toEqual({ a: "text" });
    expect(kept.bytes.buffer.byteLength).toBe(kept.bytes.length);
  });
});

describe("unsupported values", () => {
  class Account {
    readonly id = 1;
  }
  test.each<[string, unknown, string]>([
    ["a function", () => 1, "message"],
    ["a nested function", { user: { name: () => 1 } }, "message.user.name"],
    ["a symbol in an array", { list: [1, [Symbol("s")]] }, "message.list[1][0]"],
    ["a class instance", { "my account": new Account() }, 'message["my account"]'],
    ["a subclass of Map", [new (class Table extends Map {})()], "message[0]"],
    ["a subclass of Array", { a: new (class List extends Array {})() }, "message.a"],
    ["a subclass of Uint8Array", { a: new (class Block extends Uint8Array {})(1) }, "message.a"],
    ["an object with a custom prototype", { a: Object.create({ b: 1 }) }, "message.a"],
    ["a WeakMap", { a: new WeakMap() }, "message.a"],
    ["a promise", { a: Promise.resolve() }, "message.a"],
    ["a SharedArrayBuffer", { a: new SharedArrayBuffer(1) }, "message.a"],
    ["a boxed symbol", { a: Object(Symbol("s")) }, "message.a"],
    ["a proxy of a Map", { a: new Proxy(new Map(), {}) }, "message.a"],
    ["a function in a Map", { map: new Map([["k", () => 1]]) }, "message.map entry 0"],
    ["a function as a key of a Map", { map: new Map([[() => 1, 1]]) }, "message.map key 0"],
    ["a function in a Set", { set: new Set([1, () => 1]) }, "message.set item 1"],
    ["a function as an error's cause", new Error("e", { cause: () => 1 }), "message.cause"],
  ])("value encoding refuses %s and reports the path", (_what, input, path) => {
    const attempt = () => encode(input);
    expect(attempt).toThrow(InvalidArgumentError);
    expect(attempt).toThrow(expect.objectContaining({ path }));
  });

  test("the error for an unsupported class instance names the class", () => {
    expect(() => encode({ a: new Account() })).toThrow(
      /^message\.a is an instance of Account\. It must be plain data/,
    );
  });

  test("value encoding accepts nesting up to the depth limit and refuses more", () => {
    for (const leaf of [1, new Date(0)]) {
      let nested: unknown = leaf;
      for (let depth = 0; depth < MAX_DEPTH; depth += 1) nested = depth % 2 === 0 ? [nested] : { in: nested };
      expect(isDeepStrictEqual(received(nested), nested)).toBe(true);
      expect(() => encode([nested])).toThrow(InvalidArgumentError);
    }
    const endless: unknown[] = [];
    endless.push([endless]);
    expect(() => encode(endless)).not.toThrow();
  });

  test("value encoding accepts sparse arrays up to the limit on holes", () => {
    expect((received(new Array(MAX_HOLES)) as unknown[]).length).toBe(MAX_HOLES);
    expect(() => encode([new Array(MAX_HOLES), new Array(1)])).toThrow(InvalidArgumentError);
    expect(() => encode(new Array(2 ** 32 - 1))).toThrow(InvalidArgumentError);
  });

  test("a value's size limit applies to its encoded bytes, and the error names the limit", () => {
    const small = { name: "metadataBytes", bytes: 10 };
    expect(Value.encode("123456789", small, "meta").bytes.length).toBe(10);
    const tooLong = () => Value.encode("1234567890", small, "meta");
    expect(tooLong).toThrow(LimitExceededError);
    expect(tooLong).toThrow(expect.objectContaining({ limit: "metadataBytes", allowed: 10 }));
    for (const input of [
      "ööööö",
      [1, 2, 3, 4, "five5"],
      new Set(["12345678"]),
      new Uint8Array(10),
      2n ** 80n,
    ]) {
      expect(() => Value.encode(input, small, "meta")).toThrow(LimitExceededError);
    }
  });

  test("a value far over its size limit is refused without being fully traversed", () => {
    let looks = 0;
    const list = Array.from({ length: 10_000 }, () => ({
      get part() {
        looks += 1;
        return "x".repeat(1_000);
      },
    }));
    expect(() => encode(list)).toThrow(LimitExceededError);
    expect(looks).toBeLessThan(600);
  });
});

describe("value equality", () => {
  test("encoded values are compared by content", () => {
    expect(encode({ a: 1, b: [2] }).equals(encode({ b: [2], a: 1 }))).toBe(true);
    expect(encode({ a: 1 }).equals(encode({ a: 2 }))).toBe(false);
    expect(encode({ a: 1, d: new Date(1) }).equals(encode({ d: new Date(1), a: 1 }))).toBe(true);
    expect(encode(0).equals(encode(-0))).toBe(false);
    expect(encode({ a: undefined }).equals(encode({}))).toBe(false);
    expect(Value.undefined.equals(encode(undefined))).toBe(true);
    expect(Value.undefined.get()).toBeUndefined();
  });

  test("encoded values that cannot be decoded are compared byte by byte", () => {
    const junk = Value.fromBytes(Uint8Array.of(0xc1, 0xff));
    expect(junk.equals(encode(1))).toBe(false);
    expect(junk.equals(Value.fromBytes(Uint8Array.of(0xc1, 0xff)))).toBe(true);
  });

  test("comparing values with shared references does not take exponential time", () => {
    const doubled = (leaf: unknown) => {
      let value: unknown = [leaf];
      for (let level = 0; level < 100; level += 1) value = [value, value];
      return encode(value);
    };
    expect(doubled({ a: 1, b: 2 }).equals(doubled({ b: 2, a: 1 }))).toBe(false);
    expect(doubled({ a: 1, b: 2 }).equals(doubled({ a: 1, b: 2 }))).toBe(true);
  });

  test("value comparison avoids quadratic matching of objects in Sets and Map keys", () => {
    const set = encode(new Set([{ a: 1, b: 2 }]));
    expect(set.equals(encode(new Set([{ b: 2, a: 1 }])))).toBe(false);
    const map = encode(new Map([[{ a: 1, b: 2 }, 1]]));
    expect(map.equals(encode(new Map([[{ b: 2, a: 1 }, 1]])))).toBe(false);
    expect(encode(new Map([["k", { a: 1, b: 2 }]])).equals(encode(new Map([["k", { b: 2, a: 1 }]])))).toBe(
      true,
    );
  });
});

type Kind = "object" | "array" | "map" | "set";

function container(kind: Kind): object {
  if (kind === "object") return {};
  if (kind === "array") return [];
  return kind === "map" ? new Map() : new Set();
}

function link(from: unknown, key: string, to: unknown): void {
  if (from instanceof Map) from.set(key, to);
  else if (from instanceof Set) from.add(to);
  else if (Array.isArray(from)) from.push(to);
  else (from as Record<string, unknown>)[key] = to;
}

/** Describes a value's reference structure by numbering its objects in traversal order, so that two can be compared. */
function shapeOf(root: unknown): unknown {
  const numbers = new Map<unknown, number>();
  const walk = (value: unknown): unknown => {
    const known = numbers.get(value);
    if (known !== undefined) return known;
    numbers.set(value, numbers.size);
    if (value instanceof Map) return { map: [...value].map(([key, part]) => [key, walk(part)]) };
    if (value instanceof Set) return { set: [...value].map(walk) };
    if (Array.isArray(value)) return value.map(walk);
    return Object.entries(value as object).map(([key, part]) => [key, walk(part)]);
  };
  return walk(root);
}

/** Mutates every mutable part of a value. */
function scramble(value: unknown, seen: Set<unknown>): void {
  if (typeof value !== "object" || value === null || seen.has(value)) return;
  seen.add(value);
  if (ArrayBuffer.isView(value)) new Uint8Array(value.buffer).fill(0x5a);
  else if (value instanceof Map || value instanceof Set) {
    for (const part of value.values()) scramble(part, seen);
    value.clear();
  } else {
    for (const part of Object.values(value)) scramble(part, seen);
    for (const key of Object.keys(value)) Object.defineProperty(value, key, { value: "scrambled" });
  }
}

test.each([1, 2, 3, 4, 5, 6, 7, 8])(
  "a shared reference is kept wherever it is among %i objects",
  (length) => {
    const objects = Array.from({ length }, () => ({}));
    for (const shared of objects)
      for (let at = 0; at <= length; at += 1) {
        const input = objects.toSpliced(at, 0, shared);
        const output = received(input) as object[];
        expect(output.map((item) => output.indexOf(item))).toEqual(input.map((item) => input.indexOf(item)));
      }
  },
);
