import { expect, test } from "vitest";
import { planStorm, runAndCheckStorm } from "../support/storm-check.ts";
import { RedisStormFixture } from "../support/storm-fixture.ts";

/** A short TTL, so that many leases expire and are taken over. */
const TTL_MS = 1_000;
const PLAN = planStorm(15, { acquisitions: 50, takeovers: 5 });

test(
  `C1, C2, C3: lease-backed names stay exclusive and linearizable while Redis servers and nodes are killed and paused (STORM_SEED=${PLAN.seed})`,
  async () => {
    expect.hasAssertions();
    await using fixture = await RedisStormFixture.start(TTL_MS);
    await runAndCheckStorm(fixture, PLAN);
  },
  PLAN.seconds * 1_000 + 300_000,
);
