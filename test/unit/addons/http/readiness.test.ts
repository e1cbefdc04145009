import { expect, test } from "vitest";
import { Readiness } from "../../../../src/addons/http/health.ts";
import type { ClusterNode } from "../../../../src/index.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { MemoryLeases } from "../../../../src/testing/memory-lease-store.ts";
import { setUp, TTL_MS } from "../../node/strict/fixture.ts";

function setUpProbes() {
  const fixture = setUp("readiness");
  const { shells } = fixture;
  return {
    ...fixture,
    other: new MemoryLeases({ clock: shells.clock, random: new SeededRandom("other"), servers: 3 }),
    lock: (node: ClusterNode) =>
      shells.until(node.strictNames.withLock("job", () => {}, { timeoutMs: 10 * TTL_MS })),
    /** Returns a function that lists the failing checks. */
    async probeOf(node: ClusterNode, requireBus = true) {
      const base = { node, clock: shells.clock, hasLeaseServers: true };
      const conditions = { waitForServices: false, requireLeases: true, requireBus };
      const self = node.spawn(() => true);
      const readiness = await shells.until(Readiness.create(base, self.pid, self, conditions));
      return async (afterMs = 1_000) => {
        await shells.run(afterMs);
        return (await shells.until(readiness.status())).checks.filter(({ ok }) => !ok);
      };
    },
  };
}

test("lease servers count for readiness until their first success, even if no probe saw it", async () => {
  const { cutAll, healAll, probeOf, shells, start } = setUpProbes();
  cutAll();
  const [a, b] = [await start("a"), await start("b")];
  const [probeA, probeB] = [await probeOf(a), await probeOf(b)];
  expect(await probeA()).toMatchObject([{ name: "leases" }]);
  healAll();
  await shells.eventually(() => [a, b].every((node) => node.stats().leases.reached === 3));
  expect(await probeA()).toEqual([]);
  cutAll();
  await shells.run(2 * TTL_MS);
  expect([await probeA(), await probeB()]).toEqual([[], []]);
});

test("a node with other lease servers than its peers is unready until they have left", async () => {
  const { lock, other, probeOf, shells, start } = setUpProbes();
  const [old, idle] = [await start("old"), await start("idle")];
  await lock(old);
  const [probeOld, probeIdle] = [await probeOf(old), await probeOf(idle)];
  expect(await probeIdle()).toEqual([]);
  const probeWrong = await probeOf(await start("wrong", { leases: other }));
  for (let round = 0; round < 2 * (TTL_MS / 1_000); round += 1) expect(await probeWrong()).toHaveLength(1);
  expect(await probeWrong()).toMatchObject([{ name: "leases", detail: expect.stringContaining(old.id) }]);
  expect([await probeOld(), await probeIdle()]).toEqual([[], []]);
  await lock(idle);
  await shells.until(Promise.all([old.stop(), idle.stop()]));
  expect(await probeWrong()).toEqual([]);
});

test("a ready node that has never asked for a lock refuses nobody, and stays ready", async () => {
  const { lock, other, probeOf, shells, start } = setUpProbes();
  const idle = await start("idle");
  await shells.eventually(() => idle.stats().leases.reached === 3);
  const probe = await probeOf(idle);
  expect(await probe()).toEqual([]);
  await lock(await start("other", { leases: other }));
  expect(await probe()).toEqual([]);
});

test("with requireBus: false, a node stays ready while all its peers are silent", async () => {
  const { lock, probeOf, shells, start } = setUpProbes();
  const [a] = [await start("a"), await start("b"), await start("c")];
  await lock(a);
  const [strict, lenient] = [await probeOf(a), await probeOf(a, false)];
  for (const peer of ["b", "c"]) shells.network.deafen(peer, "a");
  await shells.eventually(() => a.nodes().filter(({ state }) => state === "suspect").length === 2);
  expect(await Promise.all([strict(0), lenient(0)])).toMatchObject([[{ name: "tables" }], []]);
});
