import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createReport } from "../../../scripts/api-report/report.ts";

/** Returns the report of a package that exports `Box` from a module with this text. */
function reportOf(text: string, module = "box"): string {
  const folder = mkdtempSync(join(tmpdir(), "api-report-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  mkdirSync(join(folder, "dist"));
  const manifest = { name: "boxes", exports: { ".": { types: "./dist/index.d.ts" } } };
  writeFileSync(join(folder, "package.json"), JSON.stringify(manifest));
  writeFileSync(join(folder, "dist/index.d.ts"), `export { Box } from "./${module}.js";`);
  writeFileSync(join(folder, `dist/${module}.d.ts`), `${text}\nexport {};`);
  return createReport(folder);
}

test("the API report lists the types that an export reaches", () => {
  const report = reportOf(`
    interface Unused<T> { value: T }
    interface Sink<T> { put(item: T): void }
    type Cell<T> = { swap: (item: T) => T };
    export declare class Box<Key extends string, Item extends { key: Key }> {
      sink: Sink<Item>;
      cell: Cell<1>;
      find: (key: Key) => Item;
    }`);
  expect(report.match(/^\/\/ \w+[:<].*/gm)).toEqual([
    "// Box: from boxes",
    "// Cell: not exported",
    "// Sink: not exported",
  ]);
});

test("the API report ignores comments, and the paths of the clone and its modules", () => {
  const text = (module: string) =>
    `export type Size = 1; /** In ${module}. */ export declare const Box: import("./${module}.js").Size;`;
  const report = reportOf(text("a"), "a");
  expect(report).toContain("type Size = 1;");
  expect(reportOf(text("b"), "b")).toBe(report);
});
