import { expect, test } from "vitest";
import type { ClusterNode } from "../../../../src/index.ts";
import {
  LONG_DELAY_MS,
  type Nodes,
  run,
  times,
  type Workload,
} from "../../../support/clusters/distant-nodes.ts";

const NEAR = [1, 2] as const;

/** Lets all nodes register the name, and returns how many of them succeeded. */
async function race(nodes: readonly ClusterNode[], name: string, before = async () => {}): Promise<number> {
  const results = await Promise.allSettled(
    nodes.map((node) => before().then(() => node.names.register(name, node.spawn()))),
  );
  return results.filter(({ status }) => status === "fulfilled").length;
}

const WORKLOADS: Record<string, Workload> = {
  "competing name registrations": (_, nodes) =>
    Promise.all(times(100, (index) => race(nodes, `name${index}`))),
  "registering names for remote processes": (_, [a, b]) =>
    Promise.all(times(100, (index) => a.names.register(`name${index}`, b.spawn().pid))),
  "waiting until writes have replicated": (_, [a]) => {
    a.groups.join("group", a.spawn());
    return Promise.all(times(100, () => a.settled()));
  },
  "joining namespaces": (_, [a]) => Promise.all(times(10, (index) => a.scope(`${"s".repeat(50)}${index}`))),
  "exits of monitored processes": async (sim, [a, b]) => {
    const processes = times(1_000, () => b.spawn());
    for (const { pid } of processes) a.monitor(pid);
    await sim.sleep(2_000);
    for (const process of processes) process.exit();
  },
};

test.each(Object.entries(WORKLOADS))(
  "high network latency causes no extra traffic (workload: %s)",
  async (_, workload) => {
    const bytes: number[] = [];
    const sent = (nodes: Nodes) => nodes.reduce((sum, node) => sum + node.stats().frames.bytesSent, 0);
    for (const delayMs of [NEAR, LONG_DELAY_MS]) {
      await run(
        async (sim, nodes) => {
          const before = sent(nodes);
          await Promise.all([workload(sim, nodes), sim.sleep(8_000)]);
          bytes.push(sent(nodes) - before);
        },
        { delayMs },
      );
    }
    const [near = 0, far] = bytes;
    expect(far).toBeLessThan(1.15 * near);
  },
);

test("a name clash between high-latency nodes is resolved", () =>
  run(async (sim, nodes) => {
    sim.partition(...nodes.map((node) => [node]));
    await sim.eventually(() => nodes.every((node) => node.nodes().length === 1));
    expect(await race(nodes, "name")).toBe(3);
    sim.heal();
    await sim.eventually(() => nodes.some((node) => node.stats().cluster["tables.pins"] === 1));
    await sim.settle();
    expect(nodes.filter((node) => node.names.whereis("name")?.node === node.id)).toHaveLength(1);
  }));

test("exactly one competing name registration wins even when latency exceeds the timeout", () =>
  run(
    async (sim, nodes) => {
      const stagger = () => sim.sleep(2_500 * sim.random());
      const winners = await Promise.all(times(50, (index) => race(nodes, `name${index}`, stagger)));
      expect(new Set(winners)).toEqual(new Set([1]));
    },
    { options: { failureDetection: { heartbeatMs: 300, suspectAfterMs: 1_500, arbiterTimeoutMs: 1_500 } } },
  ));

test("a stopping node waits for high-latency peers to take over its work", () =>
  run(async (sim, [a, ...others]) => {
    const startMs = sim.nowMs;
    await sim.stop(a);
    // The leave and the peers' log positions each take a round trip.
    expect(sim.nowMs - startMs).toBeGreaterThan(4 * LONG_DELAY_MS[0]);
    expect(await race(others, "name")).toBe(1);
  }));

test("registering a name for a remote process completes promptly once that process's node reconnects", () =>
  run(
    async (sim, [a, b]) => {
      sim.deafen(a, b);
      const registered = a.names.register("name", b.spawn().pid);
      await sim.sleep(2_200);
      sim.disconnect(b);
      sim.heal();
      const healedAtMs = sim.nowMs;
      await registered;
      expect(sim.nowMs - healedAtMs).toBeLessThan(500);
    },
    { delayMs: NEAR },
  ));

test("waiting for replication ends as soon as a lagging peer has caught up", () =>
  run(
    async (sim, [a, b, c]) => {
      await a.names.register("name", b.spawn().pid);
      sim.clog(b, c, 2_200);
      await a.names.update("name", () => 1);
      const startMs = sim.nowMs;
      await a.settled();
      expect(sim.nowMs - startMs).toSatisfy((ms: number) => ms > 2_100 && ms < 2_500);
    },
    { delayMs: NEAR },
  ));
