import { expect, test } from "vitest";
import { defineObject, objectNamed } from "../../../../../../src/features/objects/define.ts";
import { Shells } from "../../../../../support/clusters/shells.ts";
import { setUp } from "../../../../node/strict/fixture.ts";
import { failureOf, startCluster } from "../../cluster.ts";

const Plain = defineObject("plain", { state: () => 0, calls: { go: () => true } });

test("calls are rejected at once when too many are waiting for a shard's owner", async () => {
  const { shells, store } = await startCluster("no owner");
  const a = await shells.start("a", { limits: { mailbox: 5 } });
  const calls = Array.from({ length: 8 }, () => failureOf(a.object(Plain, "x", { timeoutMs: 5_000 }).go()));
  const early = Promise.race(calls);
  await shells.run(100);
  expect(await shells.until(early)).toMatchObject({ code: "LIMIT_EXCEEDED", outcome: "none" });
  a.host(Plain, { store });
  const ended = await shells.until(Promise.all(calls));
  expect(ended.filter((end) => "resolved" in (end as object))).toHaveLength(5);
});

test("calls that wait for a shard's lease are limited in number and in time", async () => {
  const Strict = defineObject("strict", { strict: true, state: () => 0, calls: { go: () => true } });
  const { shells, start, store: leases } = setUp("no lease");
  const limits = { mailbox: 5 };
  const [a, b] = [await start("a", { limits }), await start("b", { limits })];
  a.host(Strict);
  await shells.run(5_000);
  for (const server of leases.servers.keys()) leases.cut(server, a.id);
  for (let round = 0; round < 3; round += 1) {
    const calls: Promise<unknown>[] = [];
    for (let call = 0; call < 8; call += 1) {
      calls.push(failureOf(b.object(Strict, "x", { timeoutMs: 500 }).go()));
      await shells.run(5);
    }
    const ended = await shells.until(Promise.all(calls));
    expect(ended.map((error) => (error as { code?: string }).code).toSorted()).toEqual([
      ...new Array(3).fill("LIMIT_EXCEEDED"),
      ...new Array(5).fill("TIMEOUT"),
    ]);
  }
});

test("a call that its hosting node keeps redirecting times out, and is reported as not started", async () => {
  const Strict = defineObject("strict", { strict: true, state: () => 0, calls: { go: () => true } });
  const { shells, start, cutAll } = setUp("sent back");
  const [a, b] = [await start("a"), await start("b")];
  a.host(Strict);
  await shells.run(5_000);
  cutAll();
  const call = failureOf(b.object(Strict, "x", { timeoutMs: 30_000 }).go());
  expect(await shells.until(call, 31_000)).toMatchObject({ code: "TIMEOUT", outcome: "none" });
});

test("hosting a lease-backed object type without a lease store throws", async () => {
  const { nodes } = await startCluster("no leases", "a");
  const Strict = defineObject("strict", { strict: true, state: () => 0, calls: { go: () => true } });
  expect(() => nodes[0].host(Strict)).toThrow(/leases/);
});

test("a key-grouping function that returns a non-string causes an error that names the option", async () => {
  const { nodes, shells } = await startCluster("bad together", "a");
  const [a] = nodes;
  const Bad = defineObject("bad", {
    state: () => 0,
    together: () => undefined as unknown as string,
    calls: { go: () => true },
  });
  a.host(Bad);
  expect(String(await shells.until(failureOf(a.object(Bad, "x").go())))).toContain("together");
});

test("setting an alarm fails if the object type has no onAlarm", async () => {
  const { nodes, shells, store } = await startCluster("no alarm", "a");
  const [a] = nodes;
  const Mute = defineObject("mute", { state: () => 0, calls: { set: (self) => self.alarm(1_000) } });
  a.host(Mute, { store });
  expect(String(await shells.until(failureOf(a.object(Mute, "x").set())))).toContain("onAlarm");
});

test("a node can host objects after a paused peer made its first attempt time out", async () => {
  const shells = new Shells("objects late scope");
  const a = await shells.start("a", { limits: { startMs: 2_000 } });
  await shells.start("b");
  shells.network.pause("b");
  a.host(Plain);
  await shells.run(3_000);
  shells.network.resume("b");
  await shells.run(3_000);
  expect(await shells.until(a.object(Plain, "x").go())).toBe(true);
});

test("nodes that disagree on a key's shard do not redirect calls in a tight loop", async () => {
  const shells = new Shells("objects disagree");
  const [a, b, c] = await shells.startAll("a", "b", "c");
  for (const node of [a, b])
    node.host(
      defineObject("torn", {
        state: () => 0,
        together: (key) => `${String(key)} ${node.name}`,
        calls: { go: () => true },
      }),
    );
  await shells.run(1_000);
  const calls = Array.from({ length: 20 }, (_, index) =>
    c
      .object(objectNamed<typeof Plain>("torn"), `key ${index}`, { timeoutMs: 2_000 })
      .go()
      .catch(() => false),
  );
  await shells.until(Promise.all(calls));
  expect(c.stats().objects.sentOn).toBeLessThan(20 * 60);
});
