import { describe, expect, test } from "vitest";
import type { Pid } from "../../../src/kernel/ids.ts";
import { Value } from "../../../src/kernel/values/value.ts";
import type { NodeEffect } from "../../../src/machine/types.ts";
import { MachineCluster, type MachineNode } from "../../support/clusters/machine-cluster.ts";

/** Enough names that every node is the arbiter of some. */
const NAMES = Array.from({ length: 30 }, (_, index) => `n${index}`);

/** Longer than a few sequential messages take, but too short for a node to be suspected. */
const SLOW_MS = 150;

interface ThreeNodes {
  readonly cluster: MachineCluster;
  readonly nodes: readonly [MachineNode, MachineNode, MachineNode];
  readonly pids: readonly [Pid, Pid, Pid];
}

function startThreeNodes(seed: string): ThreeNodes {
  const cluster = new MachineCluster({ seed });
  const [a, b, c] = cluster.startMany(["a", "b", "c"]);
  if (a === undefined || b === undefined || c === undefined) throw new Error("three nodes");
  return { cluster, nodes: [a, b, c], pids: [a.spawn(), b.spawn(), c.spawn()] };
}

function expectNoClash({ cluster, nodes }: ThreeNodes): void {
  expect(cluster.clashes).toEqual([]);
  for (const node of nodes) {
    expect(node.exits).toEqual([]);
    for (const name of NAMES) expect(node.holder(name)).toBe(nodes[0].holder(name));
    expect(node.machine.counters()["tables.decisions"]).toBe(0);
  }
}

/** Returns the message's kind if the effect sends one, and otherwise the effect's kind. */
function kindOf(effect: NodeEffect): string {
  return effect.kind === "send" || effect.kind === "broadcast" ? effect.message.kind : effect.kind;
}

function openScope(node: MachineNode, scope: string): number {
  return node.request((request) => ({ kind: "openScope", request, scope, resolver: 0 }));
}

describe("reordered messages", () => {
  /** b takes over all names from a, while b's messages to a are delayed. */
  function takenOver(seed: string): ThreeNodes {
    const all = startThreeNodes(seed);
    const { cluster, nodes, pids } = all;
    const [a, b] = nodes;
    for (const name of NAMES) a.register(name, pids[0]);
    cluster.run(100);
    cluster.slow(b, a, SLOW_MS);
    for (const name of NAMES) b.register(name, pids[1], { takeover: true });
    cluster.run(20);
    return all;
  }

  // 1. a holds a name, and b takes it over.
  // 2. c takes it over from b.
  // 3. a receives c's entry before b's. c's entry must also replace a's, or a would see a conflict with c.
  test("two takeovers of a name that arrive out of order cause no clash", () => {
    const all = takenOver("takeovers");
    const { cluster, nodes, pids } = all;
    const [a, , c] = nodes;
    for (const name of NAMES) c.register(name, pids[2], { takeover: true });
    cluster.run(5_000);
    expectNoClash(all);
    for (const name of NAMES) expect([pids[1], pids[2]]).toContain(a.holder(name));
  });

  // 1. a holds a name. b takes it over and releases it.
  // 2. c registers it, because the arbiter knows that it is free.
  // 3. a receives c's entry before b's.
  test("a name's new registration causes no clash if it arrives before the old one's release", () => {
    const all = takenOver("release");
    const { cluster, nodes, pids } = all;
    const [, b, c] = nodes;
    for (const name of NAMES) b.unregister(name);
    cluster.run(20);
    for (const name of NAMES) c.register(name, pids[2]);
    cluster.run(5_000);
    expectNoClash(all);
  });
});

describe("refused registrations", () => {
  // 1. An arbiter refuses the claims that were queued behind a registration.
  // 2. That registration has already ended, so the refusal names no holder.
  test("a name registration is retried if a peer refuses it without naming a current holder", () => {
    const { cluster, nodes, pids } = startThreeNodes("nobody");
    const [a, b, c] = nodes;
    const asked = NAMES.map((name) => a.register(name, pids[0]));
    for (const arbiter of [b, c]) {
      const stamp = arbiter.machine.stamp(cluster.clock.now());
      const messages = NAMES.map((_, index) => {
        return { kind: "refused", scope: "default", claim: index + 1, holder: undefined } as const;
      });
      a.feed({ kind: "frame", from: arbiter.id, stamp, messages });
    }
    cluster.run(2_000);
    expect(a.machine.counters()["tables.refused"]).toBeGreaterThan(0);
    for (const [index, request] of asked.entries()) {
      expect(a.answers.get(request)?.kind).toBe("registration");
      for (const node of nodes) expect(node.holder(NAMES[index] ?? "")).toBe(pids[0]);
    }
  });
});

describe("a cancelled name transfer", () => {
  // 1. c asks to transfer a name from a to b.
  // 2. b takes the name over, and its reply to a is in flight.
  // 3. c cancels, so a cancels too. If b released the name now, it would have no holder.
  test("a name still has a holder if its transfer is cancelled midway", () => {
    const { cluster, nodes, pids } = startThreeNodes("given up");
    const [a, b, c] = nodes;
    for (const name of NAMES) a.register(name, pids[0]);
    cluster.run(100);
    cluster.slow(b, a, SLOW_MS);
    const asked = NAMES.map((name) => c.transfer(name, pids[1]));
    cluster.runUntil(() => NAMES.some((name) => b.holder(name) === pids[1]), 1_000);
    cluster.run(10);
    for (const request of asked) c.feed({ kind: "abandon", request });
    cluster.run(5_000);
    for (const name of NAMES) {
      const holder = a.holder(name);
      expect([pids[0], pids[1]]).toContain(holder);
      for (const node of nodes) expect(node.holder(name)).toBe(holder);
    }
  });
});

describe("transferring a name to another process", () => {
  // 1. a claims the name for its second process.
  // 2. Its first process, the holder, exits.
  // 3. b has not seen the exit and grants the claim. Neither the name nor its metadata is left to transfer.
  test("a name transfer registers nothing if the holder exits before the transfer is approved", () => {
    const { cluster, nodes, pids } = startThreeNodes("ended meanwhile");
    const [a, b, c] = nodes;
    const second = a.spawn();
    for (const name of NAMES) a.register(name, pids[0]);
    cluster.run(100);
    cluster.slow(a, b, SLOW_MS);
    cluster.slow(a, c, SLOW_MS);
    for (const name of NAMES) a.transfer(name, second);
    cluster.run(20);
    const handedOn = NAMES.filter((name) => a.holder(name) === second);
    a.exit(pids[0]);
    cluster.run(5_000);
    expect(handedOn.length).toBeLessThan(NAMES.length);
    for (const node of nodes)
      expect(NAMES.filter((name) => node.holder(name) !== undefined)).toEqual(handedOn);
  });
});

describe("batching", () => {
  function effectsOf(node: MachineNode, cluster: MachineCluster, names: readonly string[], pid: Pid) {
    const meta = Value.undefined;
    return names.flatMap((name, index) => {
      const common = { request: 1_000 + index, scope: "default", name } as const;
      return node.machine.step(
        { kind: "register", ...common, pid, meta, takeover: false, resolver: 0 },
        cluster.clock.now(),
      );
    });
  }

  test("changes made in one event loop iteration are replicated in one batch", () => {
    const { cluster, nodes, pids } = startThreeNodes("together");
    const [a] = nodes;
    const effects = effectsOf(a, cluster, NAMES, pids[0]);
    const sent = effects.map(kindOf);
    expect(sent).toContain("claim");
    expect(sent).toContain("answer");
    expect(sent).not.toContain("operations");
    const flushed = a.machine.step({ kind: "flush" }, cluster.clock.now());
    expect(flushed).toMatchObject([{ kind: "broadcast", message: { kind: "operations" } }]);
  });

  test("a node that releases and re-registers a name tells its peers in that order", () => {
    const { cluster, nodes, pids } = startThreeNodes("ends first");
    const [a] = nodes;
    for (const name of NAMES) a.register(name, pids[0]);
    cluster.run(100);
    for (const name of NAMES) {
      const released = a.machine.step(
        { kind: "unregister", request: 999, scope: "default", name, pid: undefined },
        cluster.clock.now(),
      );
      const claimed = effectsOf(a, cluster, [name], pids[0]);
      const sent = [...released, ...claimed].map(kindOf);
      const claim = sent.indexOf("claim");
      if (claim >= 0) expect(sent.slice(0, claim)).toContain("operations");
    }
  });
});

describe("a newly joined node", () => {
  // 1. h, which holds the names, leaves.
  // 2. p joins, and never meets h.
  // 3. a still sees h as the holder and says so in its claims, so p waits for h's log.
  // 4. a learns that h has left, and sees the names as free.
  test("a new node approves name registrations without waiting for a node that left before it joined", () => {
    const { cluster, nodes, pids } = startThreeNodes("never met");
    const [h, a, other] = nodes;
    for (const name of NAMES) h.register(name, pids[0]);
    cluster.run(100);
    cluster.slow(h, a, 2 * SLOW_MS);
    h.feed({ kind: "goodbye" });
    h.kill();
    cluster.runUntil(() => !other.machine.isUp(h.id), 1_000);
    const p = cluster.start("p");
    cluster.runUntil(() => a.machine.isUp(p.id), 1_000);
    expect(a.machine.isUp(h.id)).toBe(true);
    const requests = NAMES.map((name) => a.register(name, pids[1]));
    cluster.run(1_500);
    for (const request of requests) expect(a.answers.get(request)?.kind).toBe("registration");
  });
});

describe("joining a namespace", () => {
  // 1. b opens a scope, and a, which has it open, is notified.
  // 2. a asks b to take over a name that a holds in that scope.
  // 3. b has not seen a in the scope yet, so it would act as the only arbiter and grant itself the name.
  test("a name takeover causes no clash while the new holder's node is still joining the namespace", () => {
    const { cluster, nodes, pids } = startThreeNodes("opening");
    const [a, b] = nodes;
    const opened = openScope(a, "s");
    cluster.runUntil(() => a.answers.has(opened), 1_000);
    const ask = (name: string, pid: Pid, takeover: boolean) =>
      a.request((request) => ({
        kind: "register",
        request,
        scope: "s",
        name,
        pid,
        meta: Value.undefined,
        takeover,
        resolver: 0,
      }));
    for (const name of NAMES) ask(name, pids[0], false);
    cluster.run(100);
    cluster.slow(a, b, SLOW_MS);
    const opening = openScope(b, "s");
    cluster.runUntil(
      () => a.machine.nodes().some((node) => node.id === b.id && node.scopes.includes("s")),
      1_000,
    );
    const requests = NAMES.map((name) => ask(name, pids[1], true));
    cluster.run(5_000);
    expect(b.answers.get(opening)?.kind).toBe("done");
    for (const request of requests) expect(a.answers.get(request)?.kind).toBe("registration");
    expect(cluster.clashes).toEqual([]);
    expect(nodes.flatMap((node) => node.exits)).toEqual([]);
  });

  test("joining a namespace while the node is leaving the cluster blocks neither operation", () => {
    const { cluster, nodes } = startThreeNodes("retiring");
    const [a, b] = nodes;
    openScope(b, "s");
    cluster.run(100);
    const retired = a.request((request) => ({ kind: "retire", request }));
    const opened = openScope(a, "s");
    cluster.run(5_000);
    expect(a.answers.get(opened)?.kind).toBe("done");
    expect(a.answers.get(retired)?.kind).toBe("done");
  });
});

describe("waiting for replication", () => {
  // 1. a registers a process of c.
  // 2. c is killed.
  // 3. d starts, and never meets c.
  // 4. a has not noticed the kill yet, and asks d whether it has applied c's log.
  test("waiting for replication completes even if a new node missed a dead node's updates", () => {
    const { cluster, nodes, pids } = startThreeNodes("settle");
    const [a, , c] = nodes;
    const registered = a.register("x", pids[2]);
    cluster.runUntil(() => a.answers.get(registered)?.kind === "registration", 1_000);
    c.kill();
    const d = cluster.start("d");
    cluster.runUntil(() => a.machine.isUp(d.id), 1_000);
    expect(a.machine.isUp(c.id)).toBe(true);
    const settled = a.request((request) => ({ kind: "settle", request }));
    cluster.runUntil(() => !a.machine.isUp(c.id), 20_000);
    cluster.run(1_000);
    expect(a.answers.get(settled)).toEqual({ kind: "done" });
  });
});

describe("registering a name for a process on another node", () => {
  // 1. a asks c to register one of c's processes.
  // 2. a is cut off, too briefly for any node to be declared down.
  // 3. a cancels the request, and the cancellation is lost.
  // 4. The partition heals. c holds, or is about to be granted, a name that no caller wants.
  test("a cancelled registration is undone even if the cancellation message is lost", () => {
    const { cluster, nodes, pids } = startThreeNodes("given up");
    const [a, b, c] = nodes;
    cluster.silent = true;
    const requests = NAMES.map((name) => a.register(name, pids[2]));
    cluster.run(5.5);
    cluster.partition([a], [b, c]);
    const late = requests.filter((request) => a.answers.has(request));
    for (const request of requests) a.feed({ kind: "abandon", request });
    cluster.run(1_000);
    cluster.heal();
    cluster.run(5_000);
    expect(cluster.clashes).toEqual([]);
    for (const node of nodes) {
      for (const name of NAMES) {
        const kept = late.includes(requests[NAMES.indexOf(name)] ?? 0);
        expect(node.holder(name)).toBe(kept ? pids[2] : undefined);
      }
    }
    expect(late.length).toBeLessThan(NAMES.length);
  });

  // Here the partition lasts so long that each side declares the other down.
  test.each([
    ["was cancelled during a partition", true],
    ["failed because of a partition", false],
  ])("a registration that %s is undone once the partition heals", (_, givenUp) => {
    const { cluster, nodes, pids } = startThreeNodes("given up long ago");
    const [a, b, c] = nodes;
    cluster.slow(c, a, 500);
    const requests = NAMES.map((name) => a.register(name, pids[2]));
    cluster.run(100);
    expect(NAMES.filter((name) => c.holder(name) === pids[2]).length).toBeGreaterThan(0);
    cluster.partition([a], [b, c]);
    for (const request of givenUp ? requests : []) a.feed({ kind: "abandon", request });
    cluster.runUntil(() => a.machine.nodes().length === 1 && c.machine.nodes().length === 2, 20_000);
    const kept = NAMES.filter((name) => c.holder(name) === pids[2]);
    expect(kept.length).toBeGreaterThan(0);
    const answers = requests.flatMap((request) => a.answers.get(request) ?? []);
    expect(answers.length).toBe(givenUp ? 0 : NAMES.length);
    for (const answer of answers) expect(answer).toMatchObject({ error: { code: "NODE_DOWN" } });
    const [again] = kept;
    if (again === undefined) throw new Error("c registered none");
    c.register(again, pids[2]);
    cluster.slow(c, a, 0);
    cluster.heal();
    cluster.run(20_000);
    expect(cluster.clashes).toEqual([]);
    for (const node of nodes) {
      expect(node.machine.nodes().length).toBe(3);
      // A name that another caller has registered since then must stay registered.
      for (const name of NAMES) expect(node.holder(name)).toBe(name === again ? pids[2] : undefined);
    }
  });
});
