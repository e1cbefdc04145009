import type { InvariantChecker } from "../invariant-checker.ts";
import type { SimulatedCluster } from "../state-machine/cluster.ts";
import { BuiltInResolverChecker } from "./built-in-conflict-resolvers.ts";
import { ResolverOverlapChecker } from "./concurrent-conflict-resolvers.ts";
import { ConflictResolverLeakChecker } from "./conflict-resolver-leaks.ts";
import { ClusterConvergenceChecker } from "./convergence.ts";
import { CrashDetectionChecker } from "./crash-detection.ts";
import { DuplicateNodeNameChecker } from "./duplicate-node-names.ts";
import { ProcessExitReasonChecker } from "./exit-reasons.ts";
import { RegistrationRollbackChecker } from "./failed-registrations.ts";
import { GroupMembershipChecker } from "./group-memberships.ts";
import { SpuriousLeaveEventChecker } from "./leave-events.ts";
import { LockLeakChecker } from "./lock-leaks.ts";
import { LockRequestTimeoutChecker } from "./lock-request-timeouts.ts";
import { RegistrationMetadataChecker } from "./metadata.ts";
import { NameConflictEventChecker } from "./name-conflict-events.ts";
import { ConflictLoserChecker } from "./name-conflict-losers.ts";
import { ConflictResolutionChecker } from "./name-conflict-resolution.ts";
import { ConflictWinnerChecker } from "./name-conflict-winners.ts";
import { NameRegistryEventChecker } from "./name-events.ts";
import { NameRegistrationChecker } from "./name-guarantees.ts";
import { SpuriousUnregisterChecker } from "./name-releases.ts";
import { NameTakeoverChecker } from "./name-takeovers.ts";
import { NodeDownTimeoutChecker } from "./node-down-timeouts.ts";
import { NodeUpDownEventChecker } from "./node-events.ts";
import { ProcessMonitorLeakChecker } from "./process-monitor-leaks.ts";
import { ProcessMonitorChecker } from "./process-monitors.ts";
import { ReadApiConsistencyChecker } from "./read-consistency.ts";
import { HybridLogicalClockChecker } from "./timestamps.ts";
import { UnfinishedWorkChecker } from "./unfinished-work.ts";
import { UnresolvedConflictChecker } from "./unresolved-name-conflicts.ts";
import { WatchEventReplayChecker } from "./watch-events.ts";

/** All invariants that are checked on the machine tier. */
export const CLUSTER_INVARIANTS: readonly ((world: SimulatedCluster) => InvariantChecker)[] = [
  (world) => new NodeUpDownEventChecker(world),
  (world) => new DuplicateNodeNameChecker(world),
  (world) => new ProcessMonitorChecker(world),
  (world) => new ConflictResolutionChecker(world),
  (world) => new NameConflictEventChecker(world),
  (world) => new NameRegistrationChecker(world),
  (world) => new GroupMembershipChecker(world),
  (world) => new SpuriousLeaveEventChecker(world),
  (world) => new NodeDownTimeoutChecker(world),
  (world) => new CrashDetectionChecker(world),
  (world) => new LockRequestTimeoutChecker(world),
  (world) => new LockLeakChecker(world),
  (world) => new ResolverOverlapChecker(world),
  (world) => new ConflictWinnerChecker(world),
  (world) => new ConflictLoserChecker(world),
  (world) => new UnresolvedConflictChecker(world),
  (world) => new SpuriousUnregisterChecker(world),
  (world) => new HybridLogicalClockChecker(world),
  (world) => new NameRegistryEventChecker(world),
  (world) => new ReadApiConsistencyChecker(world),
  (world) => new ProcessMonitorLeakChecker(world),
  (world) => new ProcessExitReasonChecker(world),
  (world) => new WatchEventReplayChecker(world),
  (world) => new RegistrationMetadataChecker(world),
  (world) => new NameTakeoverChecker(world),
  (world) => new ClusterConvergenceChecker(world),
  (world) => new RegistrationRollbackChecker(world),
  (world) => new ConflictResolverLeakChecker(world),
  (world) => new BuiltInResolverChecker(world),
  (world) => new UnfinishedWorkChecker(world),
];
