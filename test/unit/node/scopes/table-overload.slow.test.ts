import { describe, expect, test } from "vitest";
import { TableFeeds } from "../../../../src/addons/http/feeds/table-feeds.ts";
import { DEFAULT_LIMITS } from "../../../../src/addons/http/limits.ts";
import { Internals } from "../../../../src/addons/http/sessions/internals.ts";
import { type ClusterNode, createPubSub, type Limits } from "../../../../src/index.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { REQUEST_WEIGHT, WINDOW_WEIGHT } from "../../../../src/runtime/overload/request-queue.ts";
import { simulate } from "../../../../src/testing.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const KIB = 1_024;
const large = (index: number): string => `${index}`.padEnd(8_000, "x");
const over = (limit: string) => ({ code: "LIMIT_EXCEEDED", limit });
const used = (node: ClusterNode, counter: "tableBytes" | "logBytes") => node.stats()[counter];

/** How many requests with large metadata can run at once. */
const AT_ONCE = Math.ceil(WINDOW_WEIGHT / (REQUEST_WEIGHT + 8_003));

async function cluster(limits: Partial<Limits> = {}) {
  const shells = new Shells("overload");
  return { shells, a: await shells.start("a", { limits }), b: await shells.start("b", { limits }) };
}

/** Counts the results by kind: "ok", the name of a limit, or an error code. */
async function outcomes(promises: readonly Promise<unknown>[]): Promise<Record<string, number>> {
  const counts: Record<string, number> = {};
  for (const result of await Promise.allSettled(promises)) {
    const how = result.status === "fulfilled" ? "ok" : (result.reason.limit ?? result.reason.code);
    counts[how] = (counts[how] ?? 0) + 1;
  }
  return counts;
}

const times = <T>(length: number, make: (index: number) => T): T[] =>
  Array.from({ length }, (_, index) => make(index));

describe("the memory limit for replication logs", () => {
  test("the replication logs of all namespaces share one byte limit", async () => {
    const { shells, a } = await cluster({ logBytes: 200 * KIB });
    const member = a.spawn();
    for (const { groups } of [a, await shells.until(a.scope("other"))])
      for (let index = 0; index < 50; index += 1) groups.join("g", member, { meta: large(index) });
    expect(used(a, "logBytes")).toBeGreaterThan(100 * KIB);
    expect(used(a, "logBytes")).toBeLessThanOrEqual(200 * KIB);
  });
});

describe("registry memory limit", () => {
  test("other nodes' names count against the registry's memory limit until they are removed", async () => {
    const { shells, a, b } = await cluster({ tableBytes: 90 * KIB });
    const holder = a.spawn();
    const burst = times(20, (index) => a.names.register(`n${index}`, holder, { meta: large(index) }));
    expect(await shells.until(outcomes(burst))).toEqual({ ok: 10, tableBytes: 10 });
    await shells.until(a.settled());
    const pid = b.spawn().pid;
    const meta = large(0);
    expect(() => b.groups.join("g", pid, { meta })).toThrow("limits.tableBytes is 92160");
    await expect(shells.until(a.names.register("x", pid, { meta }))).rejects.toMatchObject(
      over("tableBytes"),
    );
    holder.exit();
    await shells.until(a.settled());
    expect([used(a, "tableBytes"), used(b, "tableBytes")]).toEqual([0, 0]);
    await shells.until(a.names.register("x", pid, { meta }));
  });

  test("a name registry at its memory limit still accepts changes that add no bytes", async () => {
    const { shells, a, b } = await cluster({ tableBytes: 20 * KIB });
    const pid = a.spawn().pid;
    a.groups.join("g", pid, { meta: large(0) });
    a.groups.join("small", pid);
    await shells.until(a.names.register("n", pid, { meta: large(0) }));
    await shells.until(a.names.register("small", pid));
    a.groups.update("g", pid, () => large(1));
    await shells.until(a.names.update("n", () => large(1)));
    expect(() => a.groups.update("small", pid, () => large(2))).toThrow("tableBytes");
    for (const grown of [
      () => a.names.update("small", () => large(2)),
      () => a.names.register("small", pid, { meta: large(2) }),
    ])
      await expect(shells.until(grown())).rejects.toMatchObject(over("tableBytes"));
    await shells.until(a.names.transfer("n", b.spawn().pid));
    await shells.until(a.stop());
    await shells.until(b.names.unregister("n"));
    expect(used(b, "tableBytes")).toBe(0);
  });

  test("metadata counts against the registry's memory limit at its decoded size", async () => {
    const { a } = await cluster({ tableBytes: 100 * KIB });
    a.groups.join(
      "g",
      times(100, () => a.spawn()),
      { meta: large(0) },
    );
    expect(() => a.groups.join("h", a.spawn(), { meta: times(2_000, () => ({})) })).toThrow("tableBytes");
  });

  test("subscriptions count against the registry's memory limit until they end", async () => {
    const { a } = await cluster({ tableBytes: 20 * KIB });
    const [pubsub, subscriber] = [createPubSub(a), a.spawn()];
    expect(() => times(30, (index) => pubsub.subscribe(`t${index}`, subscriber))).toThrow("tableBytes");
    subscriber.exit();
    expect(used(a, "tableBytes")).toBe(0);
  });

  test("the HTTP service's copy of the registry counts against the memory limit", async () => {
    const { shells, a } = await cluster();
    a.groups.join("g", a.spawn());
    const before = used(a, "tableBytes") ?? 0;
    const watching = new TableFeeds({
      ...{
        node: a,
        scopes: new Map([["default", await shells.until(a.scope("default"))]]),
        clock: shells.clock,
        random: new SeededRandom("rows"),
        limits: DEFAULT_LIMITS,
        internals: new Internals(a, await shells.until(a.scope("default"))),
      },
      ...{ logger: console, hasLeaseServers: false, onFreed() {}, onJoined() {} },
    });
    await shells.run(1);
    expect(used(a, "tableBytes")).toBe(before + 2 * 320);
    watching.stop();
    expect(used(a, "tableBytes")).toBe(before);
  });

  test("lease-backed names count against the registry's memory limit until they are released", async () => {
    await simulate({
      seeds: 1,
      nodes: 1,
      async workload({ nodes: [node] }) {
        if (node === undefined) throw new Error("one node was asked for");
        const lease = await node.strictNames.register("n", node.spawn(), { meta: large(0), wait: true });
        expect(used(node, "tableBytes")).toBeGreaterThan(9_000);
        await lease.release();
        expect(used(node, "tableBytes")).toBe(0);
      },
    });
  });

  test("a node allows 10,000 process monitors even if they exceed the memory limit, then refuses more", async () => {
    const { a } = await cluster({ tableBytes: 100 * KIB });
    const { pid } = a.spawn();
    const monitors = times(10_000, () => a.monitor(pid));
    expect(() => a.monitor(pid)).toThrow("tableBytes");
    for (const monitor of monitors) monitor.cancel();
    expect(used(a, "tableBytes")).toBe(0);
  });
});

describe("watch memory limit", () => {
  test("when watches exceed their memory limit, only the slowest watcher loses its queued events", async () => {
    const { a } = await cluster({ watchBytes: 100 * KIB });
    const member = a.spawn();
    const [slow, quiet] = [a.groups.watch("busy"), a.groups.watch("quiet")];
    a.groups.join("quiet", member);
    for (let index = 0; index < 20; index += 1) a.groups.join("busy", member, { meta: large(index) });
    expect((await slow.next()).value?.kind).toBe("resync");
    expect([(await quiet.next()).value?.kind, (await quiet.next()).value?.kind]).toEqual(["state", "joined"]);
  });

  test("an event queued for several watchers counts once against their memory limit", async () => {
    const { a } = await cluster({ watchBytes: 100 * KIB });
    const member = a.spawn();
    const watches = times(50, () => a.groups.watch());
    for (let index = 0; index < 20; index += 1) {
      a.groups.join("g", member, { meta: large(index) });
      for (const watch of watches) expect((await watch.next()).value?.kind).not.toBe("resync");
    }
  });
});

describe("bursts of name operations", () => {
  test("a node refuses further name registrations while the metadata of pending ones fills its byte limit", async () => {
    const { shells, a, b } = await cluster({ pendingBytes: 100 * KIB });
    const { pid } = b.spawn();
    const burst = times(20, (index) => a.names.register(`n${index}`, pid, { meta: large(index) }));
    expect(await shells.until(outcomes(burst))).toEqual({ ok: 6, pendingBytes: 14 });
    expect(await burst[18]?.catch((error) => error)).toBe(await burst[19]?.catch((error) => error));
    await shells.until(a.names.register("later", pid, { meta: large(0) }));
  });

  test("a burst of name operations runs in order over several event-loop iterations", async () => {
    const shells = new Shells("overload");
    const a = await shells.start("a");
    const holder = a.spawn();
    const last = `n${2 * AT_ONCE - 1}`;
    const burst: Promise<unknown>[] = times(2 * AT_ONCE, (index) =>
      a.names.register(`n${index}`, holder, { meta: large(index) }),
    );
    const abort = new AbortController();
    const aborted = a.names.register("aborted", holder, { signal: abort.signal });
    burst.push(a.names.unregister(last), aborted);
    const ended = outcomes(burst);
    abort.abort();
    expect(a.names.count()).toBe(AT_ONCE);
    await shells.until(a.settled());
    expect([a.names.count(), a.names.whereis(last)]).toEqual([2 * AT_ONCE - 1, undefined]);
    expect((await ended)["ok"]).toBe(2 * AT_ONCE + 1);
  });

  test("a node refuses name registrations from peers while unfinished ones fill its inbound byte limit", async () => {
    const { shells, a, b } = await cluster({ inboundBytes: 100 * KIB });
    const { pid } = b.spawn();
    const burst = times(100, (index) => a.names.register(`n${index}`, pid, { meta: large(index) }));
    expect(Object.keys(await shells.until(outcomes(burst))).sort()).toEqual(["inboundBytes", "ok"]);
    for (let index = 0; index < 20; index += 1)
      await shells.until(a.names.register(`later ${index}`, pid, { meta: large(index) }));
  });

  test("name requests to a hung node do not block other queued name requests forever", async () => {
    const { shells, a, b } = await cluster();
    const [there, here] = [b.spawn().pid, a.spawn().pid];
    shells.network.pause("b");
    const register = (index: number) =>
      a.names.register(`n${index}`, there, {
        meta: large(index),
        timeoutMs: index < 8 * AT_ONCE ? 4_000 : 600,
      });
    const ended = outcomes(times(8 * AT_ONCE + 10, register));
    await shells.run(300);
    const first = outcomes([a.names.register("first", here, { timeoutMs: 200 })]);
    await shells.run(150);
    expect(await Promise.race([first, "waiting"])).toBe("waiting");
    expect(await shells.until(first, 60)).toEqual({ registerMs: 1 });
    expect(await outcomes([a.names.register("second", here, { timeoutMs: 200 })])).toEqual({ registerMs: 1 });
    const patient = a.names.unregister("nobody");
    expect(await shells.until(patient, 2_000)).toBe(false);
    expect(await shells.until(ended)).toEqual({ TIMEOUT: 8 * AT_ONCE, registerMs: 10 });
  });
});
