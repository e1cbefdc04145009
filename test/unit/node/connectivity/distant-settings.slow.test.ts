import { describe, expect, test } from "vitest";
import { defineObject } from "../../../../src/index.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { MemoryLeases } from "../../../../src/testing/memory-lease-store.ts";
import { DELAY_MS, ROUND_TRIP_MS, times, twoRegions } from "../../../support/clusters/distant-nodes.ts";
import { Shells } from "../../../support/clusters/shells.ts";

/*
 * Each test checks one row of the table on long round trips in docs/nats.md, with one value above the row's and one
 * below.
 */

function around(above: number, below: number, success: string, failure: string): [string, number, boolean][] {
  return [
    [success, above, true],
    [failure, below, false],
  ];
}

describe("a network with 2 s round trips", () => {
  test.each(around(1.05 * ROUND_TRIP_MS, 0.3 * ROUND_TRIP_MS, "finds", "does not find"))(
    "a starting node %s its peer if the failure timeout is %i ms",
    async (_label, ms, isEnough) => {
      const { startBoth } = twoRegions({
        failureDetection: { heartbeatMs: 250, suspectAfterMs: 500, deadAfterMs: ms },
      });
      const { east, sawEast, west } = await startBoth();
      expect(sawEast).toBe(isEnough);
      expect([east, west].map((node) => node.stats().cluster["membership.suspicions"])).toEqual([0, 0]);
    },
  );

  test.each(around(2 * ROUND_TRIP_MS, ROUND_TRIP_MS / 2, "find", "do not find"))(
    "two starting nodes %s each other within a discovery period of %i ms",
    async (_label, ms, isEnough) => {
      const { begin, link, shells } = twoRegions({ failureDetection: { discoveryMs: ms } });
      // NATS servers learn of a subscription only when it has crossed the link. The simulated ones would know at once.
      shells.clock.after(DELAY_MS, link.break());
      const seen = [begin("east"), begin("west")].map(async (started) => (await started).nodes().length);
      expect(await shells.until(Promise.all(seen))).toEqual(isEnough ? [2, 2] : [1, 1]);
    },
  );

  test.each(around(15_000, 12_000, "no node", "a node"))(
    "a 15 s outage marks %s down if the grace period is %i ms",
    async (_label, ms, isEnough) => {
      const { link, shells, startBoth } = twoRegions({ failureDetection: { busGraceMs: ms } });
      const { east, west } = await startBoth();
      shells.clock.after(15_000, link.break());
      let isUp = true;
      for (let passedMs = 0; passedMs < 25_000; passedMs += 100) {
        await shells.run(100);
        isUp &&= [east, west].every((node) => node.nodes().length === 2);
      }
      expect(isUp).toBe(isEnough);
    },
  );

  test.each(around(5 * ROUND_TRIP_MS, ROUND_TRIP_MS, "all calls succeed", "some calls fail"))(
    "%s while objects move between nodes if the call timeout is %i ms",
    async (_label, ms, isEnough) => {
      const { shells, startBoth } = twoRegions({ limits: { callMs: ms } });
      const { east, west } = await startBoth();
      const Counter = defineObject("counter", {
        state: () => 0,
        calls: { add: (self) => (self.state += 1) },
      });
      east.host(Counter);
      await shells.until(
        Promise.all(times(10, (key) => east.object(Counter, `${key}`, { timeoutMs: 30_000 }).add())),
      );
      west.host(Counter);
      await shells.run(4_000);
      const drained = east.drain();
      const calls: Promise<boolean>[] = [];
      for (let index = 0; index < 100; index += 1) {
        const call = west.object(Counter, `${index % 10}`).add();
        calls.push(call.then(Boolean, () => false));
        await shells.run(100);
      }
      await shells.until(drained);
      expect((await shells.until(Promise.all(calls))).every(Boolean)).toBe(isEnough);
    },
  );

  test.each(around(15 * ROUND_TRIP_MS, 5 * ROUND_TRIP_MS, "reaches", "does not reach"))(
    "a hung singleton's state %s its successor if the drain timeout is %i ms",
    async (_label, ms, isEnough) => {
      const { shells, startBoth } = twoRegions({ limits: { drainMs: ms } });
      const { east, west } = await startBoth();
      let received: string | undefined;
      east.singleton("job", () => ({ handle: () => new Promise(() => undefined), stop: () => "state" }));
      await shells.run(5_000);
      west.singleton<string>("job", ({ handed }) => {
        received = handed;
      });
      east.send({ name: "job" }, "hang");
      await shells.run(5_000);
      await shells.until(east.drain());
      await shells.run(10_000);
      expect(received).toBe(isEnough ? "state" : undefined);
    },
  );

  test.each(around(4.1 * ROUND_TRIP_MS, 2.5 * ROUND_TRIP_MS, "can", "cannot"))(
    "a node %s hold a lease whose TTL is %i ms",
    async (_label, ms, isEnough) => {
      const shells = new Shells("distant leases");
      const leases = new MemoryLeases({
        clock: shells.clock,
        random: new SeededRandom("distant leases"),
        delayMs: { min: DELAY_MS, max: DELAY_MS },
        settings: { ttlMs: ms },
      });
      const node = await shells.start("node", { leases });
      const registered = node.strictNames.register("name", node.spawn(), { timeoutMs: 30_000 });
      const lease = await shells.until(registered.catch(() => undefined));
      await shells.run(3 * ms);
      expect(lease?.isHeld() === true).toBe(isEnough);
    },
  );
});
