import { expect, test } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { StrictCluster } from "../../support/strict-cluster.ts";

/** Long enough for a busy machine: servers that owe answers for a sixth of it are not asked for more. */
const TTL_MS = 6_000;
const MANY = 10_000;

// What renewals cost, and how soon names can be had again, is told in virtual time (`test/unit/lease/quorum.test.ts`,
// `contention.test.ts`), and what a renewal costs a Redis server by `test/real/drivers/redis/leases-cost.test.ts`.
test("C4: 10,000 names are held by one session, and all are taken by another node when theirs is killed", async () => {
  await using strict = await StrictCluster.start(2, TTL_MS);
  const { cluster } = strict;
  const [doomed, heir] = cluster.workers;
  await doomed.node.strictRegisterMany("n", MANY);
  expect((await doomed.node.stats()).leases).toMatchObject({ held: MANY + 1, lost: 0 });
  // Stands by, in line for what is held by the same session as all the others.
  const standingBy = heir.node.strictRegister("n0", undefined, { wait: true, timeoutMs: 60_000 });
  await eventually(async () => (await strict.inLine("n0")).every((waiters) => waiters === 1));
  await cluster.kill(doomed);
  await standingBy;
  await heir.node.strictRelease("n0");
  await heir.node.strictRegisterMany("n", MANY);
  expect((await heir.node.stats()).leases).toMatchObject({ held: MANY + 1 });
  await cluster.checkBugs();
});
