import { expect, onTestFinished, test, vi } from "vitest";
import { Output, tableLines } from "../../../src/cli/output.ts";

test("a table aligns its columns by code points, and ends no line with blanks", () => {
  const rows = [
    ["👍👍", "long value"],
    ["abc", ""],
    ["a", "b"],
  ];
  expect(tableLines(["N", "META"], rows)).toEqual(["N    META", "👍👍   long value", "abc", "a    b"]);
});

test("a long table is printed whole, in few writes", () => {
  const write = vi.spyOn(process.stdout, "write").mockReturnValue(true);
  onTestFinished(() => write.mockRestore());
  const rows = Array.from({ length: 1_200 }, (_, index) => [`${index}`]);
  new Output().table(["N"], rows);
  expect(write.mock.calls.map(([text]) => text).join("")).toBe(`N\n${rows.join("\n")}\n`);
  expect(write).toHaveBeenCalledTimes(3);
});
