import { expect, test } from "vitest";
import { defineObject } from "../../../../src/features/objects/define.ts";
import type { ObjectStore } from "../../../../src/features/objects/store.ts";
import { failureOf, startCluster } from "./cluster.ts";

const Note = defineObject("note", { state: () => ({}), calls: { touch() {} } });

test("calls to an object with a truncated stored state fail with a damaged-state error", async () => {
  const { nodes, shells } = await startCluster("object damaged", "a");
  const [node] = nodes;
  const record = { version: 1, state: Uint8Array.of(0x91, 0xc4, 200, 1) };
  const store: ObjectStore = {
    claim: async () => ({ turn: 1n, record }),
    save: async () => "saved",
    due: async () => [],
  };
  node.host(Note, { store });
  const failure = await shells.until(failureOf(node.object(Note, "x").touch()));
  expect(String(failure)).toContain("The saved state of the object is damaged");
});
