import { expect, test } from "vitest";
import { defineObject } from "../../../../../../src/features/objects/define.ts";
import type { ObjectStore } from "../../../../../../src/features/objects/store.ts";
import { failureOf, startCluster } from "../../cluster.ts";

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

test("a change to only the last byte of a state is saved", async () => {
  const { nodes, shells, store } = await startCluster("last byte", "a");
  const [node] = nodes;
  const Text = defineObject("text", {
    state: () => "",
    calls: {
      set(self, text: string) {
        self.state = text;
      },
    },
    reads: { get: (state) => state },
  });
  const text = node.object(Text, "x");
  // The record reaches 64 bytes at 59 characters, and the encoded state at 62.
  for (const length of [1, 59, 60, 62, 63]) {
    const host = node.host(Text, { store });
    for (const last of ["a", "b"]) await shells.until(text.set(last.padStart(length)));
    await shells.until(host.close());
    const next = node.host(Text, { store });
    expect(await shells.until(text.get())).toBe("b".padStart(length));
    await shells.until(next.close());
  }
});
