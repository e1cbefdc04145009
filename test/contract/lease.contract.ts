import { describe } from "vitest";
import { perTest } from "../support/per-test.ts";
import { type LeaseHarness, makeFixture } from "./lease/fixture.ts";
import { describeGuard } from "./lease/guard.ts";
import { describeQueues } from "./lease/queues.ts";
import { describeConnections, describeFirstUse, describeSessions } from "./lease/sessions.ts";
import { describeTokens, describeVotes } from "./lease/votes.ts";

export type { LeaseHarness } from "./lease/fixture.ts";

/**
 * Defines the contract tests that every lease store must pass. Lease servers are independent, so the tests use only
 * one.
 */
export function describeLeases(name: string, makeHarness: () => Promise<LeaseHarness>): void {
  describe(name, () => {
    const get = perTest(async () => makeFixture(await makeHarness()));

    describeFirstUse(get);
    describeSessions(get);
    describeVotes(get);
    describeTokens(get);
    describeConnections(get);
    describeQueues(get);
    describeGuard(get);
  });
}
