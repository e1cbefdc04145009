import { expect, onTestFinished, test, vi } from "vitest";
import { ScopeSet } from "../../../src/machine/scope-set.ts";
import { Shells } from "../../support/clusters/shells.ts";

test("each of many exits after a lost log message is checked a few times", async () => {
  const shells = new Shells("held downs");
  const [a, b] = await shells.startAll("a", "b");
  const workers = Array.from({ length: 500 }, () => b.spawn());
  b.groups.join("workers", workers);
  const groupsAtDown = workers.map(({ pid }) => a.monitor(pid).down.then(() => a.groups.groupsOf(pid)));
  await shells.run(500);
  const restore = shells.network.deafen("b", "a");
  b.groups.join("lost", b.spawn());
  await shells.run(20);
  restore();
  const checks = vi.spyOn(ScopeSet.prototype, "hasEntriesOf");
  onTestFinished(() => checks.mockRestore());
  for (const worker of workers) worker.exit();
  expect((await shells.until(Promise.all(groupsAtDown))).flat()).toEqual([]);
  expect(checks.mock.results.filter(({ value }) => value).length).toBeGreaterThan(workers.length);
  expect(checks.mock.calls.length / workers.length).toBeLessThan(15);
});
