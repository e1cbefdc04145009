import { describe, expect, test } from "vitest";
import { type Grant, LeaseScenario } from "../scenario.ts";

const TTL_MS = 10_000;

describe("contention for one name", () => {
  test.each([3, 5])(
    "16 nodes competing on %d lease servers each get the lease, without overlap or starvation",
    (servers) => {
      const world = new LeaseScenario({ servers, nodes: 16, delayMs: [0.1, 0.6] });
      const holdings: { readonly index: number; readonly askedMs: number; readonly fromMs: number }[] = [];
      let held = 0;
      let most = 0;
      const count = 4;
      let open = 16 * count;
      const go = (index: number, left: number): void => {
        if (left === 0) return;
        const node = world.node(index);
        const beganMs = world.nowMs;
        const asked = world.acquire(node, "x", { wait: true, timeoutMs: 60_000 });
        const poll = (): void => {
          if (asked.outcome === undefined) {
            world.clock.after(0.2, poll);
            return;
          }
          const grant = world.granted(asked);
          holdings.push({ index, askedMs: beganMs, fromMs: asked.endedMs });
          held += 1;
          most = Math.max(most, held);
          world.clock.after(1, () => {
            held -= 1;
            open -= 1;
            world.release(node, grant);
            go(index, left - 1);
          });
        };
        poll();
      };
      for (let index = 0; index < 16; index += 1) go(index, count);
      world.advanceTimeBy(60_000, () => open === 0);
      expect([open, most]).toEqual([0, 1]);
      expect(holdings).toHaveLength(16 * count);
      for (const { index, askedMs, fromMs } of holdings) {
        expect(fromMs - askedMs).toBeLessThan(2_000);
        const overtakings = new Map<number, number>();
        for (const other of holdings) {
          if (other.index === index || other.askedMs <= askedMs || other.fromMs >= fromMs) continue;
          overtakings.set(other.index, (overtakings.get(other.index) ?? 0) + 1);
        }
        // A contender that asks at almost the same moment may overtake once.
        expect(Math.max(0, ...overtakings.values())).toBeLessThanOrEqual(1);
      }
    },
  );

  test("exactly one of several competing nodes gets a lease, even when the servers' votes are split", () => {
    for (let seed = 0; seed < 20; seed += 1) {
      const world = new LeaseScenario({ servers: 5, nodes: 16, seed: `split ${seed}`, delayMs: [0.1, 5] });
      const asked = world.nodes.map((node) => world.acquire(node, "x"));
      const outcomes = asked.map((each) => world.outcome(each));
      expect(outcomes.filter(({ kind }) => kind === "granted")).toHaveLength(1);
      const refusals = outcomes.flatMap((outcome) =>
        outcome.kind === "refused" ? [outcome.refusal.kind] : [],
      );
      expect(refusals).toEqual(Array.from({ length: 15 }, () => "taken"));
    }
  });

  test("waiters get a lease in the order in which they asked", () => {
    const world = new LeaseScenario({ nodes: 6 });
    let grant: Grant = world.take(world.node(0), "x");
    const asked = [4, 2, 5, 1, 3].map((index) => {
      const each = world.acquire(world.node(index), "x", { wait: true, timeoutMs: 60_000 });
      world.advanceTimeBy(50);
      return { index, each };
    });
    let last = world.node(0);
    for (const { each, index } of asked) {
      world.release(last, grant);
      grant = world.granted(each);
      last = world.node(index);
    }
  });

  test("a node that crashes while waiting for a lease does not block the nodes queued behind it", () => {
    const world = new LeaseScenario({ nodes: 3 });
    const grant = world.take(world.node(0), "x");
    world.acquire(world.node(1), "x", { wait: true, timeoutMs: 60_000 });
    world.advanceTimeBy(1_000);
    const second = world.acquire(world.node(2), "x", { wait: true, timeoutMs: 60_000 });
    world.advanceTimeBy(1_000);
    world.node(1).crash();
    const releasedMs = world.nowMs;
    world.release(world.node(0), grant);
    world.granted(second);
    expect(second.endedMs - releasedMs).toBeLessThan(2_000);
  });

  test("the next node waiting for a lease gets it by polling if the release notification is lost", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    const grant = world.take(a, "x");
    const asked = world.acquire(b, "x", { wait: true, timeoutMs: 60_000 });
    world.advanceTimeBy(1_000);
    world.setNodePairBlocked(a, b, true);
    const releasedMs = world.nowMs;
    world.release(a, grant);
    world.granted(asked);
    expect(asked.endedMs - releasedMs).toBeLessThan(600);
  });

  test("the next node waiting for a lease gets it within a few round trips of its release", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    const grant = world.take(a, "x");
    const asked = world.acquire(b, "x", { wait: true, timeoutMs: 60_000 });
    world.advanceTimeBy(1_000);
    const releasedMs = world.nowMs;
    world.release(a, grant);
    world.granted(asked);
    expect(asked.endedMs - releasedMs).toBeLessThan(15);
  });

  test("a node that stops waiting for a lease is removed from the wait queue", () => {
    const world = new LeaseScenario({ nodes: 3 });
    const [a, b, c] = [world.node(0), world.node(1), world.node(2)];
    const grant = world.take(a, "x");
    const gone = world.acquire(b, "x", { wait: true, timeoutMs: 2_000 });
    world.advanceTimeBy(100);
    const asked = world.acquire(c, "x", { wait: true, timeoutMs: 60_000 });
    expect(world.refused(gone)).toEqual({ kind: "timeout" });
    world.advanceTimeBy(100);
    const releasedMs = world.nowMs;
    world.release(a, grant);
    world.granted(asked);
    expect(asked.endedMs - releasedMs).toBeLessThan(15);
  });

  test("two waiters on the same node each get the lease in turn", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    const grant = world.take(a, "x");
    const asked = [b, b, a].map((node) => {
      const each = world.acquire(node, "x", { wait: true, timeoutMs: 60_000 });
      world.advanceTimeBy(50);
      return each;
    });
    world.release(a, grant);
    let last = b;
    for (const [index, each] of asked.entries()) {
      const next = world.granted(each);
      last = index === 2 ? a : b;
      world.release(last, next);
    }
  });

  test("waiting for thousands of leases needs only a few requests", () => {
    const world = new LeaseScenario({ nodes: 2 });
    const [a, b] = [world.node(0), world.node(1)];
    const names = Array.from({ length: 2_000 }, (_, index) => `x${index}`);
    for (const name of names) world.take(a, name);
    const asked = names.map((name) => world.acquire(b, name, { wait: true, timeoutMs: 120_000 }));
    world.advanceTimeBy(5_000);
    let looks = 0;
    world.shouldDeliverRequest = (node, _server, { request }) => {
      if (node === b && request.kind === "acquire") looks += request.items.length;
      return true;
    };
    world.advanceTimeBy(10_000);
    // Each waiter polls the three servers once every two seconds.
    expect(looks).toBeLessThan(3 * names.length * 6);
    expect(looks).toBeGreaterThan(3 * names.length * 3);
    a.crash();
    const crashedMs = world.nowMs;
    world.advanceTimeBy(TTL_MS + 1_000, () => asked.every(({ outcome }) => outcome !== undefined));
    for (const each of asked) world.granted(each);
    expect(world.nowMs - crashedMs).toBeLessThan(TTL_MS + 1_000);
  });

  test("all leases of a crashed node can be acquired after one TTL", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    const names = Array.from({ length: 500 }, (_, index) => `name ${index}`);
    for (const each of names.map((name) => world.acquire(a, name))) world.granted(each);
    a.crash();
    const asked = names.map((name) => world.acquire(b, name, { wait: true, timeoutMs: 60_000 }));
    world.advanceTimeBy(1.5 * TTL_MS);
    expect(asked.filter(({ outcome }) => outcome?.kind === "granted")).toHaveLength(500);
  });

  test("a node that closes frees all its leases with one request to each server", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    for (const name of ["x", "y", "z"]) world.take(a, name);
    const before = world.effects.length;
    a.enqueueInput({ kind: "close" });
    expect(
      world.effects.slice(before).map(({ effect }) => effect.kind === "send" && effect.request.kind),
    ).toEqual(["close", "close", "close"]);
    expect(a.stateMachine.deadlineMs).toBeUndefined();
    world.advanceTimeBy(10);
    for (const name of ["x", "y", "z"]) world.take(b, name);
  });
});
