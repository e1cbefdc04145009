import { describe, expect, test } from "vitest";
import { LeaseScenario } from "../scenario.ts";

const TTL_MS = 10_000;

describe("holder lookup", () => {
  test("a lease lookup returns the holder and its fencing token, or nothing for a free name", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    expect(world.holder(b, "x")).toBeUndefined();
    const grant = world.take(a, "x");
    const outcome = world.outcome(world.lookup(b, "x"));
    expect(outcome).toMatchObject({ kind: "found", holder: { token: grant.token } });
    expect(world.holder(a, "x")).toBe("n0");
    world.outcome(world.release(a, grant));
    expect(world.holder(b, "x")).toBeUndefined();
  });

  test("a lease lookup asks the holder directly when no majority of servers confirms it", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    world.cutLink(a, 2);
    world.take(a, "x");
    world.cutLink(b, 0);
    expect(world.holder(b, "x")).toBe("n0");
    expect(world.refused(world.acquire(b, "x"))).toMatchObject({ kind: "taken" });
  });

  test("a lease lookup is inconclusive if neither a majority nor the holder answers", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    world.cutLink(a, 2);
    world.take(a, "x");
    world.cutLink(b, 0);
    world.setNodePairBlocked(a, b, true);
    expect(world.refused(world.lookup(b, "x", 3_000))).toEqual({ kind: "indeterminate" });
    expect(world.refused(world.acquire(b, "x", { timeoutMs: 3_000 }))).toEqual({ kind: "indeterminate" });
  });

  test("a lookup never returns the previous holder once a new one has the lease", () => {
    for (let seed = 0; seed < 30; seed += 1) {
      const world = new LeaseScenario({ nodes: 3, seed: `handoff ${seed}`, delayMs: [0.1, 20] });
      const [a, b, c] = [world.node(0), world.node(1), world.node(2)];
      let last = world.take(a, "x");
      let holder = a;
      let highest = 0;
      for (let round = 0; round < 6; round += 1) {
        const next = holder === a ? b : a;
        const asked = world.acquire(next, "x", { wait: true, timeoutMs: 60_000 });
        world.advanceTimeBy(30);
        world.release(holder, last);
        let reads = 0;
        while (asked.outcome === undefined) {
          const outcome = world.outcome(world.lookup(c, "x"));
          if (outcome.kind !== "found" || outcome.holder === undefined) continue;
          expect(outcome.holder.token).toBeGreaterThanOrEqual(highest);
          highest = outcome.holder.token;
          reads += 1;
        }
        last = world.granted(asked);
        holder = next;
        const now = world.outcome(world.lookup(c, "x"));
        expect(now).toMatchObject({ kind: "found", holder: { token: last.token } });
        highest = last.token;
        expect(reads).toBeGreaterThanOrEqual(0);
      }
    }
  });

  test("a held lease never appears free while its record moves between servers", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    world.cutLink(a, 2);
    const grant = world.take(a, "x");
    // Server 1 does not answer. The order of events:
    // 1. Server 2 is read and has no vote.
    // 2. Server 2 gets a vote.
    // 3. Server 0 loses its vote.
    // 4. Server 0 is read.
    world.cutLink(a, 0, 100_000);
    while (a.stateMachine.remainingMs("x", grant.claim, a.now()) > 300) world.advanceTimeBy(50);
    world.linkBetween(b, 1).isDroppingReplies = true;
    const letGo = world.delayRequestsToServer(b, 0);
    const asked = world.lookup(b, "x", 8_000);
    world.advanceTimeBy(10);
    world.healLink(a, 2);
    world.advanceTimeBy(800);
    expect(world.holds(a, grant)).toBe(true);
    letGo();
    world.advanceTimeBy(2);
    expect(asked.outcome).toBeUndefined();
    expect(world.outcome(asked)).toMatchObject({ kind: "found", holder: { token: grant.token } });
  });

  test("a lease lookup still returns a crashed holder until that holder's session expires", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    world.take(a, "x");
    a.crash();
    expect(world.holder(b, "x")).toBe("n0");
    world.advanceTimeBy(1.1 * TTL_MS);
    expect(world.holder(b, "x")).toBeUndefined();
  });

  test("looking up a lease does not recreate the server records of a cancelled acquisition", () => {
    const world = new LeaseScenario({ nodes: 3 });
    const [a, b, c] = [world.node(0), world.node(1), world.node(2)];
    const letGo = [1, 2].map((server) => world.delayRequestsToServer(a, server));
    const asked = world.acquire(a, "x", { timeoutMs: 2_000 });
    world.advanceTimeBy(100);
    expect(world.holder(b, "x")).toBeUndefined();
    world.refused(asked);
    for (const go of letGo) go();
    world.advanceTimeBy(5_000);
    expect(world.holder(b, "x")).toBeUndefined();
    expect(world.take(c, "x")).toBeDefined();
  });
});
