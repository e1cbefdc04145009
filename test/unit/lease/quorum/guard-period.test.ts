import { describe, expect, test } from "vitest";
import type { SimulatedLeaseClient } from "../../../../tools/sim/leases/client.ts";
import { LeaseScenario } from "../scenario.ts";

const TTL_MS = 10_000;
/** Length of a server's guard period with the default settings. */
const GUARD_MS = 10_350;

/** Ways to get a node whose servers are all in their guard period. */
const guardedStarts: readonly (readonly [string, (world: LeaseScenario) => SimulatedLeaseClient])[] = [
  [
    "were idle for two TTLs",
    (world) => {
      const earlier = world.startNode();
      world.take(earlier, "x");
      earlier.crash();
      world.advanceTimeBy(2 * TTL_MS);
      return world.startNode();
    },
  ],
  [
    "were just started",
    (world) => {
      for (const server of world.servers.keys()) world.restartServer(server, "lost");
      return world.startNode();
    },
  ],
];

describe("the startup delay of lease servers", () => {
  test.each(guardedStarts)(
    "a request with a long timeout succeeds after the delay (servers %s)",
    (_, begin) => {
      const world = new LeaseScenario({ nodes: 0 });
      const node = begin(world);
      const beganMs = world.nowMs;
      const asked = [
        world.acquire(node, "y", { timeoutMs: 1.5 * TTL_MS }),
        world.acquire(node, "z", { timeoutMs: 1.5 * TTL_MS, wait: true }),
        world.lookup(node, "y", 1.5 * TTL_MS),
      ];
      for (const each of asked) {
        world.advanceTimeBy(1.5 * TTL_MS, () => each.outcome !== undefined);
        expect(each.outcome?.kind).toMatch(/granted|found/);
        expect(each.endedMs - beganMs).toBeGreaterThanOrEqual(TTL_MS);
        expect(each.endedMs - beganMs).toBeLessThan(GUARD_MS + 500);
      }
    },
  );

  test.each(guardedStarts)("a request with a short timeout fails fast (servers %s)", (_, begin) => {
    const world = new LeaseScenario({ nodes: 0 });
    const node = begin(world);
    const beganMs = world.nowMs;
    for (const asked of [world.acquire(node, "y"), world.lookup(node, "y")]) {
      const refusal = world.refused(asked);
      expect(refusal).toMatchObject({ kind: "noQuorum", reached: 0, needed: 2, keptOut: 3 });
      const { keptOutMs } = refusal as { keptOutMs: number };
      expect(Math.abs(beganMs + GUARD_MS - asked.endedMs - keptOutMs)).toBeLessThan(100);
      expect(asked.endedMs - beganMs).toBeLessThan(TTL_MS / 2);
    }
  });

  test("a request fails fast if too few servers would be reachable even after the delay", () => {
    const world = new LeaseScenario();
    const a = world.node(0);
    world.take(a, "x");
    world.restartServer(0, "kept");
    world.cutLink(a, 1);
    world.cutLink(a, 2);
    world.advanceTimeBy(TTL_MS / 3);
    const beganMs = world.nowMs;
    const asked = world.acquire(a, "y", { timeoutMs: 60_000 });
    expect(world.refused(asked)).toMatchObject({ kind: "noQuorum", keptOut: 1 });
    expect(asked.endedMs - beganMs).toBeLessThan(TTL_MS / 2);
  });

  test("a request fails if the servers are still not ready after their announced delay", () => {
    const world = new LeaseScenario({ nodes: 1 });
    const a = world.node(0);
    world.take(a, "x");
    for (const server of [0, 1]) world.restartServer(server, "lost");
    world.cutLink(a, 2);
    const first = world.acquire(a, "y", { timeoutMs: 60_000 });
    const beganMs = world.nowMs;
    expect(world.refused(first)).toMatchObject({ kind: "noQuorum", reached: 0, keptOut: 2, keptOutMs: 0 });
    expect(first.endedMs - beganMs).toBeLessThan(GUARD_MS + TTL_MS / 2);
    const laterMs = world.nowMs;
    const second = world.acquire(a, "y", { timeoutMs: 60_000 });
    expect(world.refused(second)).toMatchObject({ kind: "noQuorum", keptOut: 2, keptOutMs: 0 });
    expect(second.endedMs - laterMs).toBeLessThan(TTL_MS / 2);
  });
});
