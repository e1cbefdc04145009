import { strictEqual } from "node:assert";
import { setImmediate as nextTurn } from "node:timers/promises";
import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { BoundedQueue } from "../../../../src/kernel/collections/bounded-queue.ts";
import { InvariantError } from "../../../../src/kernel/errors/errors.ts";
import { collectGarbage, heapUsed } from "../../../support/memory/heap.ts";

function queueOf(items: number): BoundedQueue<number> {
  return new BoundedQueue<number>(items);
}

describe("a bounded queue", () => {
  test("a bounded queue returns items in FIFO order for any mix of operations", () => {
    const step = fc.oneof(
      {
        weight: 6,
        arbitrary: fc.integer({ min: 1, max: 40 }).map((count) => ({ kind: "push" as const, count })),
      },
      {
        weight: 6,
        arbitrary: fc.integer({ min: 1, max: 40 }).map((count) => ({ kind: "shift" as const, count })),
      },
      { weight: 1, arbitrary: fc.constant({ kind: "clear" as const, count: 1 }) },
    );
    // Only a ring of more than 1,024 slots shrinks. Hundreds of thousands of `expect` calls would take seconds.
    const scales = fc.constantFrom(1, 1, 1, 30);
    fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 200 }),
        fc.array(step, { maxLength: 60 }),
        scales,
        (size, steps, scale) => {
          const capacity = size * scale;
          const queue = queueOf(capacity);
          let model: number[] = [];
          let next = 0;
          for (const { kind, count } of steps) {
            for (let time = 0; time < count * scale; time += 1) {
              if (kind === "push") {
                const room = model.length < capacity;
                strictEqual(queue.push(next), room);
                if (room) model.push(next);
                next += 1;
              } else if (kind === "shift") {
                strictEqual(queue.shift(), model.shift());
              } else {
                queue.clear();
                model = [];
              }
              strictEqual(queue.length, model.length);
            }
          }
        },
      ),
    );
  });

  test("a full bounded queue refuses items until there is room again", () => {
    const queue = queueOf(2);
    expect([queue.push(1), queue.push(2), queue.push(3)]).toEqual([true, true, false]);
    expect(queue.shift()).toBe(1);
    expect(queue.push(4)).toBe(true);
    expect([queue.shift(), queue.shift(), queue.shift()]).toEqual([2, 4, undefined]);
  });

  test("a bounded queue requires a limit of at least one item", () => {
    expect(() => queueOf(0)).toThrow(InvariantError);
    expect(() => queueOf(1.5)).toThrow(InvariantError);
  });

  test("a bounded queue keeps no reference to removed items", async () => {
    const queue = new BoundedQueue<object>(10);
    queue.push({ oldest: true });
    queue.push({ oldest: false });
    const taken = new WeakRef(queue.shift() ?? {});
    // A WeakRef keeps its target alive until the end of the event-loop turn.
    await nextTurn();
    collectGarbage();
    expect(taken.deref()).toBeUndefined();
    expect(queue.length).toBe(1);
  });

  test("a bounded queue frees the memory of a burst as it drains", () => {
    const burst = 500_000;
    const queue = new BoundedQueue<object>(burst);
    const item = {};
    for (let index = 0; index < burst; index += 1) queue.push(item);
    const full = heapUsed();
    while (queue.length > 10) queue.shift();
    const roomForOne = 8;
    expect(full - heapUsed()).toBeGreaterThan(burst * roomForOne * 0.9);
    expect(queue.length).toBe(10);
  });
});
