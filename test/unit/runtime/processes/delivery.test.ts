import { expect, test } from "vitest";
import { Value } from "../../../../src/kernel/values/value.ts";
import { Delivery } from "../../../../src/runtime/processes/delivery.ts";
import { payloadOf } from "../../../../src/wire/payload.ts";

const LIMIT = { name: "messageBytes", bytes: 1_000_000 };
const LONG = 5_000;

test.each<[string, unknown, number | undefined]>([
  ["a Buffer", Buffer.alloc(LONG), LONG],
  ["a very long Buffer", Buffer.alloc(100_000), 100_000],
  ["an object", { file: Buffer.alloc(LONG), short: Buffer.alloc(100) }, LONG],
  [
    "an object with a Date",
    { at: new Date(0), parts: [new Float64Array(LONG), new ArrayBuffer(LONG)] },
    9 * LONG,
  ],
  [
    "a Buffer among many parts",
    { file: Buffer.alloc(LONG), rows: Array.from({ length: 500 }, () => ({})) },
    LONG,
  ],
  ["text with a Date", { at: new Date(0), text: "x".repeat(LONG) }, undefined],
])("a delivery knows what lies outside the heap: %s", (_what, message, bufferBytes) => {
  for (const receivers of [1, 2]) {
    const payload = payloadOf(Value.encode(message, LIMIT, "message"));
    expect(Delivery.forMany(payload, undefined, receivers).bufferBytes).toBe(bufferBytes);
  }
});
