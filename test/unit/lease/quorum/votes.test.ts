import { describe, expect, test } from "vitest";
import { LeaseScenario } from "../scenario.ts";

const TTL_MS = 10_000;

describe("lease grants and renewals", () => {
  test("a lease stays held only while the servers that granted it keep renewing it", () => {
    // Servers 0 and 1 vote, but only servers 1 and 2 renew. The session on server 0 expires, and a rival wins servers 0
    // and 2.
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    world.shouldDeliverRequest = (node, server, { request }) =>
      !(node === a && server === 2 && (request.kind === "acquire" || request.kind === "attach"));
    const grant = world.take(a, "x");
    world.shouldDeliverRequest = (node, server, { request }) =>
      !(node === a && server === 0 && request.kind === "renew") &&
      !(node === a && server === 2 && (request.kind === "acquire" || request.kind === "attach"));
    world.cutLink(b, 1);
    const asked = world.acquire(b, "x", { wait: true, timeoutMs: 60_000 });
    world.advanceTimeBy(60_000, () => asked.outcome !== undefined);
    expect(world.holds(a, grant)).toBe(false);
    expect(world.granted(asked).token).toBeGreaterThan(grant.token);
  });

  test("lease grants from an ended session do not count for the client's next session", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    world.cutLink(a, 2);
    const grant = world.take(a, "x");
    // Server 0 does not hear from node a for a TTL, so node b wins servers 0 and 2. Then node a returns with a new
    // session.
    world.cutLink(a, 0);
    world.cutLink(b, 1);
    const asked = world.acquire(b, "x", { wait: true, timeoutMs: 60_000 });
    const next = world.granted(asked);
    world.healLink(a, 0);
    world.healLink(a, 2);
    world.advanceTimeBy(2 * TTL_MS);
    expect(world.holds(a, grant)).toBe(false);
    expect(world.holds(b, next)).toBe(true);
  });

  test("lease grants collected before a client's long pause do not count after the pause", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    const asked = world.acquire(a, "x", { timeoutMs: 60_000 });
    a.pauseProcess();
    world.advanceTimeBy(1.5 * TTL_MS);
    const grant = world.take(b, "x");
    a.resumeProcess();
    expect(world.refused(asked)).toMatchObject({ kind: "taken", vote: { token: grant.token } });
    expect(world.holds(b, grant)).toBe(true);
  });

  test("a lease is released if the replies that granted it were lost", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    world.linkBetween(a, 0).isDroppingReplies = true;
    world.linkBetween(a, 1).isDroppingReplies = true;
    const asked = world.acquire(a, "x", { timeoutMs: 3_000 });
    expect(world.refused(asked).kind).toMatch(/timeout|noQuorum/);
    world.linkBetween(a, 0).isDroppingReplies = false;
    world.linkBetween(a, 1).isDroppingReplies = false;
    world.advanceTimeBy(TTL_MS);
    expect(world.take(b, "x")).toBeDefined();
  });

  test("a lease server refuses acquire requests that arrive late from an earlier connection", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    const letGo = [0, 1, 2].map((server) => world.delayRequestsToServer(a, server));
    const asked = world.acquire(a, "x", { timeoutMs: 100 });
    world.refused(asked);
    for (const server of [0, 1, 2]) {
      world.linkBetween(a, server).delayedRequests = undefined;
      world.breakConnection(a, server);
    }
    world.advanceTimeBy(1_000);
    for (const go of letGo) go();
    world.advanceTimeBy(100);
    expect(world.take(b, "x")).toBeDefined();
  });
});

describe("late messages between lease clients and servers", () => {
  test("a delayed release does not clear the same node's newer lease", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    const first = world.take(a, "x");
    const letGo = [0, 1].map((server) => world.delayRequestsToServer(a, server));
    world.outcome(world.release(a, first));
    for (const server of [0, 1]) {
      world.linkBetween(a, server).delayedRequests = undefined;
      world.breakConnection(a, server);
    }
    const second = world.take(a, "x");
    for (const go of letGo) go();
    world.advanceTimeBy(1_000);
    expect(world.holds(a, second)).toBe(true);
    expect(world.refused(world.acquire(b, "x"))).toMatchObject({ kind: "taken" });
  });

  test("a paused node's lease request fails if another node acquired the lease during the pause", () => {
    const world = new LeaseScenario({ nodes: 3 });
    const [a, b, c] = [world.node(0), world.node(1), world.node(2)];
    // Makes the servers grant different tokens, because server 2 misses the latest ones.
    c.clock.stepWall(3_600_000);
    world.cutLink(c, 2);
    world.advanceTimeBy(2 * TTL_MS);
    world.outcome(world.release(c, world.take(c, "x")));
    let letGo: (() => void)[] = [];
    world.shouldDeliverRequest = (node, _server, { request }) => {
      if (node === a && request.kind === "confirm" && letGo.length === 0) {
        letGo = [0, 1, 2].map((server) => world.delayRequestsToServer(a, server));
      }
      return true;
    };
    world.cutLink(a, 1);
    const asked = world.acquire(a, "x", { timeoutMs: 60_000 });
    world.advanceTimeBy(100);
    expect(letGo).toHaveLength(3);
    a.pauseProcess();
    world.advanceTimeBy(1.2 * TTL_MS);
    const grant = world.take(b, "x");
    for (const go of letGo) go();
    world.advanceTimeBy(100);
    a.resumeProcess();
    expect(world.refused(asked)).toMatchObject({ kind: "taken" });
    expect(world.holds(b, grant)).toBe(true);
  });

  test("a lease granted after its request timed out is released at once", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    world.servers[0]?.pause();
    world.servers[1]?.pause();
    world.refused(world.acquire(a, "x", { timeoutMs: 1_000 }));
    world.servers[0]?.resume();
    world.servers[1]?.resume();
    world.advanceTimeBy(2_000);
    expect(world.take(b, "x")).toBeDefined();
  });
});
