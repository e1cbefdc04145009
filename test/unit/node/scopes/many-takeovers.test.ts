import { expect, test, vi } from "vitest";
import { NameTable } from "../../../../src/global/table/name-table.ts";
import { Shells } from "../../../support/clusters/shells.ts";

async function looksForEach(takeovers: number): Promise<number> {
  const shells = new Shells("takeovers");
  const [a, b] = await shells.startAll("a", "b");
  const [former, next] = [a.spawn(), b.spawn()];
  const names = Array.from({ length: takeovers }, (_, index) => `n${index}`);
  await shells.until(Promise.all(names.map((name) => a.names.register(name, former))));
  using looks = vi.spyOn(NameTable.prototype, "entryOf");
  await shells.until(Promise.all(names.map((name) => b.names.reregister(name, next))));
  expect(a.names.count({ node: b.id })).toBe(takeovers);
  return looks.mock.calls.length / takeovers;
}

test("the work per name stays about the same when 300 registered names change owner instead of 30", async () => {
  expect(await looksForEach(300)).toBeLessThan(2 * (await looksForEach(30)));
});
