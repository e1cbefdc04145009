import { describe, expect, test } from "vitest";
import {
  ITEMS_PER_REQUEST,
  MAX_CONCURRENT_BALLOTS,
  MAX_PENDING_RELEASES,
} from "../../../../src/lease/limits.ts";
import type { SimulatedLeaseClient } from "../../../../tools/sim/leases/client.ts";
import { type Grant, LeaseScenario } from "../scenario.ts";

const TTL_MS = 10_000;

function takeMany(world: LeaseScenario, node: SimulatedLeaseClient, count: number): readonly Grant[] {
  const grants: Grant[] = [];
  while (grants.length < count) {
    const size = Math.min(MAX_CONCURRENT_BALLOTS, count - grants.length);
    const asked = Array.from({ length: size }, (_, index) =>
      world.acquire(node, `x${grants.length + index}`),
    );
    for (const each of asked) grants.push(world.granted(each));
  }
  return grants;
}

describe("majority leases", () => {
  test("a lease is acquired in one round trip, and held as long as its sessions are renewed", () => {
    const world = new LeaseScenario();
    const a = world.node(0);
    const grant = world.take(a, "x");
    expect(world.sent(a, "acquire")).toBe(3);
    world.advanceTimeBy(60_000);
    expect(world.holds(a, grant)).toBe(true);
    expect([world.sent(a, "confirm"), world.sent(a, "attach")]).toEqual([0, 0]);
    expect(world.lost(a)).toEqual([]);
  });

  test("a second request for a held lease is refused, and the refusal identifies the holder", () => {
    const world = new LeaseScenario();
    const grant = world.take(world.node(0), "x");
    const refusal = world.refused(world.acquire(world.node(1), "x"));
    expect(refusal).toMatchObject({ kind: "taken", vote: { token: grant.token } });
    expect(world.refused(world.acquire(world.node(0), "x"))).toMatchObject({ kind: "taken" });
    expect(world.holds(world.node(0), grant)).toBe(true);
  });

  test("a released lease can be acquired again, with a higher fencing token", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    const first = world.take(a, "x");
    const released = world.release(a, first);
    expect(world.holds(a, first)).toBe(false);
    expect(world.outcome(released)).toEqual({ kind: "released", command: 2, confirmed: true });
    const second = world.take(b, "x");
    expect(second.token).toBeGreaterThan(first.token);
    expect(world.outcome(world.release(a, first))).toMatchObject({ confirmed: false });
    expect(world.holds(b, second)).toBe(true);
  });

  test("a node releases many leases with one request per lease server", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    const grants = Array.from({ length: 200 }, (_, index) => world.take(a, `x${index}`));
    const before = world.sent(a, "release");
    const asked = world.releaseAll(a, grants);
    expect(world.sent(a, "release") - before).toBe(3);
    expect(grants.some((grant) => world.holds(a, grant))).toBe(false);
    expect(world.outcome(asked)).toMatchObject({ kind: "released", confirmed: true });
    for (const { name } of grants.slice(0, 5)) world.take(b, name);
  });

  test("releasing very many leases at once does not cost a node its other leases", () => {
    const world = new LeaseScenario({ nodes: 2 });
    const a = world.node(0);
    const other = world.take(a, "of another process");
    const grants = takeMany(world, a, MAX_PENDING_RELEASES + 1);
    const before = world.sent(a, "release");
    const asked = world.releaseAll(a, grants);
    expect(asked.outcome).toBeUndefined();
    expect(world.outcome(asked)).toMatchObject({ confirmed: true });
    expect(world.sent(a, "release") - before).toBe(3 * Math.ceil(grants.length / ITEMS_PER_REQUEST));
    expect([world.holds(a, other), world.lost(a), world.sent(a, "close")]).toEqual([true, [], 0]);
  });

  test("a stalled node reports all its lost leases before releasing any", () => {
    const world = new LeaseScenario({ nodes: 1 });
    const a = world.node(0);
    const grants = takeMany(world, a, 2_000);
    a.pauseProcess();
    world.advanceTimeBy(1.1 * TTL_MS);
    world.effects.length = 0;
    a.resumeProcess();
    const kinds = world.effects.map(({ effect }) => effect.kind);
    expect(kinds.slice(0, grants.length).every((kind) => kind === "lost")).toBe(true);
    expect(world.lost(a)).toHaveLength(grants.length);
    world.advanceTimeBy(TTL_MS);
    expect(world.sent(a, "release")).toBeLessThanOrEqual(3 * Math.ceil(grants.length / ITEMS_PER_REQUEST));
  });

  test("a node renews all its leases with one periodic request per server", () => {
    const world = new LeaseScenario({ nodes: 1 });
    const a = world.node(0);
    const asked = Array.from({ length: 1_000 }, (_, index) => world.acquire(a, `name ${index}`));
    for (const each of asked) world.granted(each);
    const renewals = world.sent(a, "renew");
    const all = world.effects.length;
    world.advanceTimeBy(10 * TTL_MS);
    expect(world.sent(a, "renew") - renewals).toBeLessThanOrEqual(3 * 31);
    expect(world.effects.length - all).toBe(world.sent(a, "renew") - renewals);
    expect(a.stateMachine.size).toBe(1_000);
  });

  test("a lease survives successive outages of different servers", () => {
    const world = new LeaseScenario();
    const a = world.node(0);
    world.cutLink(a, 2);
    const grant = world.take(a, "x");
    world.healLink(a, 2);
    world.advanceTimeBy(TTL_MS);
    world.cutLink(a, 0);
    world.advanceTimeBy(3 * TTL_MS);
    expect(world.holds(a, grant)).toBe(true);
    world.healLink(a, 0);
    world.advanceTimeBy(TTL_MS);
    world.cutLink(a, 1);
    world.advanceTimeBy(3 * TTL_MS);
    expect(world.holds(a, grant)).toBe(true);
  });

  test("a lease is granted as soon as a majority has voted, however slow the other servers are", () => {
    const world = new LeaseScenario();
    const a = world.node(0);
    world.linkBetween(a, 1).extraDelayMs = 500;
    const asked = world.acquire(a, "x");
    const beganMs = world.nowMs;
    world.granted(asked);
    expect(asked.endedMs - beganMs).toBeLessThan(10);
    // The vote of the slow server counts too.
    world.advanceTimeBy(2_500);
    world.linkBetween(a, 1).extraDelayMs = 0;
    world.cutLink(a, 0);
    world.advanceTimeBy(3 * TTL_MS);
    expect(a.stateMachine.size).toBe(1);
    expect(world.sent(a, "attach")).toBe(0);
  });

  test("all lease servers store the same fencing token even if the node's wall clock is a year off", () => {
    const world = new LeaseScenario({ nodes: 3 });
    world.node(1).clock.stepWall(365 * 86_400_000);
    world.node(2).clock.stepWall(-365 * 86_400_000);
    world.advanceTimeBy(TTL_MS);
    const tokens = [1, 2, 0, 2].map((index) => {
      const node = world.node(index);
      const grant = world.take(node, "x");
      world.outcome(world.release(node, grant));
      return grant.token;
    });
    expect(tokens).toEqual([...tokens].sort((left, right) => left - right));
    expect(new Set(tokens).size).toBe(4);
  });

  test("when servers grant different fencing tokens, a majority stores the higher one", () => {
    const world = new LeaseScenario({ nodes: 3 });
    const [a, b] = [world.node(0), world.node(1)];
    a.clock.stepWall(3_600_000);
    world.cutLink(a, 2);
    world.advanceTimeBy(2 * TTL_MS);
    const first = world.take(a, "x");
    world.outcome(world.release(a, first));
    world.cutLink(b, 0);
    const second = world.take(b, "x");
    expect(world.sent(b, "confirm")).toBeGreaterThan(0);
    expect(second.token).toBeGreaterThan(first.token);
    world.outcome(world.release(b, second));
    // Server 0 has not seen the second token, and the first was higher than any token derived from a wall clock.
    const c = world.node(2);
    world.cutLink(c, 1);
    expect(world.take(c, "x").token).toBeGreaterThan(second.token);
  });

  test("a cancelled lease request releases the grants that it has already collected from servers", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    const asked = world.acquire(a, "x");
    a.enqueueInput({ kind: "cancel", command: asked.command });
    world.advanceTimeBy(100);
    expect(asked.outcome).toBeUndefined();
    expect(world.take(b, "x")).toBeDefined();
  });
});

describe("an unreachable majority", () => {
  test("lease requests fail in time when no majority of servers is reachable", () => {
    const world = new LeaseScenario();
    const a = world.node(0);
    world.cutLink(a, 0);
    world.cutLink(a, 1);
    const beganMs = world.nowMs;
    const asked = [
      world.acquire(a, "x"),
      world.lookup(a, "x"),
      world.acquire(a, "y", { timeoutMs: 500 }),
      world.acquire(a, "z", { wait: true, timeoutMs: 7_000 }),
    ];
    for (const each of asked) {
      expect(world.refused(each)).toEqual({
        kind: "noQuorum",
        reached: 1,
        needed: 2,
        keptOut: 0,
        keptOutMs: 0,
      });
    }
    expect(asked.map(({ endedMs }) => Math.round((endedMs - beganMs) / 100))).toEqual([33, 33, 5, 70]);
  });

  test("a node that has just started waits for a majority of lease servers to become reachable", () => {
    const world = new LeaseScenario();
    const asked = world.acquire(world.startNode(), "x");
    expect(world.granted(asked).token).toBeGreaterThan(0);
  });

  test("a holder that cannot reach a majority loses its leases before another node can acquire them", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    const grant = world.take(a, "x");
    const asked = world.acquire(b, "x", { wait: true, timeoutMs: 60_000 });
    let overlapped = false;
    world.afterStateTransition = () => {
      const other = asked.outcome?.kind === "granted" ? asked.outcome.grant : undefined;
      overlapped ||= other !== undefined && world.holds(a, grant) && world.holds(b, other);
    };
    world.advanceTimeBy(1_000);
    for (const server of [0, 1, 2]) world.cutLink(a, server, 100_000);
    const next = world.granted(asked);
    expect(next.token).toBeGreaterThan(grant.token);
    expect(world.lost(a)).toEqual(["x"]);
    const lostMs = world.effects.find(({ effect }) => effect.kind === "lost")?.atMs ?? Number.NaN;
    expect(lostMs).toBeLessThan(asked.endedMs);
    expect(overlapped).toBe(false);
  });

  test("a lost lease stays lost when a majority of servers becomes reachable again", () => {
    const world = new LeaseScenario();
    const a = world.node(0);
    const grant = world.take(a, "x");
    for (const server of [0, 1, 2]) world.cutLink(a, server);
    world.advanceTimeBy(1.5 * TTL_MS);
    for (const server of [0, 1, 2]) world.healLink(a, server);
    world.advanceTimeBy(TTL_MS);
    expect(world.holds(a, grant)).toBe(false);
    expect(world.holder(world.node(1), "x")).toBeUndefined();
    expect(world.take(a, "x").token).toBeGreaterThan(grant.token);
  });

  test("two nodes that reach different majorities cannot hold the same lease", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    world.cutLink(a, 2);
    world.cutLink(b, 0);
    const grant = world.take(a, "x");
    expect(world.refused(world.acquire(b, "x"))).toMatchObject({ kind: "taken" });
    world.advanceTimeBy(5 * TTL_MS);
    expect(world.refused(world.acquire(b, "x"))).toMatchObject({ kind: "taken" });
    expect(world.holds(a, grant)).toBe(true);
  });
});
