import { expect, test } from "vitest";
import { NodeDownError } from "../../../../src/index.ts";
import { onThreeNodes } from "../three-nodes.ts";

const BUS_GRACE_MS = 10_000;
const ARBITER_TIMEOUT_MS = 3_000;

test("in a bus outage, register succeeds, and lookups work until busGraceMs ends", () =>
  onThreeNodes(async ([a, b], sim) => {
    const worker = b.spawn();
    await b.names.register("worker", worker);
    b.groups.join("workers", worker);
    await b.settled();
    const lookUp = () => [a.names.whereis("worker")?.pid, a.groups.count("workers")];
    for (const node of sim.nodes) sim.disconnect(node);
    const sinceMs = sim.nowMs;
    // Of three nodes that register one name, at least two cannot reach its arbiter.
    await Promise.all(sim.nodes.map((node) => node.names.register("cart", node.spawn())));
    expect(sim.nowMs - sinceMs).toBeCloseTo(ARBITER_TIMEOUT_MS, -3);
    await sim.sleep(sinceMs + BUS_GRACE_MS - 500 - sim.nowMs);
    expect(lookUp()).toEqual([worker.pid, 1]);
    await sim.sleep(1_500);
    expect(lookUp()).toEqual([undefined, 0]);
    expect(a.names.whereis("cart")?.node).toBe(a.id);
  }));

test("in a bus outage, a long call fails with NodeDownError when busGraceMs ends", () =>
  onThreeNodes(async ([a, b], sim) => {
    const { pid } = b.spawn(() => "answer");
    for (const node of sim.nodes) sim.disconnect(node);
    const sinceMs = sim.nowMs;
    await expect(a.call(pid, 0, { timeoutMs: 60_000 })).rejects.toThrow(NodeDownError);
    expect(sim.nowMs - sinceMs).toBeCloseTo(BUS_GRACE_MS, -3);
  }));

test("after busGraceMs, each node runs its own singleton until the bus returns", () =>
  onThreeNodes(async (nodes, sim) => {
    let running = 0;
    for (const node of nodes)
      node.singleton("job", () => {
        running += 1;
        return () => (running -= 1);
      });
    await sim.settle();
    for (const node of nodes) sim.disconnect(node);
    await sim.sleep(BUS_GRACE_MS - 500);
    expect(running).toBe(1);
    await sim.eventually(() => running === 3, { withinMs: 5_000 });
    sim.heal();
    await sim.settle();
    expect(running).toBe(1);
  }));
