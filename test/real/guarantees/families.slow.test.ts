import { beforeAll, test } from "vitest";
import type { KeyedRole } from "../../../src/index.ts";
import { type Side, SplitCluster } from "../../support/clusters/split-cluster.ts";
import { eventually, WAIT_TIMEOUT_MS } from "../../support/eventually.ts";
import { RedisServer } from "../../support/servers/redis-server.ts";

const KEYS = ["a", "b", "c", "d"];
const LONG = { timeoutMs: WAIT_TIMEOUT_MS };

let redis: RedisServer;
beforeAll(async () => {
  redis = await RedisServer.forObjects();
  return () => redis[Symbol.asyncDispose]();
});

/** Starts a family on one node, and waits until a second node has half of its jobs. Each job hands over the nodes that it has run on. */
async function startFamily(cluster: SplitCluster, strict: boolean) {
  const runs: KeyedRole<string[]>[] = [];
  const list = { read: async () => KEYS };
  const join = async (side: Side) => {
    const node = await cluster.startNode(side, side);
    const start = (role: KeyedRole<string[]>) => {
      if (role.key === "bad" || (role.key === "leftOnly" && side === "right")) throw new Error("broken");
      runs.push(role);
      const path = [...(role.handed ?? []), side];
      return { handle: () => path.join(), stop: () => path };
    };
    const family = node.singletons("feed", start, { keys: () => list.read(), strict, rebalanceAfterMs: 0 });
    await family.refresh(LONG);
    return { node, family };
  };
  const [left, right] = [await join("left"), await join("right")];
  const untilCounts = (...counts: number[]) =>
    eventually(() => [left, right].every(({ family }, index) => family.localKeys.length === counts[index]));
  await untilCounts(2, 2);
  return { left, right, list, untilCounts, liveRuns: () => runs.filter(({ signal }) => !signal.aborted) };
}

test.concurrent.for([false, true])(
  "jobs with strict: %s move once, with their states (guarantees J1, J4, J6)",
  async (strict, { expect }) => {
    await using cluster = await SplitCluster.start(`moves-${strict}`, redis);
    const { left, liveRuns, right } = await startFamily(cluster, strict);
    await left.node.drain();
    for (const name of KEYS.map((key) => `feed:${key}`))
      expect(await right.node.call(strict ? { strictName: name } : { name }, 0, LONG)).toBe("left,right");
    expect(liveRuns().map(({ token }) => token !== undefined)).toEqual(KEYS.map(() => strict));
  },
);

test.concurrent("jobs follow the list, and start again after failures (guarantees J2, J8, J9)", async ({
  expect,
}) => {
  await using cluster = await SplitCluster.start("list", redis);
  const { left, list, liveRuns, right } = await startFamily(cluster, false);
  list.read = async () => ["a", "bad"];
  expect(await right.family.refresh(LONG)).toEqual({ failed: new Map([["bad", "broken"]]) });
  expect(liveRuns().map(({ key }) => key)).toEqual(["a"]);
  liveRuns()[0]?.fail(new Error("closed"));
  expect(liveRuns()).toEqual([]);
  await eventually(() => liveRuns().length === 1);
  // Of two empty nodes, the younger one gets the key first.
  list.read = async () => ["leftOnly"];
  await right.family.refresh(LONG);
  await eventually(() => left.family.localKeys.includes("leftOnly"));
});

test.concurrent("jobs survive a split and the planner's end without a list (guarantees J3, J5, J7)", async ({
  expect,
}) => {
  await using cluster = await SplitCluster.start("split", redis);
  const { left, list, liveRuns, right, untilCounts } = await startFamily(cluster, false);
  list.read = () => Promise.reject(new Error("no database"));
  await expect(right.family.refresh(LONG)).rejects.toThrow("no database");
  await cluster.split();
  await untilCounts(4, 4);
  await cluster.heal();
  await untilCounts(2, 2);
  await left.node.stop();
  await untilCounts(0, 4);
  expect(
    liveRuns()
      .map(({ key }) => key)
      .sort(),
  ).toEqual(KEYS);
});
