// Needs: jq

import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { describeUnless } from "../../support/optional.ts";
import { buildRelease, whyNoRelease } from "../../support/package/released-build.ts";

/** The last release that misread some values as strings. */
const RELEASE_0_5_0 = "4ed582d8";

const listOf = (item: unknown, length = 58) => Array.from({ length }, () => item);
const append = (list: unknown[]) => [...list, 5];
const copy = (bytes: Buffer) => Buffer.from(bytes);

/** By key: the saved state, and how the next call updates it. */
type Cases = Record<string, readonly [state: unknown, update: (state: never) => unknown]>;

const DAMAGED: Cases = {
  append: [listOf(3), append],
  printable: [listOf(70), append],
  zeros: [listOf(0), (list: number[]) => ({ list })],
  booleans: [listOf(true), append],
  negative: [listOf(-1), append],
  concat: [listOf(70), (list: number[]) => list.concat(5)],
  window: [listOf(70), (list: number[]) => [5, ...list.slice(0, 20)]],
  unique: [listOf(3), (list: number[]) => new Set(list)],
  unchanged: [listOf(70), (list: number[]) => list],
  text: [Buffer.alloc(35, "a"), (bytes: Buffer) => bytes],
  // Base64 spells U+FFFD in three ways, depending on its offset.
  bytes0: [Buffer.alloc(35).fill(255, 0, 1), copy],
  bytes1: [Buffer.alloc(35).fill(255, 1, 2), copy],
  bytes2: [Buffer.alloc(35).fill(255, 2, 3), copy],
};

const HEALTHY: Cases = {
  shorter: [listOf(3, 57), append],
  larger: [listOf(128), append],
  push: [listOf(3), (list: number[]) => list.push(5)],
  nested: [{ list: listOf(3), note: "a\tb\n" }, (state) => state],
  longer: [Buffer.alloc(36, 255), copy],
  empty: [null, (state) => state],
};

describeUnless(whyNoRelease(RELEASE_0_5_0), "release 0.5.0", () => {
  test("the changelog's script finds overwritten states", async () => {
    const folder = await buildRelease(RELEASE_0_5_0, "testing");
    const { defineObject }: typeof import("../../../src/index.ts") = await import(`${folder}/index.js`);
    const { simulate }: typeof import("../../../src/testing.ts") = await import(`${folder}/testing.js`);
    const cases = { ...DAMAGED, ...HEALTHY };
    const Box = defineObject("box", {
      state: (): unknown => "new",
      calls: {
        set(self, state: unknown) {
          self.state = state;
        },
        update(self, key: string) {
          self.state = cases[key]?.[1](self.state as never);
        },
      },
    });
    const lines: string[] = [];
    await simulate({
      seeds: 1,
      nodes: 1,
      async workload(sim) {
        for (const node of sim.nodes) {
          node.host(Box, { store: sim.objects });
          for (const [key, [state]] of Object.entries(cases)) {
            const box = node.object(Box, key);
            await box.set(state);
            if (key === "push") await expect(box.update(key)).rejects.toThrow("not a function");
            else await box.update(key);
          }
          for await (const line of node.states(Box).export()) lines.push(line);
        }
      },
    });
    const changelog = readFileSync("CHANGELOG.md", "utf8");
    const [, recipe = ""] = /# Find overwritten states.*?```sh\n(.*?) states.jsonl\n/s.exec(changelog) ?? [];
    const found = execFileSync("sh", ["-c", recipe], { input: lines.join("\n"), encoding: "utf8" });
    expect(found.match(/\w+/g)?.sort()).toEqual(Object.keys(DAMAGED).sort());
  });
});
