import { expect, test } from "vitest";
import { planStorm, runAndCheckStorm } from "../support/storm-check.ts";
import { JetstreamStormFixture } from "../support/storm-fixture.ts";

/** Longer than a leader election, or each election would end all leases. */
const TTL_MS = 15_000;
const PLAN = planStorm(45, { acquisitions: 50, takeovers: 5 });

test(
  `C1, C2, C3: lease-backed names stay exclusive and linearizable while JetStream servers and nodes are killed and paused (STORM_SEED=${PLAN.seed})`,
  async () => {
    expect.hasAssertions();
    await using fixture = await JetstreamStormFixture.start(TTL_MS);
    await runAndCheckStorm(fixture, PLAN);
  },
  PLAN.seconds * 1_000 + 300_000,
);
