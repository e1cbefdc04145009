import { afterEach, expect, test, vi } from "vitest";
import { Value } from "../../../src/kernel/values/value.ts";
import { LocalProcess } from "../../../src/runtime/processes/process.ts";
import { Shells } from "../../support/clusters/shells.ts";

afterEach(() => void vi.restoreAllMocks());

test("stats() counts queued messages without visiting processes", async () => {
  const shells = new Shells("mailboxes");
  const [node] = await shells.startAll("a");
  const stuck = [1, 2].map(() => node.spawn(() => new Promise(() => {})));
  for (const process of stuck) for (const message of [1, 2, 3]) node.send(process, message);
  await shells.run(10);
  const visits = vi.spyOn(LocalProcess.prototype, "queuedMessages", "get");
  expect([node.stats().mailboxes, visits.mock.calls.length]).toEqual([4, 0]);
  stuck[0]?.exit();
  expect(node.stats().mailboxes).toBe(2);
});

test("names.list() is a snapshot that builds only the registrations that are read", async () => {
  const shells = new Shells("lazy list");
  const [node] = await shells.startAll("a");
  for (const name of ["x", "y", "z"])
    await shells.until(node.names.register(name, node.spawn(), { meta: name }));
  const reads = vi.spyOn(Value.prototype, "get");
  const list = node.names.list();
  const [first] = list;
  expect([first?.name, reads.mock.calls.length]).toEqual(["x", 1]);
  await shells.until(node.names.update("y", () => "new"));
  await shells.until(node.names.unregister("z"));
  expect(Array.from(list, ({ meta }) => meta)).toEqual(["y", "z"]);
});
