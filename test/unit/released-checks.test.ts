import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { compareWithAccepted, draftEntries } from "../../scripts/released/differences.ts";
import { missingImportsFinder } from "../../scripts/released/imports.ts";

const NO_MODULE = "src/part/gone.ts no longer exists";
const NO_EXPORT = "src/part/kept.ts no longer exports gone";

test.each([
  ['import { kept as other, type Gone } from "../src/part/kept.ts";', []],
  ['import { kept } from "../src/part/moved.ts";', []],
  ['import type { Gone } from "../src/part/gone.ts";', []],
  ['import { gone } from "../src/index.ts";', []],
  ['import { gone } from "../src/part/kept.ts";', [NO_EXPORT]],
  ['await import("../src/part/gone.ts");', [NO_MODULE]],
  ['import "./helper.ts";', [NO_EXPORT]],
  ['start(new URL("helper.ts", import.meta.url));', [NO_EXPORT]],
])("test:released lists the missing internals of %s", (code, missing) => {
  const folder = mkdtempSync(join(tmpdir(), "rollcall-released-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const [file, text] of Object.entries({
    "old/test/a.test.ts": code,
    "old/test/helper.ts": 'export { gone } from "../src/part/kept.ts";',
    "new/src/part/kept.ts": "export const kept = 1;",
  })) {
    mkdirSync(dirname(join(folder, file)), { recursive: true });
    writeFileSync(join(folder, file), text);
  }
  const moved = new Map([["src/part/moved.ts", "src/part/kept.ts"]]);
  const find = missingImportsFinder({ released: join(folder, "old"), current: join(folder, "new"), moved });
  expect(find("test/a.test.ts")).toEqual(missing);
});

test("test:released accepts a difference by its text or a prefix, and only with a reason", () => {
  const found = ["one", "one more", "two: a", "two: b"].map((what) => ({ file: "a", what }));
  expect(compareWithAccepted(found, { a: { one: "Why.", "two: *": "Why." }, b: { "*": "Why." } })).toEqual({
    unexpected: [{ file: "a", what: "one more" }],
    stale: [{ file: "b", what: "*" }],
  });
  expect(compareWithAccepted(found, draftEntries(found)).unexpected).toEqual(found);
});
