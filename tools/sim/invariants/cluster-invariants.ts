import type { Invariant } from "../invariant.ts";
import type { SimulatedCluster } from "../machine/world.ts";
import { NameLockLeakChecker } from "./arbiter-grants.ts";
import { NameCoordinatorTimeoutChecker } from "./arbiter-timeouts.ts";
import { BuiltInConflictResolverChecker } from "./built-in-resolvers.ts";
import { NameConflictEventChecker } from "./clash-events.ts";
import { ConflictLoserNotificationChecker } from "./clash-losers.ts";
import { ConcurrentConflictResolverChecker } from "./concurrent-resolvers.ts";
import { ClusterConvergenceChecker } from "./convergence.ts";
import { CrashDetectionChecker } from "./crash-detection.ts";
import { DuplicateNodeNameChecker } from "./duplicate-node-names.ts";
import { ProcessExitReasonChecker } from "./exit-reasons.ts";
import { RegistrationRollbackChecker } from "./failed-registrations.ts";
import { GroupMembershipChecker } from "./group-memberships.ts";
import { FalseLeaveEventChecker } from "./leave-events.ts";
import { NameMetadataChecker } from "./metadata.ts";
import { ProcessMonitorLeakChecker } from "./monitor-leaks.ts";
import { ProcessMonitorFiringChecker } from "./monitors.ts";
import { NameConflictResolutionChecker } from "./name-clashes.ts";
import { NameRegistryEventChecker } from "./name-events.ts";
import { NameRegistrationChecker } from "./name-guarantees.ts";
import { UnrequestedNameReleaseChecker } from "./name-releases.ts";
import { NameTakeoverNotificationChecker } from "./name-takeovers.ts";
import { NodeDownTimeoutChecker } from "./node-down-timeouts.ts";
import { NodeUpDownEventChecker } from "./node-events.ts";
import { UnresolvedNameConflictChecker } from "./open-clashes.ts";
import { UnfinishedWorkChecker } from "./quiescence.ts";
import { ReadApiConsistencyChecker } from "./read-consistency.ts";
import { ConflictResolverLeakChecker } from "./resolver-leaks.ts";
import { ConflictDecisionChecker } from "./resolver-verdicts.ts";
import { CausalTimestampChecker } from "./timestamps.ts";
import { WatchEventReplayChecker } from "./watch-events.ts";

/** All invariants that are checked on the machine tier. */
export const CLUSTER_INVARIANTS: readonly ((world: SimulatedCluster) => Invariant)[] = [
  (world) => new NodeUpDownEventChecker(world),
  (world) => new DuplicateNodeNameChecker(world),
  (world) => new ProcessMonitorFiringChecker(world),
  (world) => new NameConflictResolutionChecker(world),
  (world) => new NameConflictEventChecker(world),
  (world) => new NameRegistrationChecker(world),
  (world) => new GroupMembershipChecker(world),
  (world) => new FalseLeaveEventChecker(world),
  (world) => new NodeDownTimeoutChecker(world),
  (world) => new CrashDetectionChecker(world),
  (world) => new NameCoordinatorTimeoutChecker(world),
  (world) => new NameLockLeakChecker(world),
  (world) => new ConcurrentConflictResolverChecker(world),
  (world) => new ConflictDecisionChecker(world),
  (world) => new ConflictLoserNotificationChecker(world),
  (world) => new UnresolvedNameConflictChecker(world),
  (world) => new UnrequestedNameReleaseChecker(world),
  (world) => new CausalTimestampChecker(world),
  (world) => new NameRegistryEventChecker(world),
  (world) => new ReadApiConsistencyChecker(world),
  (world) => new ProcessMonitorLeakChecker(world),
  (world) => new ProcessExitReasonChecker(world),
  (world) => new WatchEventReplayChecker(world),
  (world) => new NameMetadataChecker(world),
  (world) => new NameTakeoverNotificationChecker(world),
  (world) => new ClusterConvergenceChecker(world),
  (world) => new RegistrationRollbackChecker(world),
  (world) => new ConflictResolverLeakChecker(world),
  (world) => new BuiltInConflictResolverChecker(world),
  (world) => new UnfinishedWorkChecker(world),
];
