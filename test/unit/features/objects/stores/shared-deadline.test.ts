import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test } from "vitest";
import { withDeadline } from "../../../../../src/features/objects/stores/request.ts";

test("a store's own deadline outlasts stalls that are longer than it", async () => {
  const work = withDeadline(20, async () => {
    for (let turn = 0; turn < 3; turn += 1) {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30);
      await nextTurn();
    }
    return "answered";
  });
  expect(await work).toBe("answered");
});
