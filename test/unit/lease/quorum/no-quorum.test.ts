import { expect, test } from "vitest";
import { leaseTimes } from "../../../../src/lease/settings.ts";
import type { SimulatedLeaseClient } from "../../../../tools/sim/leases/client.ts";
import { LeaseScenario } from "../scenario.ts";

const TTL_MS = 15_000;
const { requestMs } = leaseTimes({ ttlMs: TTL_MS, clockRateBound: 0.01, serverStepMs: 0 });
/** The documented time until a command fails, plus half a second for failure replies that arrive late. */
const FAILURE_MS = TTL_MS / 3 + 500;

/** Makes servers answer each request with a delayed failure, as with a leaderless log or a full disk. */
function fail(world: LeaseScenario, servers: readonly number[]): void {
  world.shouldDeliverRequest = (node, server, { id }) => {
    if (!servers.includes(server)) return true;
    world.clock.after(300, () =>
      node.enqueueInput({ kind: "reply", server, id, reply: { kind: "failed", message: "no leader" } }),
    );
    return false;
  };
}

/** Drops all requests to these servers, but keeps the connections open. */
function silence(world: LeaseScenario, servers: readonly number[]): void {
  world.shouldDeliverRequest = (_node, server) => !servers.includes(server);
}

const STORES = [
  { servers: 1, broken: [0], reached: 0, needed: 1 },
  { servers: 3, broken: [0, 2], reached: 1, needed: 2 },
];

function setUp({ servers }: (typeof STORES)[number]): { world: LeaseScenario; node: SimulatedLeaseClient } {
  const world = new LeaseScenario({ servers, settings: { ttlMs: TTL_MS } });
  return { world, node: world.node(0) };
}

test.each(STORES)(
  "a lease request fails early when too many servers return errors (servers: $servers)",
  (store) => {
    const { world, node } = setUp(store);
    const noQuorum = { kind: "noQuorum", reached: store.reached, needed: store.needed };
    fail(world, store.broken);
    // First while the session is still alive, then after it has expired.
    for (const pauseMs of [0, 2 * TTL_MS]) {
      world.advanceTimeBy(pauseMs);
      const begunMs = world.nowMs;
      const asked = [
        world.lookup(node, "x", 60_000),
        world.acquire(node, "x", { timeoutMs: 60_000 }),
        world.acquire(node, "y", { timeoutMs: 60_000 }),
      ];
      for (const each of asked) {
        expect(world.refused(each)).toMatchObject(noQuorum);
        expect(each.endedMs - begunMs).toBeLessThanOrEqual(FAILURE_MS);
      }
      const waiting = world.acquire(node, "x", { wait: true, timeoutMs: 20_000 });
      expect(world.refused(waiting)).toMatchObject(noQuorum);
    }
    // The failed commands send no further requests.
    const before = world.sent(node, "read") + world.sent(node, "acquire");
    world.advanceTimeBy(60_000);
    expect(world.sent(node, "read") + world.sent(node, "acquire")).toBe(before);
    world.shouldDeliverRequest = () => true;
    world.take(node, "x", { wait: true, timeoutMs: 60_000 });
  },
);

test.each(STORES)(
  "a lease request reports a missing quorum when servers are silent (servers: $servers)",
  (store) => {
    const { world, node } = setUp(store);
    const noQuorum = { kind: "noQuorum", reached: store.reached, needed: store.needed };
    silence(world, store.broken);
    for (const timeoutMs of [400, 60_000]) {
      const begunMs = world.nowMs;
      const asked = [
        world.lookup(node, "x", timeoutMs),
        world.acquire(node, "x", { timeoutMs }),
        world.acquire(node, "y", { timeoutMs: Math.min(timeoutMs, 20_000), wait: true }),
      ];
      for (const each of asked) expect(world.refused(each)).toMatchObject(noQuorum);
      expect(Math.max(...asked.slice(0, 2).map(({ endedMs }) => endedMs)) - begunMs).toBeLessThanOrEqual(
        Math.min(timeoutMs, TTL_MS / 3 + requestMs),
      );
    }
  },
);

test("nodes competing for a lease still get it when one of three lease servers returns errors", () => {
  const world = new LeaseScenario({ nodes: 2, settings: { ttlMs: TTL_MS }, delayMs: [0.1, 20] });
  fail(world, [0]);
  for (let name = 0; name < 40; name += 1) {
    const both = world.nodes.map((node) => world.acquire(node, `${name}`, { timeoutMs: 8_000 }));
    const outcomes = both.map((asked) => world.outcome(asked));
    expect(outcomes.filter(({ kind }) => kind === "granted")).toHaveLength(1);
  }
});
