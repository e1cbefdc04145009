import { describe, expect, test } from "vitest";
import { type Grant, LeaseScenario } from "../scenario.ts";

const TTL_MS = 10_000;
/** Longer than the guard period of a server that may have lost data. */
const GUARD_MS = 11_000;

describe("recovery from server data loss", () => {
  test("lease servers that have never been used are available at once", () => {
    const world = new LeaseScenario();
    const asked = world.acquire(world.startNode(), "x");
    world.granted(asked);
    expect(asked.endedMs).toBeLessThan(500);
    expect(world.warnings()).toEqual([]);
  });

  test("lease servers that have never been used grant nothing until all of them answer", () => {
    const world = new LeaseScenario({ nodes: 0 });
    let isReachable = false;
    world.shouldDeliverRequest = (_node, server) => server !== 0 || isReachable;
    const asked = world.acquire(world.startNode(), "x", { wait: true, timeoutMs: 120_000 });
    world.advanceTimeBy(3 * GUARD_MS);
    expect(asked.outcome).toBeUndefined();
    isReachable = true;
    world.granted(asked);
  });

  test("brand-new lease servers become available even if most of their initialization requests are lost", () => {
    const world = new LeaseScenario({ nodes: 0 });
    const unheard = new Set([1, 2]);
    world.shouldDeliverRequest = (_node, server, { request }) =>
      request.kind !== "recover" || !unheard.delete(server);
    const asked = world.acquire(world.startNode(), "x", { wait: true, timeoutMs: 30_000 });
    world.granted(asked);
    expect(unheard.size).toBe(0);
    expect(asked.endedMs).toBeLessThan(5_000);
    expect(world.warnings()).toEqual([]);
  });

  test.each(["kept", "older", "lost"] as const)(
    "a lease never has two holders after a lease server restarts (server data: %s)",
    (data) => {
      const world = new LeaseScenario();
      const [a, b] = [world.node(0), world.node(1)];
      world.cutLink(a, 2);
      world.servers[0]?.saveSnapshot();
      const grant = world.take(a, "x");
      world.restartServer(0, data);
      // The holder has the votes of servers 0 and 1. Server 0 has restarted, and servers 0 and 2 would be a majority
      // too.
      world.cutLink(b, 1);
      const asked = world.acquire(b, "x", { wait: true, timeoutMs: 60_000 });
      let overlapped = false;
      world.afterStateTransition = () => {
        const other = asked.outcome?.kind === "granted" ? asked.outcome.grant : undefined;
        overlapped ||= other !== undefined && world.holds(a, grant) && world.holds(b, other);
      };
      world.advanceTimeBy(3 * TTL_MS);
      expect(overlapped).toBe(false);
      world.healLink(a, 2);
      world.healLink(b, 1);
      world.advanceTimeBy(TTL_MS);
      const later = world.take(b, "y");
      world.cutLink(b, 2);
      world.advanceTimeBy(3 * TTL_MS);
      expect(world.holds(b, later)).toBe(true);
    },
  );

  test("new fencing tokens exceed the tokens that a restarted lease server has forgotten", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    a.clock.stepWall(86_400_000);
    world.cutLink(a, 2);
    world.advanceTimeBy(TTL_MS);
    const grant = world.take(a, "x");
    world.outcome(world.release(a, grant));
    a.crash();
    world.restartServer(0, "lost");
    world.cutLink(b, 1);
    world.advanceTimeBy(2 * TTL_MS);
    // Only server 1 knows the token, and it cannot be reached. Server 0 has to wait for it.
    expect(world.refused(world.acquire(b, "x"))).toMatchObject({ kind: "noQuorum" });
    world.healLink(b, 1);
    world.advanceTimeBy(3 * TTL_MS);
    // A new node can learn the highest token only from these two servers.
    const c = world.startNode();
    world.cutLink(c, 1);
    expect(world.take(c, "x").token).toBeGreaterThan(grant.token);
  });

  test("a node restores its lease on a wiped server even if other leases have higher fencing tokens", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    const grant = world.take(a, "x");
    b.clock.stepWall(3_600_000);
    world.take(b, "y");
    world.restartServer(1, "lost");
    world.advanceTimeBy(GUARD_MS + TTL_MS);
    world.cutLink(a, 0);
    world.advanceTimeBy(3 * TTL_MS);
    expect(world.holds(a, grant)).toBe(true);
  });

  test("no lease is lost during a slow rolling restart of the lease servers", () => {
    const world = new LeaseScenario();
    const a = world.node(0);
    const grant = world.take(a, "x");
    for (const server of [0, 1, 2]) {
      world.restartServer(server, "lost");
      world.advanceTimeBy(GUARD_MS + TTL_MS);
    }
    expect(world.holds(a, grant)).toBe(true);
    expect(world.holder(world.node(1), "x")).toBe("n0");
    world.advanceTimeBy(3 * TTL_MS);
    expect(world.lost(a)).toEqual([]);
  });

  test("wiping a running lease server's data does not let another node take a held lease", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    world.cutLink(a, 2);
    const grant = world.take(a, "x");
    world.servers[0]?.eraseAllData();
    const other = world.acquire(b, "x", { wait: true, timeoutMs: 9_000 });
    expect(world.refused(other)).toEqual({ kind: "timeout" });
    world.advanceTimeBy(100);
    expect(world.holds(a, grant)).toBe(true);
    world.advanceTimeBy(3 * TTL_MS);
    expect(world.take(b, "y")).toBeDefined();
  });

  test("a lease server that stalled for two lease TTLs executes none of its queued requests", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    world.cutLink(a, 2);
    const grant = world.take(a, "x");
    world.servers[0]?.pause();
    const asked = world.acquire(b, "x", { wait: true, timeoutMs: 100_000 });
    world.advanceTimeBy(2 * TTL_MS);
    const wasHeld = world.holds(a, grant);
    world.servers[0]?.resume();
    world.advanceTimeBy(100);
    expect(wasHeld).toBe(false);
    if (asked.outcome === undefined) world.healLink(a, 2);
    expect(world.granted(asked).token).toBeGreaterThan(grant.token);
  });

  test("clients wait at least one lease TTL before restoring a wiped server's fencing token counter", () => {
    // Asking earlier could miss a token:
    // 1. Node a confirms a token at server 0.
    // 2. Server 0 restarts empty.
    // 3. The token reaches server 1 after it has reported its highest token.
    const world = new LeaseScenario({ nodes: 3 });
    const [a, b, c] = [world.node(0), world.node(1), world.node(2)];
    world.advanceTimeBy(1_000);
    const askedMs: number[] = [];
    world.restartServer(0, "lost");
    const restartedMs = world.nowMs;
    world.shouldDeliverRequest = (_node, _server, { request }) => {
      if (request.kind === "status") askedMs.push(world.nowMs);
      return true;
    };
    world.advanceTimeBy(2 * TTL_MS);
    expect(askedMs.length).toBeGreaterThan(0);
    expect(Math.min(...askedMs) - restartedMs).toBeGreaterThan(TTL_MS);
    expect([a, b, c].map((node) => world.take(node, `of ${node.leaseOwnerId}`)).length).toBe(3);
  });

  test("a wall clock correction does not shorten a restarted lease server's recovery delay", () => {
    const world = new LeaseScenario({ nodes: 2 });
    world.advanceTimeBy(1_000);
    const askedMs: number[] = [];
    world.restartServer(0, "lost");
    const restartedMs = world.nowMs;
    world.shouldDeliverRequest = (_node, _server, { request }) => {
      if (request.kind === "recover") askedMs.push(world.nowMs);
      return true;
    };
    // Each step is too small to be detected, but together they are half a TTL.
    for (let step = 0; step < 2; step += 1) {
      world.advanceTimeBy(TTL_MS / 5);
      world.servers[0]?.clock.stepWall(TTL_MS * 0.25);
    }
    world.advanceTimeBy(2 * TTL_MS);
    expect(Math.min(...askedMs) - restartedMs).toBeGreaterThan(TTL_MS);
    expect(askedMs.length).toBeLessThan(10);
  });

  test("a restarted lease server recovers even if all its clients are short-lived", () => {
    const world = new LeaseScenario({ nodes: 1 });
    world.take(world.node(0), "x");
    world.restartServer(0, "kept");
    const restartedMs = world.nowMs;
    const isReady = (): boolean => world.servers[0]?.isReady === true;
    for (let life = 0; life < 10 && !isReady(); life += 1) {
      world.advanceTimeBy(0.9 * TTL_MS, isReady);
      world.nodes.at(-1)?.crash();
      world.startNode();
    }
    expect(isReady()).toBe(true);
    expect(world.nowMs - restartedMs).toBeGreaterThan(GUARD_MS);
  });

  test.each([1, 3])(
    "a lease never has two holders when all running servers are wiped (servers: %d)",
    (servers) => {
      const world = new LeaseScenario({ servers, nodes: 2 });
      const [a, b] = [world.node(0), world.node(1)];
      const grant = world.take(a, "x");
      world.advanceTimeBy(2 * TTL_MS);
      for (const server of world.servers) server.eraseAllData();
      const asked = world.acquire(b, "x", { wait: true, timeoutMs: 120_000 });
      // A node that has just started does not know about the wipe either.
      const late = world.acquire(world.startNode(), "x", { wait: true, timeoutMs: 120_000 });
      world.advanceTimeBy(3 * TTL_MS, () => {
        if (asked.outcome === undefined && late.outcome === undefined) return false;
        expect(world.holds(a, grant)).toBe(false);
        return true;
      });
      const [first] = [asked, late].filter(({ outcome }) => outcome !== undefined);
      expect(first === undefined ? 0 : world.granted(first).token).toBeGreaterThan(grant.token);
    },
  );

  test("fencing tokens keep increasing across repeated restarts of the lease servers", () => {
    const world = new LeaseScenario();
    const [a, b] = [world.node(0), world.node(1)];
    const tokens: number[] = [];
    let holder = a;
    for (let round = 0; round < 9; round += 1) {
      const grant: Grant = world.take(holder, "x");
      tokens.push(grant.token);
      world.outcome(world.release(holder, grant));
      holder = holder === a ? b : a;
      holder.clock.stepWall(round % 2 === 0 ? 7_200_000 : -7_200_000);
      world.restartServer(round % 3, round % 2 === 0 ? "lost" : "older");
      world.advanceTimeBy(GUARD_MS + TTL_MS);
    }
    expect(tokens).toEqual([...tokens].sort((left, right) => left - right));
    expect(new Set(tokens).size).toBe(9);
  });

  test.each(["kept", "lost"] as const)(
    "a single lease server issues higher fencing tokens after a restart (data: %s)",
    (data) => {
      const world = new LeaseScenario({ servers: 1 });
      const [a, b] = [world.node(0), world.node(1)];
      const grant = world.take(a, "x");
      world.restartServer(0, data);
      world.advanceTimeBy(GUARD_MS + TTL_MS);
      expect(world.holds(a, grant)).toBe(false);
      expect(world.take(b, "x").token).toBeGreaterThan(grant.token);
      expect(world.warnings()).toEqual([]);
    },
  );

  test("a lease server that is still recovering does not count toward the quorum", () => {
    const world = new LeaseScenario();
    const a = world.node(0);
    world.take(a, "x");
    expect(a.stateMachine.quorum(a.now())).toMatchObject({ reached: 3, needed: 2 });
    world.restartServer(0, "lost");
    world.advanceTimeBy(TTL_MS / 2);
    expect(a.stateMachine.quorum(a.now())).toMatchObject({ reached: 2, needed: 2 });
    world.advanceTimeBy(GUARD_MS + TTL_MS);
    expect(a.stateMachine.quorum(a.now())).toMatchObject({ reached: 3, needed: 2 });
  });
});

describe.each([3, 5, 7])("recovery after most of %i lease servers restart", (servers) => {
  const majority = (servers + 1) / 2;

  function restart(world: LeaseScenario, count: number, data: "kept" | "lost"): void {
    for (let server = 0; server < count; server += 1) world.restartServer(server, data);
  }

  /** Returns a cluster without nodes, and its last token, which is a day ahead of the clocks. */
  function withHighToken(): [LeaseScenario, number] {
    const world = new LeaseScenario({ servers, nodes: 1 });
    world.advanceTimeBy(1_000);
    world.node(0).clock.stepWall(86_400_000);
    world.advanceTimeBy(TTL_MS);
    const { token } = world.take(world.node(0), "x");
    world.advanceTimeBy(100);
    world.node(0).crash();
    return [world, token];
  }

  test.each([
    [majority, "kept"],
    [majority, "lost"],
    [servers, "kept"],
  ] as const)("strict names return after one guard period (%i servers, data %s)", (count, data) => {
    const world = new LeaseScenario({ servers });
    const [a, b] = [world.node(0), world.node(1)];
    const grant = world.take(a, "x");
    restart(world, count, data);
    const restartedMs = world.nowMs;
    const next = world.granted(world.acquire(b, "x", { wait: true, timeoutMs: GUARD_MS }));
    expect(world.nowMs - restartedMs).toBeGreaterThan(TTL_MS);
    expect(world.holds(a, grant)).toBe(false);
    expect(next.token).toBeGreaterThan(grant.token);
    expect(world.warnings()).toContainEqual(expect.stringContaining("Strict names return"));
  });

  test("servers that kept their data exceed their tokens with any clock", () => {
    const [world, token] = withHighToken();
    restart(world, servers, "kept");
    const asked = world.acquire(world.startNode(), "x", { timeoutMs: 2 * TTL_MS });
    expect(world.granted(asked).token).toBeGreaterThan(token);
  });

  test.each([
    [59_000, true],
    [90_000, false],
  ])("after an outage of 60 s, tokens outgrow a clock skew of %i ms: %s", (skewMs, isHigher) => {
    const world = new LeaseScenario({ servers, nodes: 1 });
    world.advanceTimeBy(1_000);
    const a = world.node(0);
    a.clock.stepWall(skewMs);
    // The servers that keep running must not see the token.
    for (let server = majority; server < servers; server += 1) world.cutLink(a, server);
    world.advanceTimeBy(TTL_MS);
    const { token } = world.take(a, "x");
    a.crash();
    const b = world.startNode();
    for (let server = 0; server < majority; server += 1) world.cutLink(b, server);
    world.advanceTimeBy(60_000);
    restart(world, majority, "lost");
    for (let server = 0; server < majority; server += 1) world.healLink(b, server);
    const next = world.granted(world.acquire(b, "x", { wait: true, timeoutMs: 2 * TTL_MS }));
    expect(next.token > token).toBe(isHigher);
  });

  test("a silent server blocks recovery until it reports its token", () => {
    const [world, token] = withHighToken();
    restart(world, servers - 1, "lost");
    const node = world.startNode();
    world.cutLink(node, servers - 1);
    world.advanceTimeBy(5 * TTL_MS);
    expect(world.refused(world.acquire(node, "x"))).toMatchObject({ kind: "noQuorum", reached: 0 });
    world.healLink(node, servers - 1);
    world.advanceTimeBy(2 * TTL_MS);
    const later = world.startNode();
    world.cutLink(later, servers - 1);
    expect(world.take(later, "x").token).toBeGreaterThan(token);
  });

  test("a new node's first request succeeds if it reaches an idle server last", () => {
    const [world, token] = withHighToken();
    restart(world, majority, "lost");
    world.advanceTimeBy(2 * TTL_MS);
    const node = world.startNode();
    world.cutLink(node, servers - 1);
    world.clock.after(100, () => world.healLink(node, servers - 1));
    expect(world.granted(world.acquire(node, "x", { timeoutMs: 3 * TTL_MS })).token).toBeGreaterThan(token);
  });
});
