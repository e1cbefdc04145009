import { expect, test } from "vitest";
import { type ClusterNode, defineObject } from "../../../src/index.ts";
import { PAUSE_MS } from "../../../src/runtime/waiting/stop-times.ts";
import { type Simulation, simulate } from "../../../src/testing.ts";

// These tests check "How long calls pause" in docs/deploy.md, in virtual time.

const DELAY_MS = 10;
const ROUND_TRIP_MS = 2 * DELAY_MS;
/** It includes the call's own round trip, and the requests to the store and the lease servers. */
const FEW_ROUND_TRIPS_MS = 10 * ROUND_TRIP_MS;

const sleep = (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms));

async function scenario(
  workload: (nodes: [ClusterNode, ClusterNode, ClusterNode], sim: Simulation) => Promise<void>,
) {
  await simulate({
    seeds: 1,
    delayMs: [DELAY_MS, DELAY_MS],
    workload: (sim) => workload(sim.nodes as [ClusterNode, ClusterNode, ClusterNode], sim),
  });
}

/** Makes one call after another while the node drains, and returns the time of the slowest. */
async function longestCallMs(leaving: ClusterNode, call: () => Promise<unknown>): Promise<number> {
  let [longestMs, hasLeft] = [0, false];
  void leaving.drain().then(() => {
    hasLeft = true;
  });
  while (!hasLeft) {
    const beganMs = Date.now();
    await call();
    longestMs = Math.max(longestMs, Date.now() - beganMs);
  }
  return longestMs;
}

test.each([
  { strict: false, busyMs: 0, pauseMs: 0 },
  { strict: true, busyMs: 0, pauseMs: 0 },
  { strict: false, busyMs: 3_000, pauseMs: PAUSE_MS.first },
])(
  "an object's move pauses its calls briefly (strict: $strict, a neighbour busy for $busyMs ms)",
  ({ strict, busyMs, pauseMs }) =>
    scenario(async ([caller, old, next], sim) => {
      const Worker = defineObject("worker", {
        strict,
        state: () => 0,
        together: () => "one shard",
        calls: { add: (self) => (self.state += 1), work: () => sleep(busyMs) },
      });
      old.host(Worker, { store: sim.objects, deployment: 2 });
      next.host(Worker, { store: sim.objects, deployment: 1 });
      await sim.settle();
      const add = () => caller.object(Worker, "quick").add();
      await caller.object(Worker, "quick", { timeoutMs: 30_000 }).add();
      const work = caller.object(Worker, "busy").work();
      await sim.sleep(100);
      expect(old.stats().objects.active).toBe(2);

      const longestMs = await longestCallMs(old, add);
      await work;
      expect(next.stats().objects.active).toBe(1);
      expect(longestMs).toBeGreaterThan(Math.max(pauseMs, ROUND_TRIP_MS));
      expect(longestMs).toBeLessThan(pauseMs + FEW_ROUND_TRIPS_MS);
    }),
);

test.each([false, true])("a singleton's move pauses calls for its stop and start (strict: %s)", (strict) =>
  scenario(async ([caller, old, next], sim) => {
    const [stopMs, startMs] = [700, 300];
    const start = () => sleep(startMs).then(() => ({ handle: () => "done", stop: () => sleep(stopMs) }));
    await old.singleton("job", start, { strict }).ready({ timeoutMs: 30_000 });
    next.singleton("job", start, { strict });
    await sim.sleep(2_000);

    const longestMs = await longestCallMs(old, () =>
      caller.call(strict ? { strictName: "job" } : { name: "job" }, 0),
    );
    expect(longestMs).toBeGreaterThan(stopMs + startMs);
    expect(longestMs).toBeLessThan(stopMs + startMs + FEW_ROUND_TRIPS_MS);
  }),
);
