import { expect, test } from "vitest";
import { makeIncarnation, makeNodeId } from "../../../../src/kernel/ids.ts";
import { PeerClocks } from "../../../../src/runtime/overload/peer-clocks.ts";

const node = makeNodeId("n", makeIncarnation(1_700_000_000_000, [1, 2]));

test("a message's delay is estimated correctly regardless of the clock offset between nodes", () => {
  const clocks = new PeerClocks();
  // Our clock is 5,000 ms ahead of theirs; messages take 3, 1 and 401 ms.
  expect(clocks.observe(node, 100, 5_103)).toBeUndefined();
  expect(clocks.observe(node, 200, 5_201)).toBe(0);
  expect(Math.round(clocks.observe(node, 300, 5_701) ?? 0)).toBe(400);
});

test("slight clock drift between nodes is not mistaken for message delay", () => {
  const clocks = new PeerClocks();
  for (let ms = 0; ms < 86_400_000; ms += 60_000)
    expect(clocks.observe(node, ms * 0.9991, ms) ?? 0).toBeLessThan(0.001);
});

test("a pause of a peer's clock is mistaken for message delay until the clock offset is remeasured", () => {
  const clocks = new PeerClocks();
  clocks.observe(node, 1_000, 1_000);
  expect(clocks.observe(node, 1_000, 3_000)).toBeGreaterThan(1_900);
  expect(clocks.observe(node, 2_000, 4_000)).toBeGreaterThan(1_900);
  clocks.forget(node);
  expect(clocks.observe(node, 3_000, 5_000)).toBeUndefined();
  expect(clocks.observe(node, 4_000, 6_000)).toBe(0);
});
