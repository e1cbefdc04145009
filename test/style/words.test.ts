import { readFileSync } from "node:fs";
import { expect, test } from "vitest";

/** The README promises this. Words are counted like `wc -w` does, including code and table separators. */
const MAX_WORDS = 5_000;

test("the README's learning path stays within its word limit", () => {
  const [, section = ""] = /\n## Learn it\n(.*?)\n## /s.exec(readFileSync("README.md", "utf8")) ?? [];
  const linked = [...section.matchAll(/\]\(([^)]+)\)/g)].map(([, page = ""]) => page);
  expect(linked.length).toBeGreaterThan(3);
  const words = ["README.md", ...linked].flatMap((page) => readFileSync(page, "utf8").match(/\S+/g) ?? []);
  expect(words.length).toBeLessThanOrEqual(MAX_WORDS);
});
