import type { Invariant } from "../invariant.ts";
import type { SimulatedCluster } from "../machine/world.ts";
import { ArbitersReleaseGrants } from "./arbiter-grants.ts";
import { ArbitersGetFullTimeout } from "./arbiter-timeouts.ts";
import { BuiltInResolversMatchDocs } from "./built-in-resolvers.ts";
import { WatchersSeeEachClashOnce } from "./clash-events.ts";
import { ClashLosersAreNotified } from "./clash-losers.ts";
import { OneResolverPerClash } from "./concurrent-resolvers.ts";
import { NodesConverge } from "./convergence.ts";
import { CrashesAreDetected } from "./crash-detection.ts";
import { NodeNamesAreUnique } from "./duplicate-node-names.ts";
import { ExitReasonsAreAccurate } from "./exit-reasons.ts";
import { FailedRegistrationsAreUndone } from "./failed-registrations.ts";
import { MembershipsMatchJoins } from "./group-memberships.ts";
import { NoFalseLeaveEvents } from "./leave-events.ts";
import { NameMetadataMatchesWrites } from "./metadata.ts";
import { MonitorsDoNotLeak } from "./monitor-leaks.ts";
import { MonitorsFire } from "./monitors.ts";
import { ClashesAreResolvedOnce } from "./name-clashes.ts";
import { NameEventsAreConsistent } from "./name-events.ts";
import { NameGuaranteesHold } from "./name-guarantees.ts";
import { ReleasesWereRequested } from "./name-releases.ts";
import { FormerHoldersAreNotified } from "./name-takeovers.ts";
import { NodeDownWaitsForTimeout } from "./node-down-timeouts.ts";
import { NodeEventsAreValid } from "./node-events.ts";
import { OpenClashesShowSameHolder } from "./open-clashes.ts";
import { NoWorkLeftAtQuiescence } from "./quiescence.ts";
import { ReadMethodsAgree } from "./read-consistency.ts";
import { ResolversDoNotLeak } from "./resolver-leaks.ts";
import { VerdictsAreApplied } from "./resolver-verdicts.ts";
import { TimestampsAreCausal } from "./timestamps.ts";
import { WatchEventsMatchTables } from "./watch-events.ts";

/** All invariants that are checked on the machine tier. */
export const CLUSTER_INVARIANTS: readonly ((world: SimulatedCluster) => Invariant)[] = [
  (world) => new NodeEventsAreValid(world),
  (world) => new NodeNamesAreUnique(world),
  (world) => new MonitorsFire(world),
  (world) => new ClashesAreResolvedOnce(world),
  (world) => new WatchersSeeEachClashOnce(world),
  (world) => new NameGuaranteesHold(world),
  (world) => new MembershipsMatchJoins(world),
  (world) => new NoFalseLeaveEvents(world),
  (world) => new NodeDownWaitsForTimeout(world),
  (world) => new CrashesAreDetected(world),
  (world) => new ArbitersGetFullTimeout(world),
  (world) => new ArbitersReleaseGrants(world),
  (world) => new OneResolverPerClash(world),
  (world) => new VerdictsAreApplied(world),
  (world) => new ClashLosersAreNotified(world),
  (world) => new OpenClashesShowSameHolder(world),
  (world) => new ReleasesWereRequested(world),
  (world) => new TimestampsAreCausal(world),
  (world) => new NameEventsAreConsistent(world),
  (world) => new ReadMethodsAgree(world),
  (world) => new MonitorsDoNotLeak(world),
  (world) => new ExitReasonsAreAccurate(world),
  (world) => new WatchEventsMatchTables(world),
  (world) => new NameMetadataMatchesWrites(world),
  (world) => new FormerHoldersAreNotified(world),
  (world) => new NodesConverge(world),
  (world) => new FailedRegistrationsAreUndone(world),
  (world) => new ResolversDoNotLeak(world),
  (world) => new BuiltInResolversMatchDocs(world),
  (world) => new NoWorkLeftAtQuiescence(world),
];
