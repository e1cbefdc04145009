import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { groupOf, hostMetaOf } from "../../../src/features/objects/host-meta.ts";
import { hasBit, SHARDS } from "../../../src/features/objects/shards.ts";
import { stackTraceOf } from "../fixed-stack-traces.ts";
import {
  INVARIANT_ACKNOWLEDGED_WRITES_PERSIST,
  INVARIANT_EVERY_ACTOR_IS_REACHABLE,
  INVARIANT_IDLE_ACTORS_DO_NOT_LEAK,
  INVARIANT_ONE_OWNER_PER_SHARD,
} from "./invariants.ts";
import { TEST_DURABLE_OBJECT_TYPE_NAME } from "./list-object.ts";
import { CALL_TIMEOUT_MS, createListActorProxy } from "./operations.ts";
import { objectKeysOf } from "./plan.ts";
import { checkLeasedNamesAcquirable } from "./strict-names.ts";
import { isStoreNetworkFault } from "./unreliable-store.ts";
import type { DurableObjectSimulation } from "./world.ts";

/** Time for the cluster to settle: leases expire, dead nodes are detected, and retries complete. */
export const STABILIZATION_PERIOD_MS = 45_000;
const END_OF_RUN_CHECK_TIMEOUT_MS = 60_000;
/** The check waits for idle objects to be deactivated only if their `idleMs` is at most this. */
const MAX_IDLE_TIMEOUT_FOR_DEACTIVATION_CHECK_MS = 5_000;
/** Time until the periodic sweeps have removed idle objects and abandoned calls. */
const IDLE_ACTOR_CLEANUP_WAIT_MS = 12_000;
/** The most timers that an idle node may have: heartbeats, probes, lease renewal and alarm polling. */
const MAX_TIMERS_PER_IDLE_NODE = 8;
/** How long a search of all shards for alarms may take. */
const ALARM_SEARCH_TIMEOUT_MS = 1_000;

/**
 * Checks, after all faults have ended, that every node can call every object, that all see the same state, and that
 * nothing leaks.
 */
export async function checkAtQuiescence(world: DurableObjectSimulation): Promise<void> {
  const keys = [...new Set(world.plan.operations.flatMap(objectKeysOf))];
  if (world.singletonChecker !== undefined)
    await awaitWithTimeout(world, world.singletonChecker.checkAtQuiescence(), END_OF_RUN_CHECK_TIMEOUT_MS);
  await awaitWithTimeout(world, checkLeasedNamesAcquirable(world), END_OF_RUN_CHECK_TIMEOUT_MS);
  const finalEntries = new Map<string, readonly string[]>();
  await awaitWithTimeout(world, checkObjectStates(world, keys, finalEntries), 2 * CALL_TIMEOUT_MS);
  checkShardOwners(world);
  for (const node of runningNodesOf(world)) {
    const { failedSaves, sentOn } = node.stats().objects;
    if (failedSaves > 0) world.coverage.add("a save fails");
    if (sentOn > 0) world.coverage.add("a call is forwarded");
  }
  const { idleMs, variant } = world.plan;
  if (variant !== "memory" && idleMs <= MAX_IDLE_TIMEOUT_FOR_DEACTIVATION_CHECK_MS) {
    await world.nodes.runFor(2 * idleMs + IDLE_ACTOR_CLEANUP_WAIT_MS);
    // A running alarm search has one timer per store request, so wait for it to finish.
    for (let waitedMs = 0; waitedMs < ALARM_SEARCH_TIMEOUT_MS && hasExcessTimers(world); waitedMs += 100)
      await world.nodes.runFor(100);
    for (const node of runningNodesOf(world)) checkNoLeaks(world, node);
    await awaitWithTimeout(world, checkActorStateSurvivesReactivation(world, finalEntries), CALL_TIMEOUT_MS);
  }
  await awaitWithTimeout(world, stopAllNodes(world), END_OF_RUN_CHECK_TIMEOUT_MS);
}

function runningNodesOf({ nodes }: DurableObjectSimulation): readonly ClusterNode[] {
  return nodes.present.flatMap(({ node }) => node ?? []);
}

/** Advances virtual time until the promise settles, and fails the run if that takes longer than `withinMs`. */
async function awaitWithTimeout(
  world: DurableObjectSimulation,
  promise: Promise<void>,
  withinMs: number,
): Promise<void> {
  promise.catch(() => undefined);
  if (!(await world.nodes.runUntilSettled(promise, withinMs)))
    throw world.fail(INVARIANT_EVERY_ACTOR_IS_REACHABLE, `still pending after ${withinMs} ms`);
  await promise;
}

async function checkObjectStates(
  world: DurableObjectSimulation,
  keys: readonly string[],
  finalEntries: Map<string, readonly string[]>,
): Promise<void> {
  const { history, plan } = world;
  // A delayed store request may have claimed an object for an owner that is gone. Only calls with an id are retried
  // then.
  const named = plan.faults.some((fault) => fault.kind === "store" && isStoreNetworkFault(fault.what));
  for (const key of keys)
    for (const node of runningNodesOf(world)) {
      const text = `${key}:last of ${node.name}`;
      const entry = history.recordCall({ key, text, caller: node.id, named, isAlarm: false });
      try {
        await createListActorProxy(node, key, named ? text : undefined).add(text, 0, "return");
        history.recordOutcome(entry, "done");
        const entries = await createListActorProxy(node, key).entries();
        finalEntries.set(key, entries);
        history.checkFinalState(key, entries);
      } catch (error) {
        world.fail(
          INVARIANT_EVERY_ACTOR_IS_REACHABLE,
          `${node.name} cannot call ${key}: ${stackTraceOf(error)}`,
        );
      }
    }
}

function checkShardOwners(world: DurableObjectSimulation): void {
  for (const node of runningNodesOf(world)) {
    const hosts = node.groups
      .members(groupOf(TEST_DURABLE_OBJECT_TYPE_NAME))
      .map((host) => ({ host, meta: hostMetaOf(host) }));
    for (let shard = 0; shard < SHARDS; shard += 1) {
      const owners = hosts.filter(({ meta }) => meta !== undefined && hasBit(meta.shards, shard));
      if (owners.length > 1)
        world.fail(
          INVARIANT_ONE_OWNER_PER_SHARD,
          `${node.name} sees ${shard} at ${owners.map(({ host }) => host.node).join(" and ")}`,
        );
    }
  }
}

function hasExcessTimers({ nodes }: DurableObjectSimulation): boolean {
  return nodes.clock.pending > MAX_TIMERS_PER_IDLE_NODE * nodes.present.length;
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
    timers: hasExcessTimers(world) ? world.nodes.clock.pending : 0,
  }).filter(([, count]) => count > 0);
  if (leaked.length > 0)
    world.fail(INVARIANT_IDLE_ACTORS_DO_NOT_LEAK, `${node.name} has ${leaked.map(String).join("; ")}`);
}

/** Checks that deactivated objects still have their entries when they are loaded again. */
async function checkActorStateSurvivesReactivation(
  world: DurableObjectSimulation,
  finalEntries: ReadonlyMap<string, readonly string[]>,
): Promise<void> {
  const [node] = runningNodesOf(world);
  if (node === undefined) return;
  for (const [key, before] of finalEntries) {
    const entries = await createListActorProxy(node, key).entries();
    if (entries.join(" ") !== before.join(" "))
      world.fail(
        INVARIANT_ACKNOWLEDGED_WRITES_PERSIST,
        `${key} was ${before.join(" ")}, and is ${entries.join(" ")}`,
      );
  }
}

async function stopAllNodes(world: DurableObjectSimulation): Promise<void> {
  const { nodes } = world;
  for (const member of nodes.present) if (member.node !== undefined) await nodes.stop(member, true);
  // No subscription that a node made for its objects may outlive the node.
  const { subscriptions } = nodes.network;
  if (subscriptions > 0) world.fail(INVARIANT_IDLE_ACTORS_DO_NOT_LEAK, `${subscriptions} subscriptions`);
}
