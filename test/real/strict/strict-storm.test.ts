import { expect, test } from "vitest";
import { planStorm, runAndCheckStorm } from "../../support/strict/storm-check.ts";
import { RedisStormFixture } from "../../support/strict/storm-fixture.ts";

/** A short TTL, so that many leases expire and are taken over. */
const TTL_MS = 1_000;
const PLAN = planStorm(15, { acquisitions: 50, takeovers: 5 });

test(
  `Redis leases stay exclusive despite crashes and pauses (STORM_SEED=${PLAN.seed}) (guarantees C1, C2, C3)`,
  async () => {
    expect.hasAssertions();
    await using fixture = await RedisStormFixture.start(TTL_MS);
    await runAndCheckStorm(fixture, PLAN);
  },
  PLAN.seconds * 1_000 + 300_000,
);
