import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { groupOf, hostMetaOf } from "../../../src/features/objects/host-meta.ts";
import { hasBit, SHARDS } from "../../../src/features/objects/shards.ts";
import { originalStackTraceOf } from "../determinism/deterministic-stack-traces.ts";
import {
  INVARIANT_ACKNOWLEDGED_WRITES_PERSIST,
  INVARIANT_EVERY_OBJECT_IS_REACHABLE,
  INVARIANT_IDLE_OBJECTS_DO_NOT_LEAK,
  INVARIANT_ONE_OWNER_PER_SHARD,
} from "./invariants.ts";
import { checkLeasesCanBeAcquired } from "./lease-operations.ts";
import { CALL_TIMEOUT_MS, getTestObjectStub } from "./operations.ts";
import { objectKeysUsedBy } from "./plan.ts";
import type { DurableObjectSimulation } from "./simulation.ts";
import { TEST_OBJECT_TYPE_NAME } from "./test-object.ts";
import { isStoreNetworkFault } from "./unreliable-store.ts";

/** Time for the cluster to settle: leases expire, dead nodes are detected, and retries complete. */
export const STABILIZATION_PERIOD_MS = 45_000;
const FINAL_CHECK_TIMEOUT_MS = 60_000;
/** The check waits for idle objects to be deactivated only if their `idleMs` is at most this. */
const MAX_WAITABLE_IDLE_TIMEOUT_MS = 5_000;
/** Time until the periodic sweeps have removed idle objects and abandoned calls. */
const IDLE_OBJECT_CLEANUP_WAIT_MS = 12_000;
/** The most timers that an idle node may have: heartbeats, probes, lease renewal and alarm polling. */
const MAX_TIMERS_PER_IDLE_NODE = 8;
/** How long a search of all shards for alarms may take. */
const ALARM_SCAN_TIMEOUT_MS = 1_000;

/**
 * Checks, after all faults have ended, that every node can call every object, that all see the same state, and that
 * nothing leaks.
 */
export async function runFinalChecks(world: DurableObjectSimulation): Promise<void> {
  const keys = [...new Set(world.plan.operations.flatMap(objectKeysUsedBy))];
  if (world.singletonChecker !== undefined)
    await awaitWithTimeout(world, world.singletonChecker.checkAtEndOfRun(), FINAL_CHECK_TIMEOUT_MS);
  await awaitWithTimeout(world, checkLeasesCanBeAcquired(world), FINAL_CHECK_TIMEOUT_MS);
  const finalEntries = new Map<string, readonly string[]>();
  await awaitWithTimeout(world, checkObjectStates(world, keys, finalEntries), 2 * CALL_TIMEOUT_MS);
  checkShardOwners(world);
  for (const node of runningNodesOf(world)) {
    const { failedSaves, sentOn } = node.stats().objects;
    if (failedSaves > 0) world.coveragePoints.add("a save fails");
    if (sentOn > 0) world.coveragePoints.add("a call is forwarded");
  }
  const { idleMs, variant } = world.plan;
  if (variant !== "memory" && idleMs <= MAX_WAITABLE_IDLE_TIMEOUT_MS) {
    await world.cluster.runFor(2 * idleMs + IDLE_OBJECT_CLEANUP_WAIT_MS);
    // A running alarm search has one timer per store request, so wait for it to finish.
    for (let waitedMs = 0; waitedMs < ALARM_SCAN_TIMEOUT_MS && hasLeakedTimers(world); waitedMs += 100)
      await world.cluster.runFor(100);
    for (const node of runningNodesOf(world)) checkNoLeaks(world, node);
    await awaitWithTimeout(world, checkStateSurvivesReload(world, finalEntries), CALL_TIMEOUT_MS);
  }
  await awaitWithTimeout(world, stopAllNodes(world), FINAL_CHECK_TIMEOUT_MS);
}

function runningNodesOf({ cluster }: DurableObjectSimulation): readonly ClusterNode[] {
  return cluster.present.flatMap(({ node }) => node ?? []);
}

/** Advances virtual time until the promise settles, and fails the run if that takes longer than `withinMs`. */
async function awaitWithTimeout(
  world: DurableObjectSimulation,
  promise: Promise<void>,
  withinMs: number,
): Promise<void> {
  promise.catch(() => undefined);
  if (!(await world.cluster.runUntilSettled(promise, withinMs)))
    throw world.reportViolation(INVARIANT_EVERY_OBJECT_IS_REACHABLE, `still pending after ${withinMs} ms`);
  await promise;
}

async function checkObjectStates(
  world: DurableObjectSimulation,
  keys: readonly string[],
  finalEntries: Map<string, readonly string[]>,
): Promise<void> {
  const { callHistory, plan } = world;
  // A delayed store request may have claimed an object for an owner that is gone. Only calls with an id are retried
  // then.
  const hasIdempotencyKey = plan.faults.some(
    (fault) => fault.kind === "store" && isStoreNetworkFault(fault.what),
  );
  for (const objectKey of keys)
    for (const node of runningNodesOf(world)) {
      const appendedText = `${objectKey}:last of ${node.name}`;
      const entry = callHistory.recordCall({
        objectKey,
        appendedText,
        callerNodeId: node.id,
        hasIdempotencyKey,
        isTriggeredByAlarm: false,
      });
      try {
        await getTestObjectStub(node, objectKey, hasIdempotencyKey ? appendedText : undefined).add(
          appendedText,
          0,
          "return",
        );
        callHistory.recordOutcome(entry, "done");
        const entries = await getTestObjectStub(node, objectKey).entries();
        finalEntries.set(objectKey, entries);
        callHistory.checkFinalState(objectKey, entries);
      } catch (error) {
        world.reportViolation(
          INVARIANT_EVERY_OBJECT_IS_REACHABLE,
          `${node.name} cannot call ${objectKey}: ${originalStackTraceOf(error)}`,
        );
      }
    }
}

function checkShardOwners(world: DurableObjectSimulation): void {
  for (const node of runningNodesOf(world)) {
    const hosts = node.groups
      .members(groupOf(TEST_OBJECT_TYPE_NAME))
      .map((host) => ({ host, meta: hostMetaOf(host) }));
    for (let shard = 0; shard < SHARDS; shard += 1) {
      const owners = hosts.filter(({ meta }) => meta !== undefined && hasBit(meta.shards, shard));
      if (owners.length > 1)
        world.reportViolation(
          INVARIANT_ONE_OWNER_PER_SHARD,
          `${node.name} sees ${shard} at ${owners.map(({ host }) => host.node).join(" and ")}`,
        );
    }
  }
}

function hasLeakedTimers({ cluster }: DurableObjectSimulation): boolean {
  return cluster.clock.pending > MAX_TIMERS_PER_IDLE_NODE * cluster.present.length;
}

function checkNoLeaks(world: DurableObjectSimulation, node: ClusterNode): void {
  const { mailboxes, monitors, objects, pendingCalls, processes } = node.stats();
  const leaked = Object.entries({
    objects: objects.active,
    // Each hosted object type has one process of its own.
    processes: processes - objects.types,
    messages: mailboxes,
    monitors,
    calls: pendingCalls,
    timers: hasLeakedTimers(world) ? world.cluster.clock.pending : 0,
  }).filter(([, count]) => count > 0);
  if (leaked.length > 0)
    world.reportViolation(
      INVARIANT_IDLE_OBJECTS_DO_NOT_LEAK,
      `${node.name} has ${leaked.map(String).join("; ")}`,
    );
}

/** Checks that deactivated objects still have their entries when they are loaded again. */
async function checkStateSurvivesReload(
  world: DurableObjectSimulation,
  finalEntries: ReadonlyMap<string, readonly string[]>,
): Promise<void> {
  const [node] = runningNodesOf(world);
  if (node === undefined) return;
  for (const [key, before] of finalEntries) {
    const entries = await getTestObjectStub(node, key).entries();
    if (entries.join(" ") !== before.join(" "))
      world.reportViolation(
        INVARIANT_ACKNOWLEDGED_WRITES_PERSIST,
        `${key} was ${before.join(" ")}, and is ${entries.join(" ")}`,
      );
  }
}

async function stopAllNodes(world: DurableObjectSimulation): Promise<void> {
  const { cluster } = world;
  for (const member of cluster.present) if (member.node !== undefined) await cluster.stop(member, true);
  // No subscription that a node made for its objects may outlive the node.
  const { subscriptions } = cluster.network;
  if (subscriptions > 0)
    world.reportViolation(INVARIANT_IDLE_OBJECTS_DO_NOT_LEAK, `${subscriptions} subscriptions`);
}
