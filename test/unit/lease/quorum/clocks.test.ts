import { describe, expect, test } from "vitest";
import { QuorumCore } from "../../../../src/lease/quorum/core.ts";
import { DEFAULT_LEASE_SETTINGS, leaseTimes } from "../../../../src/lease/settings.ts";
import { LeaseScenario } from "../scenario.ts";

const TTL_MS = 10_000;

describe("clocks", () => {
  const { lifeMs } = leaseTimes({ ttlMs: TTL_MS, clockRateBound: 0.01, serverStepMs: 250 });

  test("a lease is timed from when its request was sent, not from the reply", () => {
    const world = new LeaseScenario({ nodes: 1, delayMs: [400, 400] });
    const a = world.node(0);
    world.advanceTimeBy(3_000);
    const grant = world.take(a, "x");
    let sentMs = 0;
    world.shouldDeliverRequest = (_node, server, { request }) => {
      if (request.kind === "renew") {
        sentMs = world.nowMs;
        world.linkBetween(a, server).isDroppingReplies = world.nowMs > 7_000;
      }
      return true;
    };
    world.advanceTimeBy(6_900 - world.nowMs);
    const lastMs = sentMs;
    expect(lastMs).toBeGreaterThan(4_000);
    world.advanceTimeBy(lastMs + lifeMs - world.nowMs - 1);
    expect(world.holds(a, grant)).toBe(true);
    world.advanceTimeBy(2);
    expect(world.holds(a, grant)).toBe(false);
    expect(world.lost(a)).toEqual(["x"]);
  });

  test.each([0.99, 1.01])(
    "a holder whose clock runs at %d times real speed stops using its lease before another node gets it",
    (rate) => {
      const world = new LeaseScenario();
      const [a, b] = [world.node(0), world.node(1)];
      a.clock.setRate(rate);
      a.rescheduleTimer();
      const grant = world.take(a, "x");
      const asked = world.acquire(b, "x", { wait: true, timeoutMs: 60_000 });
      world.advanceTimeBy(1_000);
      for (const server of [0, 1, 2]) world.cutLink(a, server, 100_000);
      world.granted(asked);
      expect(world.holds(a, grant)).toBe(false);
    },
  );

  test("a holder loses its lease after a system suspend that stopped its monotonic clock", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    const grant = world.take(a, "x");
    a.suspendHost();
    world.advanceTimeBy(1.5 * TTL_MS);
    const next = world.take(b, "x");
    expect(next.token).toBeGreaterThan(grant.token);
    a.wakeHostFromSuspend();
    expect(world.holds(a, grant)).toBe(false);
    expect(world.lost(a)).toEqual(["x"]);
  });

  test("a lease expires after a system suspend even if the holder's wall clock was set back earlier", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    const grant = world.take(a, "x");
    a.clock.stepWall(-3_600_000);
    world.advanceTimeBy(100);
    a.suspendHost();
    world.advanceTimeBy(1.5 * TTL_MS);
    const next = world.take(b, "x");
    a.wakeHostFromSuspend();
    expect(world.holds(a, grant)).toBe(false);
    expect(world.holds(b, next)).toBe(true);
  });

  test("frequent reads of a millisecond-resolution wall clock do not make a lease expire early", () => {
    const core = new QuorumCore({ owner: "n1", servers: 1, settings: DEFAULT_LEASE_SETTINGS });
    const look = (ms: number): void =>
      core.updateClock({ monotonicMs: ms, wallMs: Math.floor(1_000_000.7 + ms) });
    for (let ms = 0; ms <= 1_000; ms += 0.05) look(ms);
    expect(core.elapsedMs).toBeGreaterThan(999);
    expect(core.elapsedMs).toBeLessThan(1_003);
    // Simulates a suspend: only the wall clock advances.
    core.updateClock({ monotonicMs: 1_000.1, wallMs: 1_006_000 });
    expect(core.elapsedMs).toBeGreaterThan(5_990);
    // The wall clock steps back in small steps, and then the machine is suspended again.
    for (let step = 1; step <= 100; step += 1)
      core.updateClock({ monotonicMs: 1_000.1 + step, wallMs: 1_006_000 - 9 * step });
    const before = core.elapsedMs;
    core.updateClock({ monotonicMs: 1_100.2, wallMs: 1_006_100 });
    expect(core.elapsedMs - before).toBeGreaterThan(995);
  });

  test("a lease shows as lost right after the event loop stalls for one TTL", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    const grant = world.take(a, "x");
    a.pauseProcess();
    world.advanceTimeBy(1.2 * TTL_MS);
    const next = world.take(b, "x");
    // Checked in the same turn in which the node resumes, before any timer or socket event.
    expect(a.stateMachine.remainingMs("x", grant.claim, a.now())).toBe(0);
    const before = world.effects.length;
    a.resumeProcess();
    expect(world.effects[before]?.effect).toMatchObject({ kind: "lost", name: "x" });
    expect(world.holds(b, next)).toBe(true);
  });

  test("repeated backward steps of the wall clock do not extend a lease", () => {
    const world = new LeaseScenario();
    const a = world.node(0);
    const grant = world.take(a, "x");
    for (const server of [0, 1, 2]) world.cutLink(a, server, 100_000);
    for (let second = 0; second < 10; second += 1) {
      a.clock.stepWall(-1_000);
      world.advanceTimeBy(1_000);
    }
    expect(world.holds(a, grant)).toBe(false);
    expect(world.lost(a)).toEqual(["x"]);
  });

  test.each([TTL_MS, -TTL_MS])("a lease server pauses granting when its clock jumps by %d ms", (byMs) => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    world.cutLink(a, 2);
    const grant = world.take(a, "x");
    world.servers[0]?.clock.stepWall(byMs);
    const asked = world.acquire(b, "x", { wait: true, timeoutMs: 100_000 });
    world.advanceTimeBy(100_000, () => asked.outcome !== undefined || !world.holds(a, grant));
    expect(asked.outcome?.kind).not.toBe("granted");
    // Setting the server's clock back expires no session, so the holder keeps renewing.
    expect(world.holds(a, grant)).toBe(byMs < 0);
    world.healLink(a, 2);
    world.advanceTimeBy(3 * TTL_MS);
    const later = world.take(b, `y ${byMs}`);
    expect(world.holds(b, later)).toBe(true);
  });

  test("a jump of a lease server's clock within the allowed tolerance has no effect on leases", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    const grant = world.take(a, "x");
    const asked = world.acquire(b, "x", { wait: true, timeoutMs: 100_000 });
    for (const server of world.servers) server.clock.stepWall(249);
    world.advanceTimeBy(2 * TTL_MS);
    expect(world.holds(a, grant)).toBe(true);
    for (const server of world.servers) server.clock.stepWall(249);
    for (const server of [0, 1, 2]) world.cutLink(a, server, 100_000);
    world.granted(asked);
    expect(world.holds(a, grant)).toBe(false);
    expect(world.warnings()).toEqual([]);
  });

  test("a small clock jump on a lease server causes a warning, and the holder keeps its lease", () => {
    const world = new LeaseScenario();
    const a = world.node(0);
    const grant = world.take(a, "x");
    world.servers[1]?.clock.stepWall(1_000);
    world.advanceTimeBy(TTL_MS);
    expect(world.warnings().filter((message) => /jumped ahead by (9|10)\d\d ms/.test(message))).not.toEqual(
      [],
    );
    expect(world.holds(a, grant)).toBe(true);
    expect(world.sent(a, "attach")).toBe(1);
  });
});
