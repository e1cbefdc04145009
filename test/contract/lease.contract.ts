import { describe } from "vitest";
import { perTest } from "../support/per-test.ts";
import { describeGuard } from "./lease/guard.ts";
import { describeQueues } from "./lease/queues.ts";
import { describeConnections, describeFirstUse, describeSessions } from "./lease/sessions.ts";
import { type LeaseHarness, makeStage } from "./lease/stage.ts";
import { describeTokens, describeVotes } from "./lease/votes.ts";

export type { LeaseHarness } from "./lease/stage.ts";

/** The rules of the lease port, for every store alike. Each server is for itself, so one of them is enough to look at. */
export function describeLeases(name: string, makeHarness: () => Promise<LeaseHarness>): void {
  describe(name, () => {
    const get = perTest(async () => makeStage(await makeHarness()));

    describeFirstUse(get);
    describeSessions(get);
    describeVotes(get);
    describeTokens(get);
    describeConnections(get);
    describeQueues(get);
    describeGuard(get);
  });
}
