import { readFileSync } from "node:fs";
import { expect, test } from "vitest";

const GUARANTEES = readFileSync("docs/guarantees.md", "utf8");
const TESTS = readFileSync("docs/internals/guarantee-tests.md", "utf8");

test.each([
  ["What is promised", 30],
  ["Fault by fault", 26],
  ["Services", 12],
  ["Objects and singletons", 25],
])('the "%s" table of documented guarantees cites only test files that exist', (heading, least) => {
  const [, section = ""] = new RegExp(`\n## ${heading}\n([\\s\\S]*?)\n## `).exec(TESTS) ?? [];
  const rows = section.split("\n").filter((line) => /^\| .* \|$/.test(line));
  const tests = rows.flatMap((row) => [...(row.split(" | ").at(-1) ?? "").matchAll(/`([a-z]+\/[a-z/-]+)`/g)]);
  expect(tests.length).toBeGreaterThanOrEqual(least);
  for (const [, name] of tests)
    expect(readFileSync(`test/${name}.test.ts`, "utf8").length).toBeGreaterThan(0);
});

test("every documented guarantee has tests", () => {
  const promises = GUARANTEES.match(/(?<=^- \*\*)[A-Z]\d+(?=\*\*)/gm) ?? [];
  expect(promises.length).toBeGreaterThanOrEqual(41);
  expect(TESTS.match(/(?<=^\| )[A-Z]\d+(?= \| `)/gm)?.sort()).toEqual([...promises].sort());
});
