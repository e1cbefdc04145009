import { expect, test } from "vitest";
import { planStorm, runAndCheckStorm } from "../../support/strict/storm-check.ts";
import { JetstreamStormFixture } from "../../support/strict/storm-fixture.ts";

/** Longer than a leader election, or each election would end all leases. */
const TTL_MS = 15_000;
const PLAN = planStorm(45, { acquisitions: 50, takeovers: 5 });

test(
  `JetStream leases stay exclusive despite crashes and pauses (STORM_SEED=${PLAN.seed}) (guarantees C1, C2, C3)`,
  async () => {
    expect.hasAssertions();
    await using fixture = await JetstreamStormFixture.start(TTL_MS);
    await runAndCheckStorm(fixture, PLAN);
  },
  PLAN.seconds * 1_000 + 300_000,
);
