import type { Invariant } from "../invariant.ts";
import type { World } from "../machine/world.ts";
import { ArbitersGetFullTimeout } from "./arbiters.ts";
import { BuiltInResolversMatchDocs } from "./built-in-resolvers.ts";
import { WatchersSeeEachClashOnce } from "./clash-events.ts";
import { ClashLosersAreNotified } from "./clash-losers.ts";
import { ClashesAreResolvedOnce } from "./clashes.ts";
import { OneResolverPerClash } from "./concurrent-resolvers.ts";
import { NodesConverge } from "./convergence.ts";
import { CrashesAreDetected } from "./crashes.ts";
import { NodeNamesAreUnique } from "./duplicate-node-names.ts";
import { ExitReasonsAreAccurate } from "./exit-reasons.ts";
import { FailedRegistrationsAreUndone } from "./failed-registrations.ts";
import { ArbitersReleaseGrants } from "./grants.ts";
import { MembershipsMatchJoins } from "./groups.ts";
import { NoFalseLeaveEvents } from "./leave-events.ts";
import { NameMetadataMatchesWrites } from "./metadata.ts";
import { MonitorsDoNotLeak } from "./monitor-leaks.ts";
import { MonitorsFire } from "./monitors.ts";
import { NameEventsAreConsistent } from "./name-events.ts";
import { NameGuaranteesHold } from "./names.ts";
import { NodeDownWaitsForTimeout } from "./node-down-timeouts.ts";
import { NodeEventsAreValid } from "./nodes.ts";
import { OpenClashesShowSameHolder } from "./open-clashes.ts";
import { NoWorkLeftAtQuiescence } from "./quiescence.ts";
import { ReadMethodsAgree } from "./reads.ts";
import { ReleasesWereRequested } from "./releases.ts";
import { ResolversDoNotLeak } from "./resolver-leaks.ts";
import { FormerHoldersAreNotified } from "./takeovers.ts";
import { TimestampsAreCausal } from "./timestamps.ts";
import { VerdictsAreApplied } from "./verdicts.ts";
import { WatchEventsMatchTables } from "./watch-events.ts";

/** All invariants that are checked on the machine tier. */
export const INVARIANTS: readonly ((world: World) => Invariant)[] = [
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
