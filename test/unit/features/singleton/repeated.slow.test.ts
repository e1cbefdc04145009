// Each test repeats a lifecycle on one node, or ends one of two candidates, to find state that is not reset or is wrongly shared.
import { describe, expect, test } from "vitest";
import type { ClusterNode, SingletonOptions } from "../../../../src/index.ts";
import { onThreeNodes } from "../../node/three-nodes.ts";

const ROUNDS = [1, 2, 3];

/** Adds a candidate whose job replies with the number of handovers so far. */
function counter(node: ClusterNode, options: SingletonOptions, name = "job") {
  return node.singleton<number>(
    name,
    ({ handed = 0 }) => ({ handle: () => handed, stop: () => handed + 1 }),
    options,
  );
}

const statuses = (node: ClusterNode) => node.groups.members("singleton:job").map(({ meta }) => meta);

describe.each([false, true])("a singleton with strict: %s", (strict) => {
  const address = strict ? { strictName: "job" } : { name: "job" };

  test("hands its state back and forth, while another singleton stays", () =>
    onThreeNodes(async ([a, b, c], sim) => {
      const other = counter(a, { strict }, "other");
      let job = counter(a, { strict });
      await job.ready();
      for (const [turn, node] of [b, a, b, a].entries()) {
        const next = counter(node, { strict });
        await sim.sleep(200);
        await job.leave();
        await sim.sleep(200);
        expect([job.runsHere, next.runsHere, other.runsHere]).toEqual([false, true, true]);
        expect(await c.call(address, "count")).toBe(turn + 1);
        job = next;
      }
      await other.ready();
      expect([a, b].map((node) => node.stats().singletons)).toEqual([
        { standing: 2, running: 2 },
        { standing: 0, running: 0 },
      ]);
    }));

  test("is replaced again and again, and keeps its state", () =>
    onThreeNodes(async ([a]) => {
      for (const handovers of [0, 1, 2, 3]) {
        await counter(a, { strict, replace: true }).ready();
        expect(await a.call(address, "count")).toBe(handovers);
      }
    }));

  test("is ready and can be replaced after another candidate on its node has left", () =>
    onThreeNodes(async ([a], sim) => {
      for (const _round of ROUNDS) {
        const job = counter(a, { strict });
        await job.ready();
        expect(await a.call(address, "count")).toBe(0);
        counter(a, { strict });
        await counter(a, { strict }).leave();
        await job.ready();
        const replacement = counter(a, { strict, replace: true });
        await replacement.ready();
        await sim.sleep(100);
        expect([job.runsHere, replacement.runsHere, statuses(a).length]).toEqual([false, true, 1]);
        await replacement.leave();
        await expect(job.ready({ timeoutMs: 50 })).rejects.toMatchObject({ name: "TimeoutError" });
      }
    }));

  test("cleans up and starts without state each time it loses its name", () =>
    onThreeNodes(async ([a], sim) => {
      const events: string[] = [];
      const job = a.singleton<number>(
        "job",
        ({ handed, signal }) => {
          events.push(`start with ${handed}`);
          return () => events.push(`aborted: ${signal.aborted}`);
        },
        { strict },
      );
      await job.ready();
      for (const _round of ROUNDS) {
        events.length = 0;
        if (strict) for (const server of sim.leases.servers) sim.leases.cut(server, a.id);
        else await a.names.unregister("job");
        await sim.sleep(strict ? 11_000 : 100);
        sim.heal();
        await job.ready({ timeoutMs: 30_000 });
        expect(events).toEqual(["aborted: true", "start with undefined"]);
      }
    }));

  test("keeps the handover state through repeated failures of start", () =>
    onThreeNodes(async ([a, b], sim) => {
      const first = counter(a, { strict });
      await first.ready();
      const received: unknown[] = [];
      const job = b.singleton(
        "job",
        ({ handed }) => {
          if (received.push(handed) < 3) throw new Error("not yet");
          return undefined;
        },
        { strict },
      );
      await sim.sleep(200);
      await first.leave();
      await sim.eventually(() => job.runsHere);
      expect(received).toEqual([1, 1, 1]);
      expect(statuses(b)).toMatchObject([{ runs: true, hands: false }]);
    }));
});

test("a successful start resets a singleton's backoff and its reported failure", () =>
  onThreeNodes(async ([a], sim) => {
    const startsMs: number[] = [];
    const job = a.singleton("job", () => {
      if (startsMs.push(sim.nowMs) < 3) throw new Error(`failure ${startsMs.length}`);
      return undefined;
    });
    for (const _round of ROUNDS) {
      await expect(job.ready({ timeoutMs: 500 })).rejects.toThrow("failure 1");
      await expect(job.ready({ timeoutMs: 1_000 })).rejects.toThrow("failure 2");
      await job.ready();
      expect(statuses(a)).toMatchObject([{ strict: false, runs: true, hands: false, failed: undefined }]);
      const [firstMs = 0, ...retriesMs] = startsMs.splice(0);
      expect(retriesMs.map((ms) => Math.round((ms - firstMs) / 1_000))).toEqual([1, 3]);
      await a.names.unregister("job");
      await sim.sleep(100);
    }
  }));

test("a job that is a class instance hands its state over twice", () =>
  onThreeNodes(async (nodes, sim) => {
    class Job {
      constructor(readonly starts: number) {}

      stop(): number {
        return this.starts;
      }
    }
    const seen: number[] = [];
    const jobs = nodes.map((node) =>
      node.singleton<number>("job", ({ handed = 0 }) => {
        seen.push(handed);
        return new Job(handed + 1);
      }),
    );
    for (const _ of jobs) {
      await sim.settle();
      await jobs.find(({ runsHere }) => runsHere)?.leave();
    }
    expect(seen).toEqual([0, 1, 2]);
  }));
