import { afterAll, beforeAll, expect, test } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { StrictCluster } from "../../support/strict/strict-cluster.ts";
import { SHORT_TTL_MS } from "../../support/strict/ttl.ts";
import type { Holding } from "../../support/worker/strict-commands.ts";
import type { Worker } from "../../support/worker/worker-client.ts";

const HOLD_MS = 20;
const WAIT_MS = 60_000;

// `test/unit/lease/quorum/contention.slow.test.ts` checks waiting times and starvation in virtual time, on three and five servers.
let strict: StrictCluster<4>;

beforeAll(async () => {
  strict = await StrictCluster.start(4, SHORT_TTL_MS);
});
afterAll(() => strict[Symbol.asyncDispose]());

/** Waits until every server has this many waiters queued, so that later waiters are behind them on all servers. */
async function untilQueued(name: string, count: number): Promise<void> {
  let last: readonly number[] = [];
  const areThere = async (): Promise<boolean> => {
    last = await strict.waiterCounts(name);
    return last.every((waiters) => waiters === count);
  };
  await eventually(areThere, { what: () => `in line: ${last.join()}` });
}

function contend(worker: Worker, name: string): Promise<Holding> {
  return worker.node.strictContend(name, HOLD_MS, WAIT_MS);
}

/** @returns the indexes in `holdings`, sorted by token */
function servedOneAtATime(holdings: readonly Holding[]): readonly number[] {
  const inOrder = [...holdings.entries()].sort(([, left], [, right]) => (left.token < right.token ? -1 : 1));
  for (const [index, [, next]] of inOrder.entries()) {
    const before = inOrder[index - 1]?.[1];
    if (before === undefined) continue;
    expect(before.token).toBeLessThan(next.token);
    expect(before.toMs).toBeLessThanOrEqual(next.fromMs);
  }
  return inOrder.map(([place]) => place);
}

test("16 clients waiting for one lease get it one at a time, in order (guarantees C1, C5)", async () => {
  const { workers } = strict.cluster;
  const first = await workers[0].node.strictRegister("x", undefined);
  const contending: Promise<Holding>[] = [];
  // Starts four contenders at once, one per process, and the next four once these are queued.
  for (let burst = 0; burst < 4; burst += 1) {
    for (const worker of workers) contending.push(contend(worker, "x"));
    await untilQueued("x", contending.length);
  }
  await workers[0].node.strictRelease("x");
  const holdings = await Promise.all(contending);
  expect(holdings.every(({ token }) => token > first.token)).toBe(true);
  const bursts = servedOneAtATime(holdings).map((place) => Math.floor(place / 4));
  expect(bursts).toEqual([0, 0, 0, 0, 1, 1, 1, 1, 2, 2, 2, 2, 3, 3, 3, 3]);
  await strict.cluster.checkBugs();
});

// A real timer fires at once if its delay is too long. `test/unit/node/endless-waits.slow.test.ts` waits for 60 days in virtual time.
test("a waiter with an infinite timeout keeps its place (guarantee N7)", async () => {
  const [holder, first, second] = strict.cluster.workers;
  await holder.node.strictRegister("endless", undefined);
  const endless = first.node.strictContend("endless", HOLD_MS, Number.POSITIVE_INFINITY);
  await untilQueued("endless", 1);
  const later = contend(second, "endless");
  await untilQueued("endless", 2);
  await holder.node.strictRelease("endless");
  expect(servedOneAtATime(await Promise.all([endless, later]))).toEqual([0, 1]);
});

test("a waiting process is skipped if it dies just as the lease becomes free (guarantee C5)", async () => {
  const [holder, next, last, doomed] = strict.cluster.workers;
  await holder.node.strictRegister("y", undefined);
  // If this waiter gets the name, it holds it until it is killed.
  void doomed.node.strictContend("y", WAIT_MS, WAIT_MS).catch(() => {});
  await untilQueued("y", 1);
  const waiting = contend(next, "y");
  await untilQueued("y", 2);
  const behind = contend(last, "y");
  await untilQueued("y", 3);
  const released = holder.node.strictRelease("y");
  await strict.cluster.kill(doomed);
  await released;
  expect(servedOneAtATime(await Promise.all([waiting, behind]))).toEqual([0, 1]);
  await strict.cluster.checkBugs();
});
