import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { Clash, Pid } from "../../../src/index.ts";
import type { LoadReport } from "../../support/worker/load.ts";
import type { Worker } from "../../support/worker/worker-client.ts";
import {
  agree,
  FAST_FAILURE_DETECTION,
  type NodeSetup,
  WorkerCluster,
} from "../../support/worker/worker-cluster.ts";
import {
  beginLoads,
  endLoads,
  expectAllGroupMembers,
  expectAllNames,
  progress,
} from "../../support/worker/worker-load.ts";

/** Names that every side registers. */
const CLASHES = 40;
/** How many unique names each node registers before, during and after the partition. */
const BUSY = 40;
const names = Array.from({ length: CLASHES }, (_, index) => `clash-${index}`);

interface PartitionResult {
  readonly cluster: WorkerCluster<3>;
  readonly reports: readonly LoadReport[];
  /** For each name, the processes that registered it, in order of registration. */
  readonly contenders: ReadonlyMap<string, readonly Pid[]>;
  /** For each name, the conflicts that were passed to a resolver on any node. */
  readonly runs: ReadonlyMap<string, readonly Clash[]>;
}

/**
 * Partitions three nodes on three NATS servers until the sides declare each other down, and then heals the routes. The
 * nodes keep writing their own names and groups, and one node on each side registers the same names.
 */
async function cutAndHeal(setup: NodeSetup, divide: (workers: WorkerCluster<3>["workers"]) => Worker[][]) {
  const cluster = await WorkerCluster.startSplittable(3, { node: { ...setup, resolve: "keepOldest" } });
  try {
    const { workers } = cluster;
    const sides = divide(workers);
    await beginLoads(workers);
    await progress(workers, BUSY);
    cluster.split(...sides);
    await Promise.all(sides.map((side) => cluster.sees(side, side)));
    const contenders = new Map<string, Pid[]>(names.map((name) => [name, []]));
    for (const [worker] of sides) {
      const pids = (await worker?.node.spawnMany(CLASHES)) ?? [];
      await worker?.node.registerEach("clash-", pids);
      for (const [index, name] of names.entries()) contenders.get(name)?.push(pids[index] as Pid);
    }
    await progress(workers, BUSY);
    cluster.heal();
    await cluster.allUp();
    await progress(workers, BUSY);
    const reports = await endLoads(workers);
    await agree(workers, holders, await holders(workers[0]));
    await oneHolderEach(workers, contenders);
    const clashes = workers.flatMap((worker) => worker.seen("resolving").map(({ clash }) => clash));
    const runs = new Map(names.map((name) => [name, clashes.filter((clash) => clash.name === name)]));
    return { cluster, reports, contenders, runs };
  } catch (error) {
    await cluster[Symbol.asyncDispose]();
    throw error;
  }
}

async function holders(worker: Worker): Promise<readonly (Pid | undefined)[]> {
  const all = await worker.node.names();
  return names.map((name) => all[name]);
}

/** Waits until every loser has exited, which means that all conflicts are resolved. */
async function oneHolderEach(
  workers: readonly Worker[],
  contenders: ReadonlyMap<string, readonly Pid[]>,
): Promise<void> {
  const alive = async (worker: Worker): Promise<readonly boolean[]> =>
    Promise.all([...contenders.values()].flat().map((pid) => worker.node.isAlive(pid)));
  await agree(
    [workers[0] as Worker],
    async () => {
      const lives = await Promise.all(workers.map(alive));
      return lives.flat().filter((lives) => lives).length;
    },
    names.length,
  );
}

function testHealedCluster(result: () => PartitionResult): void {
  test("after a partition heals, every node has the names from all sides", async () => {
    const { cluster, reports } = result();
    const clashed = Object.fromEntries(
      (await holders(cluster.workers[0])).map((pid, index) => [names[index], pid]),
    );
    await expectAllNames(cluster.workers, reports, clashed as Record<string, string>);
  });

  test("after a partition heals, every group has exactly the members from all sides", async () => {
    const { cluster, reports } = result();
    await expectAllGroupMembers(cluster.workers, reports);
  });

  test("after a partition heals, all but one holder of a duplicate name exit with a nameClash reason", async () => {
    const { cluster, contenders } = result();
    const winners = await holders(cluster.workers[1]);
    const exits = cluster.workers.flatMap((worker) => worker.seen("exited"));
    const ended = new Map(exits.map(({ pid, reason }) => [pid, reason]));
    for (const [index, name] of names.entries()) {
      const winner = winners[index];
      const pids = contenders.get(name) ?? [];
      expect(pids).toContain(winner);
      const losers = pids.filter((pid) => pid !== winner);
      expect(losers.map((pid) => ended.get(pid))).toEqual(
        losers.map(() => expect.objectContaining({ kind: "nameClash", name })),
      );
      expect(ended.get(winner as Pid)).toBe(undefined);
    }
  });
}

describe.concurrent.each<[string, NodeSetup]>([
  ["with shortened times", { failureDetection: FAST_FAILURE_DETECTION }],
  ["with the default times", {}],
])("three nodes are partitioned into two sides, and healed (%s)", (_times, setup) => {
  let result: PartitionResult;

  beforeAll(async () => {
    result = await cutAndHeal(setup, ([a, b, c]) => [[a, b], [c]]);
  });
  afterAll(() => result?.cluster[Symbol.asyncDispose]());

  test("the clash resolver runs once per duplicate name, and receives the holders oldest first", () => {
    for (const [name, runs] of result.runs) {
      expect(runs.map(({ contenders }) => contenders.map(({ pid }) => pid))).toEqual([
        result.contenders.get(name),
      ]);
    }
  });

  testHealedCluster(() => result);
});

describe.concurrent("three nodes are partitioned into three sides, and healed", () => {
  let result: PartitionResult;

  beforeAll(async () => {
    result = await cutAndHeal({ failureDetection: FAST_FAILURE_DETECTION }, ([a, b, c]) => [[a], [b], [c]]);
  });
  afterAll(() => result?.cluster[Symbol.asyncDispose]());

  test("after a three-way partition heals, each name clash is resolved only once", () => {
    for (const [name, runs] of result.runs) {
      const shown = runs.map(({ contenders }) => contenders.map(({ pid }) => pid));
      expect(new Set(shown.flat())).toEqual(new Set(result.contenders.get(name)));
      const sets = shown.map((pids) => [...pids].sort().join());
      expect(new Set(sets).size).toBe(sets.length);
      expect(sets.length).toBeLessThan(3);
    }
  });

  testHealedCluster(() => result);
});
