import { describe, expect, test } from "vitest";
import { MachineCluster, type MachineNode } from "../../support/clusters/machine-cluster.ts";

const NAMES = Array.from({ length: 30 }, (_, index) => `n${index}`);

function three(seed: string): { cluster: MachineCluster; nodes: MachineNode[] } {
  const cluster = new MachineCluster({ seed });
  return { cluster, nodes: cluster.startMany(["a", "b", "c"]) };
}

function answered(node: MachineNode, requests: readonly number[]): boolean {
  return requests.every((request) => node.answers.get(request)?.kind === "registration");
}

describe("when the node that approves a name is unreachable", () => {
  test("a hung arbiter delays a name registration by at most the configured timeout", () => {
    const { cluster, nodes } = three("hangs");
    const [a, , c] = nodes as [MachineNode, MachineNode, MachineNode];
    const pid = a.spawn();
    cluster.silent = true;
    cluster.partition([nodes[0] as MachineNode, nodes[1] as MachineNode], [c]);
    const requests = NAMES.map((name) => a.register(name, pid));
    cluster.run(2_800);
    expect(answered(a, requests)).toBe(false);
    cluster.run(500);
    expect(answered(a, requests)).toBe(true);
  });

  test("registrations do not wait for an arbiter that has been declared down", () => {
    const { cluster, nodes } = three("down");
    const [a, , c] = nodes as [MachineNode, MachineNode, MachineNode];
    const pid = a.spawn();
    c.kill();
    cluster.runUntil(() => a.machine.nodes().length === 2, 20_000);
    const requests = NAMES.map((name) => a.register(name, pid));
    cluster.run(200);
    expect(answered(a, requests)).toBe(true);
  });

  test("a disconnected node waits for a timeout, then registers the name on its own", () => {
    const { cluster, nodes } = three("no-bus");
    const [a, b, c] = nodes as [MachineNode, MachineNode, MachineNode];
    const pid = a.spawn();
    cluster.partition([a], [b, c]);
    a.feed({ kind: "busDisconnected" });
    const requests = NAMES.map((name) => a.register(name, pid));
    cluster.run(2_800);
    expect(answered(a, requests)).toBe(false);
    cluster.run(500);
    expect(answered(a, requests)).toBe(true);
  });
});

describe("while one node hangs", () => {
  /** Node c hangs. Each node is the arbiter of some of the names. */
  function hanging(holder: "b" | "c") {
    const { cluster, nodes } = three(`held by ${holder}`);
    const [a, b, c] = nodes as [MachineNode, MachineNode, MachineNode];
    const owner = { b, c }[holder];
    const held = owner.spawn();
    for (const name of NAMES) owner.register(name, held);
    cluster.run(1_000);
    cluster.silent = true;
    cluster.partition([a, b], [c]);
    return { a, cluster, held };
  }

  test.each([
    ["the hung node", "c"],
    ["a healthy node", "b"],
  ] as const)("registering a name that is taken by %s is refused within one timeout", (_label, holder) => {
    const { a, cluster, held } = hanging(holder);
    const requests = [a.spawn(), a.spawn(), a.spawn()].flatMap((pid) =>
      NAMES.map((name) => a.register(name, pid)),
    );
    cluster.run(3_300);
    for (const request of requests)
      expect(a.answers.get(request)).toMatchObject({ error: { code: "NAME_TAKEN", holder: held } });
  });

  test("a request for a name held by the hung node waits for a timeout before it is refused", () => {
    const { a, cluster } = hanging("c");
    cluster.run(3_500);
    const pid = a.spawn();
    const requests = NAMES.map((name) => a.register(name, pid));
    cluster.run(2_800);
    expect(requests.filter((request) => a.answers.has(request))).toEqual([]);
  });

  test("names held on a hung node can be taken over by another node within one timeout", () => {
    const { a, cluster } = hanging("c");
    const pid = a.spawn();
    const requests = NAMES.map((name) => a.register(name, pid, { takeover: true }));
    cluster.run(3_300);
    expect(answered(a, requests)).toBe(true);
  });
});

describe("a stalled registration", () => {
  test("a node that hangs while registering a name does not block that name forever", () => {
    const { cluster, nodes } = three("granted");
    const [a, b, c] = nodes as [MachineNode, MachineNode, MachineNode];
    const [first, second] = [c.spawn(), a.spawn()];
    for (const name of NAMES) c.register(name, first);
    const hasGranted = (node: MachineNode): boolean => (node.machine.counters()["tables.dockets"] ?? 0) > 0;
    for (let steps = 0; steps < 1_000 && !hasGranted(b); steps += 1) cluster.run(0.05);
    expect(hasGranted(b)).toBe(true);
    cluster.silent = true;
    cluster.partition([a, b], [c]);
    const requests = NAMES.map((name) => a.register(name, second));
    cluster.run(3_900);
    expect(requests.filter((request) => !a.answers.has(request))).toEqual([]);
  });
});

describe("an interrupted registration", () => {
  test("a register request leaves no state behind if its process dies meanwhile", () => {
    const { cluster, nodes } = three("dies");
    const [a, b] = nodes as [MachineNode, MachineNode];
    for (const name of NAMES) {
      const pid = a.spawn();
      const request = b.register(name, pid);
      cluster.run(1);
      a.exit(pid);
      cluster.run(1_000);
      expect(b.answers.get(request)).toBeDefined();
      for (const node of nodes) expect(node.holder(name)).toBe(undefined);
    }
    for (const node of nodes) expect(node.machine.counters()["tables.dockets"]).toBe(0);
  });

  test("a name is released if it is granted after the request was cancelled, however late", () => {
    const { cluster, nodes } = three("abandoned");
    const [a, b] = nodes as [MachineNode, MachineNode];
    const pid = a.spawn();
    NAMES.forEach((name, index) => {
      const request = b.register(name, pid);
      cluster.run(index / 2);
      const late = b.answers.has(request);
      b.feed({ kind: "abandon", request });
      cluster.run(1_000);
      if (!late) expect(b.answers.has(request)).toBe(false);
      for (const node of nodes) expect(node.holder(name)).toBe(late ? pid : undefined);
    });
  });
});
