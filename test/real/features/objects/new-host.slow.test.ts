import { cp, mkdtemp, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { startProbes } from "../../../../src/http.ts";
import { defineObject, embeddedBus, fileObjects, startNode } from "../../../../src/index.ts";
import { freePort } from "../../../support/network/free-port.ts";

const Counter = defineObject("counter", {
  state: () => ({ count: 0 }),
  calls: { add: (self) => (self.state.count += 1) },
});

test("a node whose storage folder is read-only runs no durable objects until the folder is writable", async () => {
  const folder = await mkdtemp(join(tmpdir(), "rollcall-new-host-"));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  const port = await freePort();
  const logger = { debug() {}, info() {}, warn: vi.fn(), error: vi.fn() };
  await using old = await startNode({ cluster: "test", name: "old", bus: embeddedBus({ port }), logger });
  await using added = await startNode({ cluster: "test", name: "added", bus: embeddedBus({ port }), logger });
  old.host(Counter, { store: fileObjects(join(folder, "states")) });
  await added.object(Counter, "a").add();
  // A dangling link reads as an empty folder, and refuses writes even from root.
  await symlink(join(folder, "volume"), join(folder, "link"));
  added.host(Counter, { store: fileObjects(join(folder, "link")), deployment: 1 });
  await vi.waitFor(() => expect(logger.warn.mock.lastCall?.[1]).toContain("never answered"), 10_000);
  expect([await added.object(Counter, "b").add(), added.stats().objects.shards]).toEqual([1, 0]);
  await symlink(join(folder, "states"), join(folder, "volume"));
  for (let key = 0; added.stats().objects.active === 0; key += 1) await added.object(Counter, `${key}`).add();
});

test("a node with a copy of the folder is not ready", async () => {
  const folder = await mkdtemp(join(tmpdir(), "rollcall-new-host-"));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  const port = await freePort();
  const logger = { debug() {}, info() {}, warn: vi.fn(), error: vi.fn() };
  await using old = await startNode({ cluster: "test", name: "old", bus: embeddedBus({ port }), logger });
  await using added = await startNode({ cluster: "test", name: "added", bus: embeddedBus({ port }), logger });
  old.host(Counter, { store: fileObjects(join(folder, "states")) });
  await added.object(Counter, "a").add();
  await cp(join(folder, "states"), join(folder, "copy"), { recursive: true });
  added.host(Counter, { store: fileObjects(join(folder, "copy")) });
  await vi.waitFor(() => expect(logger.warn.mock.lastCall?.[1]).toContain("different stores"), 10_000);
  const probes = { host: "127.0.0.1", port: await freePort() };
  await startProbes(added, probes);
  const response = await fetch(`http://${probes.host}:${probes.port}/readyz`);
  expect([response.status, await response.text()]).toEqual([
    503,
    expect.stringContaining(`not that of ${old.id}`),
  ]);
});
