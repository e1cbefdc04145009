import { expect, test } from "vitest";
import { makePid } from "../../../../src/kernel/ids.ts";
import { nodeNamed, put, RecordedTable } from "../entries.ts";

test("mutating the result of a name's first lookup does not affect later lookups", () => {
  const node = nodeNamed("a");
  const recorded = new RecordedTable();
  recorded.apply(node, 1, put("x", { meta: 1 }));
  // The first lookup fills the cache, so its result takes another path than later ones.
  Object.assign(recorded.table.whereis("x") ?? expect.unreachable(), { pid: "changed", meta: 2 });
  expect(recorded.table.whereis("x")).toMatchObject({ pid: makePid(node, 1), meta: 1 });
});
