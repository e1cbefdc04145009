import { beforeAll, describe, expect, test } from "vitest";
import type { EntryRef, NameEntry } from "../../../src/global/table/name-entry.ts";
import { NameTable } from "../../../src/global/table/name-table.ts";
import { getOrCreate } from "../../../src/kernel/collections/get-or-create.ts";
import { fraction } from "../../../src/kernel/random.ts";
import { MachineCluster, type MachineNode } from "../../support/clusters/machine-cluster.ts";
import { repeated } from "../marathon.ts";

const NODES = ["a", "b", "c", "d", "e"];
const NAMES = ["n0", "n1", "n2", "n3"];
const SEEDS = Array.from({ length: repeated(4) }, (_, index) => `ghosts-${index}`);
const STEPS = 200;
/**
 * Well below the arbiter timeout. A timeout could cause name conflicts, whose winner need not be the newest
 * registration.
 */
const SLOWEST_MS = 150;

/** Records each time this node shows an older registration after it has shown a newer one. */
function watch(node: MachineNode, staleReads: string[], written: Map<string, number>): void {
  // The order of writing. A stamp does not show it, because that of a takeover is from its call.
  const rankOf = ({ owner, id }: EntryRef) => getOrCreate(written, `${owner}:${id}`, () => written.size);
  const latest = new Map<string, NameEntry>();
  const table = node.machine.names("default");
  if (!(table instanceof NameTable)) throw new Error(`${node.id} has no names`);
  const apply = table.apply.bind(table);
  table.apply = (owner, id, operation) => {
    rankOf({ owner, id });
    apply(owner, id, operation);
  };
  node.afterStep = () => {
    for (const name of NAMES) {
      const holder = table.holder(name);
      const before = latest.get(name);
      if (holder === undefined) continue;
      // Without a conflict, each registration starts after the previous one ended.
      if (before !== undefined && rankOf(holder) < rankOf(before)) {
        staleReads.push(`${node.id} shows ${holder.owner}:${holder.id} after ${before.owner}:${before.id}`);
      }
      latest.set(name, holder);
    }
  };
}

/** Registrations, takeovers, transfers, releases and exits, while some links are slower than others. */
function churn(seed: string): { readonly staleReads: readonly string[]; readonly cluster: MachineCluster } {
  const cluster = new MachineCluster({ seed, delayMs: [0.1, 40] });
  const nodes = cluster.startMany(NODES);
  const processes = nodes.map((node) => ({ node, pid: node.spawn() }));
  const random = cluster.random.fork("churn");
  const pick = <T>(list: readonly T[]): T => list[Math.floor(fraction(random) * list.length)] as T;
  const staleReads: string[] = [];
  const written = new Map<string, number>();
  for (const node of nodes) watch(node, staleReads, written);
  for (let step = 0; step < STEPS; step += 1) {
    const [node, name, target, draw] = [pick(nodes), pick(NAMES), pick(processes), fraction(random)];
    if (draw < 0.35) node.register(name, target.pid);
    else if (draw < 0.5) node.register(name, target.pid, { takeover: true });
    else if (draw < 0.65) node.transfer(name, target.pid);
    else if (draw < 0.9) node.unregister(name);
    else {
      target.node.exit(target.pid);
      target.pid = target.node.spawn();
    }
    const [from, to] = [pick(nodes), pick(nodes)];
    if (fraction(random) < 0.1 && from !== to) {
      cluster.slow(from, to, fraction(random) < 0.5 ? 0 : SLOWEST_MS * fraction(random));
    }
    cluster.run(fraction(random) * 4);
  }
  cluster.run(3_000);
  return { staleReads, cluster };
}

describe("changing name holders over slow links", () => {
  let runs: ReturnType<typeof churn>[] = [];

  beforeAll(() => {
    runs = SEEDS.map(churn);
  });

  test("no node shows a name's older registration after a newer one, even over slow links", () => {
    expect(runs.length).toBe(SEEDS.length);
    expect(runs.flatMap(({ staleReads }) => staleReads)).toEqual([]);
  });

  test("changing name holders over slow links causes no clash and leaks no state", () => {
    for (const { cluster } of runs) {
      expect(cluster.clashes).toEqual([]);
      expect(cluster.convergenceProblem).toBeUndefined();
    }
  });
});

test("a name's new registration stays visible when an earlier, released one is replicated late", () => {
  const cluster = new MachineCluster({ seed: "release" });
  const [a, b, c] = cluster.startMany(["a", "b", "c"]);
  if (a === undefined || b === undefined || c === undefined) throw new Error("three nodes");
  const [former, next] = [a.spawn(), b.spawn()];
  const seen: (string | undefined)[] = [];
  c.afterStep = () => {
    const holder = c.holder("x");
    if (holder !== seen.at(-1)) seen.push(holder);
  };
  cluster.slow(a, c, 150);
  a.register("x", former);
  cluster.run(20);
  a.unregister("x");
  cluster.run(20);
  b.register("x", next);
  cluster.run(1_000);
  expect(seen).toEqual([next]);
});
