import { describe, expect, test } from "vitest";
import { DuplicateNodeError } from "../../../src/kernel/errors/errors.ts";
import { NodeNameClaim, type NodeNameClaimInput } from "../../../src/monitor/node-name-claim.ts";
import { DEFAULT_TIMES } from "../../../src/monitor/settings.ts";
import { Cluster, type SimulatedNode } from "./cluster.ts";

function duplicates(cluster: Cluster, on: SimulatedNode): string[] {
  return cluster
    .errors(on)
    .map((error) => (error instanceof DuplicateNodeError ? error.other : error.message));
}

/** Starts a node named "web", whose name the test reuses, and one other node. */
function startTwoNodes(): {
  readonly cluster: Cluster;
  readonly other: SimulatedNode;
  readonly old: SimulatedNode;
} {
  const cluster = new Cluster();
  const other = cluster.start("other");
  const old = cluster.start("web");
  cluster.run(1_500);
  return { cluster, other, old };
}

describe("a node that restarts", () => {
  test("a restarted node replaces its previous instance within milliseconds", () => {
    const cluster = new Cluster();
    const others = cluster.startMany(3);
    const old = cluster.start("web");
    cluster.run(1_500);
    cluster.kill(old);
    const startedAtMs = cluster.nowMs;
    const young = cluster.start("web", { replaces: true });
    cluster.run(1_000);
    for (const node of others) {
      const [down] = cluster.of("down", node);
      expect(down?.effect).toEqual({ kind: "down", node: old.id, cause: "replaced" });
      expect((down?.atMs ?? 0) - startedAtMs).toBeLessThan(20);
      expect(node.membership.isUp(young.id)).toBe(true);
    }
    expect(cluster.disagreements()).toEqual([]);
  });

  test("peers see a restarted node's old instance go down before its new instance comes up", () => {
    const { cluster, other, old } = startTwoNodes();
    cluster.freeze(old);
    cluster.run(5_000);
    cluster.recorded.length = 0;
    cluster.start("web", { replaces: true });
    cluster.run(20);
    const seen = cluster.recorded.filter(
      ({ on, effect }) => on === other.id && ["up", "down"].includes(effect.kind),
    );
    expect(seen.map(({ effect }) => effect.kind)).toEqual(["down", "up"]);
  });

  test("a new node does not replace a frozen node of the same name without first checking that name", () => {
    const { cluster, other, old } = startTwoNodes();
    cluster.freeze(old);
    cluster.run(5_000);
    cluster.start("web", { replaces: false });
    cluster.run(1_000);
    expect(other.membership.peer(old.id)?.state).toBe("suspect");
    cluster.run(4_000);
    expect(other.membership.downCause(old.id)).toBe("silent");
  });

  test("a new node does not replace a live node with the same name", () => {
    const { cluster, other, old } = startTwoNodes();
    cluster.start("web", { replaces: true });
    cluster.run(3_000);
    expect(cluster.of("down", other).filter(({ effect }) => effect.node === old.id)).toEqual([]);
  });
});

describe("two live nodes with the same name", () => {
  test("of two live nodes with the same name, the older stays and the newer must close", () => {
    const { cluster, other, old } = startTwoNodes();
    const young = cluster.start("web", { replaces: true });
    cluster.run(200);
    expect(duplicates(cluster, young)).toEqual([old.id]);
    expect(duplicates(cluster, old)).toEqual([]);
    expect(young.membership.deadlineMs).toBeUndefined();
    expect(other.up).toEqual([old.id]);
    expect(other.membership.downCause(young.id)).not.toBe("silent");
  });

  test("of two nodes started together with the same name, exactly one stays", () => {
    const cluster = new Cluster();
    const first = cluster.start("web", { replaces: true });
    const second = cluster.start("web", { replaces: true });
    cluster.run(1_000);
    expect([duplicates(cluster, first).length, duplicates(cluster, second).length]).toEqual([0, 1]);
  });

  test("when a partition heals, the older of two nodes with the same name stays", () => {
    const cluster = new Cluster();
    const left = cluster.start("left");
    const right = cluster.start("right");
    const old = cluster.start("web");
    cluster.run(1_500);
    const side = new Set([left, old]);
    cluster.reaches = (from, to) => side.has(from) === side.has(to);
    cluster.run(12_000);
    const young = cluster.start("web", { replaces: true });
    cluster.run(3_000);
    expect(right.up).toEqual([young.id]);
    cluster.recorded.length = 0;
    cluster.reaches = () => true;
    cluster.run(4_000);
    expect(duplicates(cluster, young)).toEqual([old.id]);
    expect(duplicates(cluster, old)).toEqual([]);
    expect(cluster.of("down", left).filter(({ effect }) => effect.node === old.id)).toEqual([]);
    expect(cluster.disagreements()).toEqual([]);
  });

  test("a briefly disconnected node wins back its node name from a newcomer", () => {
    for (let seed = 0; seed < 30; seed += 1) {
      const cluster = new Cluster(`gone for a moment ${seed}`);
      cluster.link = { delayMs: [1, 20], loss: 0 };
      const others = cluster.startMany(3);
      const old = cluster.start("web");
      cluster.run(1_500);
      cluster.disconnect(old);
      const young = cluster.start("web", { replaces: true });
      cluster.run(150);
      for (const node of others) expect(node.up).not.toContain(old.id);
      cluster.reconnect(old);
      // Shorter than one heartbeat interval.
      cluster.run(250);
      expect(duplicates(cluster, young)).toEqual([old.id]);
      for (const node of others) expect(node.up).toContain(old.id);
      expect(cluster.disagreements()).toEqual([]);
    }
  });

  test("a frozen node shuts down on resuming if a new node has taken its name", () => {
    const cluster = new Cluster();
    const others = cluster.startMany(2);
    const old = cluster.start("web");
    cluster.run(1_500);
    cluster.freeze(old);
    cluster.run(9_500);
    const young = cluster.start("web", { replaces: true });
    cluster.run(3_000);
    cluster.recorded.length = 0;
    cluster.thaw(old);
    cluster.run(3_000);
    expect(duplicates(cluster, old)).toEqual([young.id]);
    expect(duplicates(cluster, young)).toEqual([]);
    for (const node of others) {
      expect(node.up).toContain(young.id);
      // While the successor is up, no peer accepts the old node again, even briefly.
      expect(cluster.of("up", node)).toEqual([]);
    }
    expect(cluster.disagreements()).toEqual([]);
  });

  test("a frozen node can resume if the node that took its name has died", () => {
    const cluster = new Cluster();
    cluster.startMany(2);
    const old = cluster.start("web");
    cluster.run(1_500);
    cluster.freeze(old);
    cluster.run(9_500);
    const young = cluster.start("web", { replaces: true });
    cluster.run(3_000);
    cluster.kill(young);
    cluster.run(3_000);
    cluster.thaw(old);
    cluster.run(3_000);
    expect(duplicates(cluster, old)).toEqual([]);
    expect(cluster.disagreements()).toEqual([]);
  });

  test("a node ignores a stale or forged message saying that its name is taken", () => {
    const cluster = new Cluster();
    const early = cluster.newId("web");
    const node = cluster.start("web");
    cluster.run(1_000);
    cluster.feed(node, { kind: "message", from: early, message: { kind: "duplicate", echo: 77 } });
    cluster.feed(node, {
      kind: "message",
      from: cluster.newId("web"),
      message: { kind: "duplicate", echo: 1 },
    });
    expect(duplicates(cluster, node)).toEqual([]);
  });

  test("two nodes with the same name detect each other despite message loss", () => {
    for (let seed = 0; seed < 30; seed += 1) {
      const cluster = new Cluster(`lossy ${seed}`);
      cluster.link = { delayMs: [1, 40], loss: 0.4 };
      const old = cluster.start("web");
      cluster.run(2_000);
      const young = cluster.start("web", { replaces: true });
      cluster.run(10_000);
      expect([duplicates(cluster, old), duplicates(cluster, young)]).toEqual([[], [old.id]]);
    }
  });
});

describe("checking that a node name is free", () => {
  const other = new Cluster().newId("web");

  function run(
    claim: NodeNameClaim,
    inputs: readonly [atMs: number, input: NodeNameClaimInput][],
    untilMs: number,
  ): string[] {
    const seen: string[] = [];
    const feed = (input: NodeNameClaimInput, atMs: number): void => {
      for (const effect of claim.step(input, { monotonicMs: atMs, wallMs: 0 }))
        seen.push(`${atMs} ${effect.kind}`);
    };
    const waiting = [...inputs];
    for (;;) {
      const next = waiting[0];
      const deadlineMs = claim.deadlineMs ?? Number.POSITIVE_INFINITY;
      if (next !== undefined && next[0] <= deadlineMs) {
        waiting.shift();
        feed(next[1], next[0]);
      } else if (deadlineMs <= untilMs) {
        feed({ kind: "tick" }, deadlineMs);
      } else {
        return seen;
      }
    }
  }

  test("a node name counts as free after NATS twice reports no subscriber for it", () => {
    const seen = run(
      new NodeNameClaim(DEFAULT_TIMES),
      [
        [0, { kind: "start" }],
        [2, { kind: "noResponders" }],
        [4, { kind: "noResponders" }],
      ],
      20_000,
    );
    expect(seen).toEqual(["0 ask", "0 probeName", "2 probeName", "4 free"]);
  });

  test("a node name counts as taken if another node replies to the duplicate-name check", () => {
    const claim = new NodeNameClaim(DEFAULT_TIMES);
    claim.step({ kind: "start" }, { monotonicMs: 0, wallMs: 0 });
    const effects = claim.step({ kind: "answer", from: other }, { monotonicMs: 3, wallMs: 0 });
    expect(effects).toEqual([{ kind: "taken", other }]);
    expect(claim.step({ kind: "noResponders" }, { monotonicMs: 4, wallMs: 0 })).toEqual([]);
    expect(claim.deadlineMs).toBeUndefined();
  });

  test("an unresponsive node's name becomes free after the heartbeat timeout", () => {
    const seen = run(new NodeNameClaim(DEFAULT_TIMES), [[0, { kind: "start" }]], 20_000);
    expect(seen.at(-1)).toBe("8000 free");
    expect(seen.filter((line) => line.endsWith("ask")).length).toBe(80);
  });

  test("the duplicate-name check does not count disconnected or stalled time towards its timeout", () => {
    const cut = run(
      new NodeNameClaim(DEFAULT_TIMES),
      [
        [0, { kind: "start" }],
        [1, { kind: "noResponders" }],
        [2_000, { kind: "busDisconnected" }],
        [60_000, { kind: "busConnected" }],
        [60_001, { kind: "noResponders" }],
      ],
      67_900,
    );
    expect(cut.some((line) => line.endsWith("free"))).toBe(false);
    const claim = new NodeNameClaim(DEFAULT_TIMES);
    claim.step({ kind: "start" }, { monotonicMs: 0, wallMs: 0 });
    const late = claim.step({ kind: "tick" }, { monotonicMs: 60_000, wallMs: 0 });
    expect(late.map(({ kind }) => kind)).not.toContain("free");
  });

  test("a running node replies to duplicate-name checks only for its own name", () => {
    const cluster = new Cluster();
    const node = cluster.start("web");
    const ask = { kind: "nodeNameAsk" } as const;
    const claimer = cluster.newId("web");
    cluster.feed(node, { kind: "message", from: claimer, message: ask });
    cluster.feed(node, { kind: "message", from: cluster.newId("other"), message: ask });
    expect(cluster.of("send").map(({ effect }) => effect)).toEqual([
      { kind: "send", to: claimer, message: { kind: "nodeNameHeld" } },
    ]);
  });
});

test.each([250, 2_500])(
  "a node that starts with jobs of %i ms replaces a frozen one of its name",
  (jobMs) => {
    const claim = new NodeNameClaim(DEFAULT_TIMES);
    const at = (ms: number) => ({ monotonicMs: ms, wallMs: ms });
    claim.step({ kind: "start" }, at(0));
    let nowMs = jobMs;
    while (nowMs < 60_000 && claim.step({ kind: "tick" }, at(nowMs))[0]?.kind !== "free") nowMs += jobMs;
    expect(nowMs).toBeGreaterThanOrEqual(DEFAULT_TIMES.deadAfterMs);
    expect(nowMs).toBeLessThanOrEqual(DEFAULT_TIMES.deadAfterMs + 4 * jobMs);
  },
);
