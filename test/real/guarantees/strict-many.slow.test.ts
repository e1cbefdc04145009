import { expect, test } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { StrictCluster } from "../../support/strict/strict-cluster.ts";

/** Long enough for a busy machine: a server whose replies are a sixth of the TTL late gets no further requests. */
const TTL_MS = 6_000;
const MANY = 10_000;

// `test/unit/lease/quorum/quorum.test.ts` and `contention.slow.test.ts` check renewal cost and takeover time in virtual time.
// `test/real/drivers/redis/leases-cost.slow.test.ts` checks what a renewal costs Redis.
test("a node takes over all 10,000 leases of a killed node (guarantee C4)", async () => {
  await using strict = await StrictCluster.start(2, TTL_MS);
  const { cluster } = strict;
  const [doomed, heir] = cluster.workers;
  await doomed.node.strictRegisterMany("n", MANY);
  expect((await doomed.node.stats()).leases).toMatchObject({ held: MANY + 1, lost: 0 });
  // Queues for one name. All the other names belong to the same session, so they expire with it.
  const standingBy = heir.node.strictRegister("n0", undefined, { wait: true, timeoutMs: 60_000 });
  await eventually(async () => (await strict.waiterCounts("n0")).every((waiters) => waiters === 1));
  await cluster.kill(doomed);
  await standingBy;
  await heir.node.strictRelease("n0");
  await heir.node.strictRegisterMany("n", MANY);
  expect((await heir.node.stats()).leases).toMatchObject({ held: MANY + 1 });
  await cluster.checkBugs();
});
