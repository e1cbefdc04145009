import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { groupOf, hostMetaOf } from "../../../src/features/objects/host-meta.ts";
import { hasBit, SHARDS } from "../../../src/features/objects/shards.ts";
import { stackOf } from "./context.ts";
import { LIST } from "./definition.ts";
import { checkLocks } from "./locks.ts";
import { CALL_MS, listAt } from "./operations.ts";
import { keysOf } from "./plan.ts";
import { KEPT, NOTHING_LEFT, PLACED, SERVED } from "./rules.ts";
import { isDetour } from "./store.ts";
import type { ObjectWorld } from "./world.ts";

/** Until leases have run out, a dead node is known to be, and what was tried again has come through. */
export const REST_MS = 45_000;
const STOP_MS = 60_000;
/** Objects that are put away sooner are waited for. */
const SOON_MS = 5_000;
/** Until it has been looked for idle objects, and for calls that nobody waits for. */
const SWEPT_MS = 12_000;
/** What a node at rest has, whatever it has run: its heartbeats, probes, leases, and the look-out for alarms. */
const TIMERS = 8;
/** How long a search of all shards for alarms may take. */
const SEARCH_MS = 1_000;

/** When nothing goes wrong any more: every node can call every object, all find the same, and nothing is left of it. */
export async function checkAtRest(world: ObjectWorld): Promise<void> {
  const keys = [...new Set(world.plan.operations.flatMap(keysOf))];
  if (world.singletons !== undefined) await settled(world, world.singletons.checkAtRest(), STOP_MS);
  await settled(world, checkLocks(world), STOP_MS);
  const kept = new Map<string, readonly string[]>();
  await settled(world, compare(world, keys, kept), 2 * CALL_MS);
  checkOwners(world);
  for (const node of nodesOf(world)) {
    const { failedSaves, sentOn } = node.stats().objects;
    if (failedSaves > 0) world.marks.add("a save fails");
    if (sentOn > 0) world.marks.add("a call is sent on");
  }
  const { idleMs, variant } = world.plan;
  if (variant !== "memory" && idleMs <= SOON_MS) {
    await world.nodes.runFor(2 * idleMs + SWEPT_MS);
    // A search for alarms has a timer for each of its requests.
    for (let waitedMs = 0; waitedMs < SEARCH_MS && hasManyTimers(world); waitedMs += 100)
      await world.nodes.runFor(100);
    for (const node of nodesOf(world)) checkIdle(world, node);
    await settled(world, checkKept(world, kept), CALL_MS);
  }
  await settled(world, leave(world), STOP_MS);
}

function nodesOf({ nodes }: ObjectWorld): readonly ClusterNode[] {
  return nodes.present.flatMap(({ node }) => node ?? []);
}

/** Lets time pass until it is. */
async function settled(world: ObjectWorld, promise: Promise<void>, withinMs: number): Promise<void> {
  promise.catch(() => undefined);
  if (!(await world.nodes.runUntilSettled(promise, withinMs)))
    throw world.fail(SERVED, `not over after ${withinMs} ms`);
  await promise;
}

async function compare(
  world: ObjectWorld,
  keys: readonly string[],
  kept: Map<string, readonly string[]>,
): Promise<void> {
  const { history, plan } = world;
  // What came late to the store may have taken an object over, for nobody. Only a named call is repeated then.
  const named = plan.faults.some((fault) => fault.kind === "store" && isDetour(fault.what));
  for (const key of keys)
    for (const node of nodesOf(world)) {
      const text = `${key}:last of ${node.name}`;
      const entry = history.ask({ key, text, caller: node.id, named, isAlarm: false });
      try {
        await listAt(node, key, named ? text : undefined).add(text, 0, "return");
        history.answered(entry, "done");
        const entries = await listAt(node, key).entries();
        kept.set(key, entries);
        history.check(key, entries);
      } catch (error) {
        world.fail(SERVED, `${node.name} cannot call ${key}: ${stackOf(error)}`);
      }
    }
}

function checkOwners(world: ObjectWorld): void {
  for (const node of nodesOf(world)) {
    const hosts = node.groups.members(groupOf(LIST)).map((host) => ({ host, meta: hostMetaOf(host) }));
    for (let shard = 0; shard < SHARDS; shard += 1) {
      const owners = hosts.filter(({ meta }) => meta !== undefined && hasBit(meta.shards, shard));
      if (owners.length > 1)
        world.fail(
          PLACED,
          `${node.name} sees ${shard} at ${owners.map(({ host }) => host.node).join(" and ")}`,
        );
    }
  }
}

function hasManyTimers({ nodes }: ObjectWorld): boolean {
  return nodes.clock.pending > TIMERS * nodes.present.length;
}

function checkIdle(world: ObjectWorld, node: ClusterNode): void {
  const { mailboxes, monitors, objects, pendingCalls, processes } = node.stats();
  const left = Object.entries({
    objects: objects.active,
    // The host is one.
    processes: processes - objects.types,
    messages: mailboxes,
    monitors,
    calls: pendingCalls,
    timers: hasManyTimers(world) ? world.nodes.clock.pending : 0,
  }).filter(([, count]) => count > 0);
  if (left.length > 0) world.fail(NOTHING_LEFT, `${node.name} has ${left.map(String).join("; ")}`);
}

/** What was put away is read again. */
async function checkKept(world: ObjectWorld, kept: ReadonlyMap<string, readonly string[]>): Promise<void> {
  const [node] = nodesOf(world);
  if (node === undefined) return;
  for (const [key, before] of kept) {
    const entries = await listAt(node, key).entries();
    if (entries.join(" ") !== before.join(" "))
      world.fail(KEPT, `${key} was ${before.join(" ")}, and is ${entries.join(" ")}`);
  }
}

async function leave(world: ObjectWorld): Promise<void> {
  const { nodes } = world;
  for (const member of nodes.present) if (member.node !== undefined) await nodes.stop(member, true);
  // Nothing that a node has begun for its objects outlives it.
  const { subscriptions } = nodes.network;
  if (subscriptions > 0) world.fail(NOTHING_LEFT, `${subscriptions} subscriptions`);
}
