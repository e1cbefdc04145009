import { describe, vi } from "vitest";
import { perTest } from "../support/per-test.ts";
import { LONG_TTL_MS, SHORT_TTL_MS } from "../support/strict/ttl.ts";
import { describeExpiry, describeQuorumExpiry } from "./lease/expiry.ts";
import { type LeaseHarness, makeFixture, ResendingPeer } from "./lease/fixture.ts";
import { describeDataLoss, describeSilence, describeSuspension } from "./lease/guard.ts";
import { describeOvertakenReservation, describeQueues } from "./lease/queues.ts";
import {
  describeConnections,
  describeFirstUse,
  describeInitialization,
  describeSessions,
} from "./lease/sessions.ts";
import { describeTokens, describeVotes } from "./lease/votes.ts";

export type { LeaseHarness } from "./lease/fixture.ts";

type Kind = "quorum" | "guarded" | "single";
type MakeHarness = (ttlMs: number) => Promise<LeaseHarness>;

/** Enough for all tests that wait for an expiry to do so at once. */
const MAX_CONCURRENT_TESTS = 16;

/**
 * Defines the contract tests that every lease store must pass. Lease servers are independent, so the tests use only
 * one.
 *
 * @param kind `quorum` for several servers that can lose data, `single` for a store that acts as one server, and `guarded` for
 * one such server that has guard periods
 */
export function describeLeases(name: string, kind: Kind, makeHarness: MakeHarness): void {
  vi.setConfig({ maxConcurrency: MAX_CONCURRENT_TESTS });
  describeLeaseRequests(name, kind, makeHarness);

  describe(`${name}, as time passes`, () => {
    const get = perTest(async () => makeFixture(await makeHarness(SHORT_TTL_MS), ResendingPeer));
    describeExpiry(get);
    describeSilence(get);
    if (kind !== "single") describeSuspension(get);
    if (kind === "quorum") {
      describeQuorumExpiry(get);
      describeDataLoss(get);
    }
  });
}

/** Defines the part of the contract that waits for no expiry. */
export function describeLeaseRequests(name: string, kind: Kind, makeHarness: MakeHarness): void {
  describe(name, () => {
    const get = perTest(async () => makeFixture(await makeHarness(LONG_TTL_MS)));
    if (kind !== "single") describeInitialization(get);
    describeFirstUse(get);
    describeSessions(get);
    describeVotes(get);
    describeTokens(get);
    describeConnections(get);
    describeQueues(get);
    if (kind !== "single") describeOvertakenReservation(get);
  });
}
