import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

const GUARANTEES = readFileSync("docs/guarantees.md", "utf8").match(/(?<=^- \*\*)[A-Z]\d+(?=\*\*)/gm) ?? [];

/** Returns the guarantees that the tests in this folder are named after. */
function claimsIn(folder: string): readonly string[] {
  const sources = readdirSync(folder, { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".test.ts"))
    .map((file) => readFileSync(join(folder, file), "utf8"))
    .join("\n");
  const endsOfTitles = sources.matchAll(/ \(guarantees? ((?:[A-Z]\d+, )*[A-Z]\d+)\)["`]/g);
  return [...endsOfTitles].flatMap(([, ids = ""]) => ids.split(", "));
}

test("each documented guarantee has a test on real servers that is named after it", () => {
  const claims = claimsIn("test/real");
  expect(GUARANTEES).toContain("A1");
  expect(GUARANTEES.filter((id) => !claims.includes(id))).toStrictEqual([]);
});
