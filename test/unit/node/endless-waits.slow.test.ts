import { expect, test } from "vitest";
import { type ClusterNode, defineObject, defineService } from "../../../src/index.ts";
import { MAX_TIMER_MS } from "../../../src/kernel/time/clock.ts";
import { type Simulation, simulate } from "../../../src/testing.ts";

const DAY_MS = 86_400_000;
const ENDLESS = { timeoutMs: Number.POSITIVE_INFINITY };
const WAIT = { ...ENDLESS, wait: true };

type Nodes = readonly [ClusterNode, ClusterNode, ClusterNode];

/** Runs a workload whose promise `later` resolves after 60 days. */
async function run(workload: (nodes: Nodes, later: Promise<void>, sim: Simulation) => Promise<void>) {
  await simulate({
    seeds: 1,
    withinMs: 61 * DAY_MS,
    workload: (sim) => workload(sim.nodes as Nodes, sim.sleep(60 * DAY_MS), sim),
  });
}

test("register and waitFor with Infinity never time out (guarantee N7)", () =>
  run(async ([a, b], later) => {
    const [leader, standby] = [a.spawn(), b.spawn()];
    await a.names.register("leader", leader);
    const [taken, found] = await Promise.all([
      b.names.register("leader", standby, WAIT),
      b.names.waitFor("late", ENDLESS),
      later.then(() => leader.exit()).then(() => b.names.register("late", standby)),
    ]);
    expect([taken.pid, found.pid]).toEqual([standby.pid, standby.pid]);
  }));

test("a strict name's waiter with Infinity keeps its place", () =>
  run(async ([a, b, c], later, sim) => {
    const lease = await a.strictNames.register("leader", a.spawn(), WAIT);
    const order: string[] = [];
    const queue = async (node: ClusterNode): Promise<void> => {
      const own = await node.strictNames.register("leader", node.spawn(), WAIT);
      order.push(node.id);
      await own.release();
    };
    await Promise.all([
      queue(b),
      sim.sleep(20 * DAY_MS).then(() => queue(c)),
      later.then(() => lease.release()),
    ]);
    expect(order).toEqual([b.id, c.id]);
  }));

test("running and queued calls with Infinity get their answers", () =>
  run(async ([a, b], later) => {
    const process = a.spawn(async (_message, { remainingMs, signal }) => {
      await later;
      return [signal.aborted, remainingMs()];
    });
    await a.strictNames.register("slow", process, WAIT);
    const calls = [b, a].flatMap((node) => [
      node.call(process.pid, "?", ENDLESS),
      node.call({ strictName: "slow" }, "?", ENDLESS),
    ]);
    expect(await Promise.all(calls)).toEqual(Array(4).fill([false, MAX_TIMER_MS]));
  }));

test("a service passes Infinity on to its own calls", () =>
  run(async ([a, b, c], later, sim) => {
    const Inner = defineService("inner", {
      calls: { wait: (context) => later.then(() => context.remainingMs()) },
    });
    const Outer = defineService("outer", { calls: { wait: (context) => context.service(Inner).wait() } });
    a.serve(Inner);
    b.serve(Outer);
    await sim.settle();
    const calls = [b, c].map((node) => node.service(Outer, ENDLESS).wait());
    expect(await Promise.all(calls)).toEqual([MAX_TIMER_MS, MAX_TIMER_MS]);
  }));

test("calls to an object with Infinity get their answers", () =>
  run(async ([a, b], later, sim) => {
    const Slow = defineObject("slow", {
      state: () => ({}),
      calls: { wait: () => later.then(() => "done") },
    });
    a.host(Slow);
    await sim.settle();
    const calls = [a, b].map((node) => node.object(Slow, "x", ENDLESS).wait());
    expect(await Promise.all(calls)).toEqual(["done", "done"]);
  }));

test("ready with Infinity waits for a singleton's slow start", () =>
  run(async ([a], later) => {
    const job = a.singleton("job", () => later.then(() => undefined));
    await job.ready(ENDLESS);
    expect(job.runsHere).toBe(true);
  }));
