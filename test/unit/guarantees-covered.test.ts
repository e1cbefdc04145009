import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path/posix";
import { expect, test } from "vitest";

const GUARANTEES = [
  ...["A1", "A2", "A3", "A4", "A5"],
  ...["C1", "C2", "C3", "C4", "C5"],
  ...["G1", "G2", "G3"],
  ...["M1", "M2", "M3", "M4"],
  ...["O1", "O2", "O3", "O4", "O5", "O6"],
  ...["S1", "S2", "S3"],
  ...["V1", "V2", "V3", "V4", "V5", "V6", "V7", "V8", "V9", "V10", "V11", "V12"],
  ...["X1", "X2", "X3"],
];

/** Returns the guarantees that the tests in this folder are named after. */
function claimsIn(path: string): readonly string[] {
  const folder = new URL(path, import.meta.url).pathname;
  const sources = readdirSync(folder, { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".test.ts"))
    .map((file) => readFileSync(join(folder, file), "utf8"))
    .join("\n");
  const endsOfTitles = sources.matchAll(/ \(guarantees? ((?:[A-Z]\d+, )*[A-Z]\d+)\)["`]/g);
  return [...endsOfTitles].flatMap(([, ids = ""]) => ids.split(", "));
}

test("each documented guarantee has a test on real servers that is named after it", () => {
  const claims = claimsIn("../real/");
  expect(GUARANTEES.filter((id) => !claims.includes(id))).toStrictEqual([]);
});
