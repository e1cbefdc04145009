import { expect, test } from "vitest";
import { LeaseScenario } from "../scenario.ts";

const TTL_MS = 10_000;
/** Just above a quarter of `ttlMs`. */
const SLOW_ROUND_TRIP_MS = 2_600;

/** Returns a cluster whose second node has measured a slow round trip to each server. */
function withDistantNode(): LeaseScenario {
  const world = new LeaseScenario({ settings: { ttlMs: TTL_MS }, delayMs: [0, 0] });
  for (const server of world.servers.keys())
    world.linkBetween(world.node(1), server).extraDelayMs = SLOW_ROUND_TRIP_MS / 2;
  world.advanceTimeBy(3 * TTL_MS);
  return world;
}

test("a timeout while another node holds the lease is not blamed on slow servers", () => {
  const world = withDistantNode();
  world.take(world.node(0), "x");
  const waiting = world.acquire(world.node(1), "x", { wait: true, timeoutMs: 2 * TTL_MS });
  expect(world.refused(waiting)).toEqual({ kind: "timeout" });
});

test("a lease lookup that times out on slow servers advises a longer ttlMs", () => {
  const world = withDistantNode();
  expect(world.refused(world.lookup(world.node(1), "free", TTL_MS / 2))).toMatchObject({
    kind: "noQuorum",
    reached: 0,
    slow: { servers: 3, roundTripMs: SLOW_ROUND_TRIP_MS, advisedTtlMs: 6 * SLOW_ROUND_TRIP_MS },
  });
});

test("a lease request that times out because the servers are out of memory reports that cause", () => {
  const world = new LeaseScenario({ settings: { ttlMs: TTL_MS } });
  world.shouldDeliverRequest = (node, server, { id, request }) => {
    if (request.kind !== "acquire" || server === 0) return true;
    const reply = { kind: "acquired", items: [{ kind: "full", reason: "out of memory" }] } as const;
    world.clock.after(1, () => node.enqueueInput({ kind: "reply", server, id, reply }));
    return false;
  };
  expect(world.refused(world.acquire(world.node(0), "x", { wait: true }))).toMatchObject({
    kind: "noQuorum",
    reached: 1,
    refusing: { servers: 2, reason: "out of memory" },
  });
});
