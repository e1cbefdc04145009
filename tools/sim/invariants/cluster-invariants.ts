import type { InvariantChecker } from "../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../state-machine/cluster.ts";
import { BuiltInResolverChecker } from "./clashes/built-in-conflict-resolvers.ts";
import { ResolverOverlapChecker } from "./clashes/concurrent-conflict-resolvers.ts";
import { ConflictResolverLeakChecker } from "./clashes/conflict-resolver-leaks.ts";
import { NameConflictEventChecker } from "./clashes/name-conflict-events.ts";
import { ConflictLoserChecker } from "./clashes/name-conflict-losers.ts";
import { ConflictResolutionChecker } from "./clashes/name-conflict-resolution.ts";
import { ConflictWinnerChecker } from "./clashes/name-conflict-winners.ts";
import { UnresolvedConflictChecker } from "./clashes/unresolved-name-conflicts.ts";
import { ClusterConvergenceChecker } from "./convergence.ts";
import { GroupMembershipChecker } from "./group-memberships.ts";
import { SpuriousLeaveEventChecker } from "./leave-events.ts";
import { RegistrationRollbackChecker } from "./names/failed-registrations.ts";
import { LockLeakChecker } from "./names/lock-leaks.ts";
import { LockRequestTimeoutChecker } from "./names/lock-request-timeouts.ts";
import { RegistrationMetadataChecker } from "./names/metadata.ts";
import { NameRegistryEventChecker } from "./names/name-events.ts";
import { NameRegistrationChecker } from "./names/name-guarantees.ts";
import { SpuriousUnregisterChecker } from "./names/name-releases.ts";
import { NameTakeoverChecker } from "./names/name-takeovers.ts";
import { RepeatedCommandChecker } from "./names/repeated-commands.ts";
import { CrashDetectionChecker } from "./nodes/crash-detection.ts";
import { DuplicateNodeNameChecker } from "./nodes/duplicate-node-names.ts";
import { NodeDownTimeoutChecker } from "./nodes/node-down-timeouts.ts";
import { NodeUpDownEventChecker } from "./nodes/node-events.ts";
import { OnlySlowChecker } from "./nodes/only-slow.ts";
import { ProcessExitReasonChecker } from "./processes/exit-reasons.ts";
import { ProcessMonitorLeakChecker } from "./processes/process-monitor-leaks.ts";
import { ProcessMonitorChecker } from "./processes/process-monitors.ts";
import { ReadApiConsistencyChecker } from "./read-consistency.ts";
import { HybridLogicalClockChecker } from "./timestamps.ts";
import { UnfinishedWorkChecker } from "./unfinished-work.ts";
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
  (world) => (world.plan.isOnlySlow === true ? new OnlySlowChecker(world) : {}),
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
  (world) => new RepeatedCommandChecker(world),
];
