import { expect, test } from "vitest";
import type { ClusterNode, Lock } from "../../../../src/index.ts";
import { simulate } from "../../../../src/testing.ts";
import { codeOf, cutOff, hold, logger, type Nodes, run, times } from "./permits-fixture.ts";

test("K11: writers run alone and with rising tokens, soon, in a steady stream of readers", () =>
  run(
    async (sim, nodes) => {
      const permits = 20;
      let running = 0;
      let isDone = false;
      const fence = new Map<number, bigint>();
      const work = (weight: number) => async (lock: Lock) => {
        running += weight;
        expect(running).toBeLessThanOrEqual(permits);
        if (weight === permits) expect(lock.permit).toBe(0);
        expect(lock.token).toBeGreaterThan(fence.get(lock.permit) ?? 0n);
        fence.set(lock.permit, lock.token);
        await sim.sleep(sim.pick([600, 800, 1_000]));
        running -= weight;
      };
      const read = async ({ strictNames }: ClusterNode) => {
        while (!isDone) await strictNames.withLock("api", work(1), { permits });
      };
      const readers = nodes.flatMap((node) => times(15, () => read(node)));
      await sim.sleep(3_000);
      const write = ({ strictNames }: ClusterNode, timeoutMs: number) =>
        strictNames.withLock("api", work(permits), { permits, take: "all", timeoutMs });
      await write(nodes[0], 8_000);
      await Promise.all([...nodes, ...nodes].map((node) => write(node, 40_000)));
      isDone = true;
      await Promise.all(readers);
    },
    { seeds: 3 },
  ));

test("K11: a writer that loses permit 0 during its wait starts again", () =>
  run(async (sim, [a, b, c]) => {
    const plain = await c.strictNames.register("api", c.spawn());
    const releases = [await hold(c, { permits: 3 }), await hold(c, { permits: 3 })];
    await plain.release();
    const write = ({ strictNames }: ClusterNode) =>
      strictNames.withLock("api", ({ isHeld }) => isHeld(), { permits: 3, take: "all", timeoutMs: 120_000 });
    const first = write(a);
    await sim.eventually(() => a.stats().leases.waiting === 2);
    const second = write(b);
    cutOff(sim, a);
    await sim.eventually(() => b.stats().leases.waiting === 2);
    // It waits for permit 0 alone, so it cannot take a permit that the other writer needs.
    expect(a.stats().leases.registering).toBe(1);
    sim.heal();
    await Promise.all(releases.map((release) => release()));
    expect([await first, await second]).toEqual([true, true]);
  }));

/** Resolves with the time and the lease requests that the callers took. One node is killed when a quarter have begun. */
async function share(seed: number, callers: number, permits: number, isFaulty: boolean) {
  const cost = { ms: 0, requests: 0 };
  await simulate({
    seed: String(seed),
    options: { logger },
    async workload(sim) {
      const nodes = [...sim.nodes] as Nodes;
      const [a, b, victim] = nodes;
      const running = new Map<Lock, ClusterNode>();
      const begun = new Map(nodes.map((node) => [node, [] as number[]]));
      let [count, most, isKilled] = [0, 0, false];
      const beganAtMs = sim.nowMs;
      const call = (node: ClusterNode, index: number) => {
        const work = async (lock: Lock) => {
          count += 1;
          begun.get(node)?.push(index);
          running.set(lock, node);
          most = Math.max(
            most,
            [...running].filter(([held, on]) => !(isKilled && on === victim) && held.isHeld()).length,
          );
          await sim.sleep(100);
          running.delete(lock);
        };
        return codeOf(node.strictNames.withLock("api", work, { permits, timeoutMs: 600_000 }));
      };
      const calls = times(callers, (index) => call(nodes[index % 3] as ClusterNode, index));
      while (count < callers / 4) await sim.sleep(10);
      sim.kill(victim);
      isKilled = true;
      if (isFaulty) {
        sim.partition([a], [b, ...sim.leases.servers]);
        await sim.sleep(sim.pick([2_000, 15_000]));
        sim.heal();
      }
      const codes = await Promise.all(calls.filter((_, index) => index % 3 !== 2));
      expect(codes.filter((code) => code !== "ok" && !(isFaulty && code === "LEASE_LOST"))).toEqual([]);
      expect(most).toBe(permits);
      for (const [at, node] of [a, b].entries())
        expect(begun.get(node)).toEqual(times(callers, Number).filter((index) => index % 3 === at));
      cost.ms = sim.nowMs - beganAtMs;
      cost.requests = a.stats().leases.requests + b.stats().leases.requests;
    },
  });
  return cost;
}

test.each([5, 50])(
  "K10: 2,000 callers share %i permits through a kill, at a linear cost",
  async (permits) => {
    const few = await share(1, 500, permits, false);
    const many = await share(1, 2_000, permits, false);
    expect(many.ms).toBeLessThan(4.4 * few.ms);
    // A probe, a place in the queue, a claim and a release, on each of three servers.
    expect(many.requests / 2_000).toBeLessThan(12);
    for (const seed of [2, 3, 4]) await share(seed, 2_000, permits, true);
  },
);
