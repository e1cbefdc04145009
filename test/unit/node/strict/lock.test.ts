import { expect, expectTypeOf, test } from "vitest";
import { type ClusterNode, LeaseLostError, type Lock, type Releasable } from "../../../../src/index.ts";
import { fencesOf } from "../../../../src/kernel/internal-symbols.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

const logger = { debug() {}, info() {}, warn() {}, error() {} };

async function run(workload: (sim: Simulation, a: ClusterNode, b: ClusterNode) => Promise<void>) {
  await simulate({
    seeds: 1,
    nodes: 2,
    options: { logger },
    workload: (sim) => workload(sim, ...(sim.nodes as [ClusterNode, ClusterNode])),
  });
}

const isFree = async (node: ClusterNode, name: string) => (await node.strictNames.lookup(name)) === undefined;

test("lock() holds the name until its scope ends", () =>
  run(async (_, a, b) => {
    {
      await using lock = await a.strictNames.lock("x", { meta: 7 });
      expectTypeOf(lock).toEqualTypeOf<Lock & Releasable>();
      expect(await b.strictNames.lookup("x")).toMatchObject({ token: lock.token, meta: 7 });
      await using skipped = await b.strictNames.lock("x", { ifAvailable: true });
      expect([skipped, lock.isHeld(), lock.signal.aborted]).toEqual([undefined, true, false]);
    }
    expect(await isFree(b, "x")).toBe(true);
  }));

test("a second release leaves the next holder alone", () =>
  run(async (_, a) => {
    const { isHeld, release, signal } = await a.strictNames.lock("x");
    await Promise.all([release(), release()]);
    await using next = await a.strictNames.lock("x");
    await release();
    expect([isHeld(), signal.aborted, next.isHeld()]).toEqual([false, true, true]);
  }));

test("lock() takes permits and arrays, and leaves no process behind", () =>
  run(async (_, a, b) => {
    const before = a.stats().processes;
    const readers = [
      await a.strictNames.lock("x", { permits: 2 }),
      await b.strictNames.lock("x", { permits: 2 }),
    ];
    expect(readers.map(({ permit }) => permit).sort()).toEqual([0, 1]);
    await expect(a.strictNames.lock("x", { permits: 2, timeoutMs: 500 })).rejects.toMatchObject({
      code: "TIMEOUT",
    });
    await Promise.all(readers.map(({ release }) => release()));
    const writer = await a.strictNames.lock("x", { permits: 2, take: "all" });
    const both = await a.strictNames.lock(["y", "z"]);
    expect(fencesOf({ ...writer })).toHaveLength(2);
    expect(fencesOf(both)).toMatchObject(["y", "z"].map((name) => ({ name, token: both.tokenOf(name) })));
    await Promise.all([writer.release(), both.release()]);
    expect(await isFree(b, "z")).toBe(true);
    expect(a.stats().processes).toEqual(before);
  }));

test("a drain waits until lock() is released", () =>
  run(async (sim, a) => {
    const lock = await a.strictNames.lock("x");
    let isDrained = false;
    const drained = a.drain().then(() => (isDrained = true));
    await sim.sleep(20_000);
    expect([isDrained, lock.isHeld()]).toEqual([false, true]);
    await lock.release();
    await Promise.race([drained, sim.sleep(1_000)]);
    expect(isDrained).toBe(true);
  }));

test.each(["lost", "expired"])("a drain does not wait for a lock() that has been %s", (how) =>
  run(async (sim, a) => {
    const lock = await a.strictNames.lock("x", how === "expired" ? { maxHoldMs: 100 } : {});
    if (how === "lost") for (const server of sim.leases.servers) sim.leases.cut(server, a.id);
    await sim.sleep(30_000);
    expect(lock.signal.reason).toBeInstanceOf(LeaseLostError);
    expect(await Promise.race([a.drain().then(() => "drained"), sim.sleep(10_000)])).toBe("drained");
  }),
);

test.each([{}, { permits: 1 }, { permits: 3, take: "all" as const }])(
  "maxHoldMs releases a lock whose callback is stuck: %o",
  (options) =>
    run(async (sim, a, b) => {
      const events: string[] = [];
      const stuck = async ({ isHeld, signal }: Lock) => {
        signal.addEventListener("abort", () => events.push(`${signal.reason.code}, held: ${isHeld()}`));
        await sim.sleep(990);
        events.push(`held: ${isHeld()}`);
        await sim.sleep(5_000);
        events.push("returned");
      };
      const first = a.strictNames
        .withLock("x", stuck, { ...options, maxHoldMs: 1_000 })
        .catch((error) => error);
      await sim.sleep(500);
      await b.strictNames.withLock("x", () => events.push("next holder"), options);
      expect(await first).toMatchObject({
        code: "LEASE_LOST",
        message: expect.stringContaining("maxHoldMs"),
      });
      expect(events).toEqual(["held: true", "LEASE_LOST, held: false", "next holder", "returned"]);
    }),
);

test("maxHoldMs counts from the grant, and ends with the release", () =>
  run(async (sim, a, b) => {
    await b.strictNames.lock("x", { maxHoldMs: 3_000 });
    const work = async (lock: Lock) => sim.sleep(900).then(() => lock);
    const lock = await a.strictNames.withLock("x", work, { maxHoldMs: 1_000 });
    await sim.sleep(1_000);
    expect([lock.isHeld(), lock.signal.reason.name]).toEqual([false, "AbortError"]);
  }));

test.each([0, -1, Number.NaN, "5", null])("maxHoldMs %o is refused before the name is taken", (maxHoldMs) =>
  run(async (_, a) => {
    const taken = a.strictNames.lock("x", { maxHoldMs: maxHoldMs as number });
    await expect(taken).rejects.toMatchObject({ code: "INVALID_ARGUMENT", path: "maxHoldMs" });
    expect(a.stats().leases.granted).toBe(0);
  }),
);
