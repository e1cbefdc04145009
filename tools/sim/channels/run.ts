import type { Tracer } from "../machine/trace-lines.ts";
import type { ClusterFaultInjector } from "../objects/faults.ts";
import type { ObjectFault } from "../objects/plan.ts";
import { runObjectSimulation } from "../objects/run.ts";
import type { RunResult } from "../run.ts";
import { SimulatedBrowserClient } from "./client.ts";
import {
  INVARIANT_ACTOR_LOAD_IS_INDEPENDENT_OF_CLIENT_COUNT,
  INVARIANT_CHANNEL_CLIENT_LAG_IS_BOUNDED,
  INVARIANT_NO_LEAKS_AFTER_CLIENTS_DISCONNECT,
} from "./invariants.ts";
import { type ChannelOperation, type ChannelTestPlan, CLIENT_COUNT, NODE_COUNT } from "./plan.ts";
import { ChannelSimulation, OBJECT_IDLE_TIMEOUT_MS } from "./world.ts";

const INVARIANT_CHECK_INTERVAL_MS = 200;
const MAX_CLIENT_LAG_MS = 2_000;
/** How long the cluster takes to detect a crash, and to detect a lost message. */
const MAX_CRASH_DETECTION_TIME_MS = 3_000;
const MAX_MESSAGE_LOSS_DETECTION_TIME_MS = 15_000;
const RECONNECT_STORM_CLIENTS = 20;
/** The most timers that an idle node may have, including those of a history log that it owns. */
const MAX_TIMERS_PER_IDLE_NODE = 8;

/**
 * Runs one channels plan on real nodes. Only one run at a time per OS process, because it replaces the global timers
 * and clock.
 */
export function runChannelTestPlan(plan: ChannelTestPlan, tracer?: Tracer): Promise<RunResult> {
  return runObjectSimulation(new ChannelSimulation(plan, tracer), (world, faults) =>
    new ChannelSimulationRun(world).execute(faults),
  );
}

class ChannelSimulationRun {
  readonly #simulation: ChannelSimulation;
  readonly #simulatedClients: readonly SimulatedBrowserClient[];
  /** The node that each client prefers, and the time of its next reconnect. */
  readonly #nextReconnectByClient = new Map<
    SimulatedBrowserClient,
    { readonly node: number; readonly atMs: number }
  >();
  #quiescentAtMs = Number.POSITIVE_INFINITY;

  constructor(world: ChannelSimulation) {
    this.#simulation = world;
    this.#simulatedClients = Array.from(
      { length: CLIENT_COUNT },
      (_, index) => new SimulatedBrowserClient(world, `c${index}`),
    );
    for (const [node, client] of this.#simulatedClients.entries())
      this.#nextReconnectByClient.set(client, { node, atMs: 0 });
  }

  async execute(faults: ClusterFaultInjector): Promise<void> {
    const world = this.#simulation;
    const { nodes, settings } = world;
    for (let nodeIndex = 0; nodeIndex < NODE_COUNT; nodeIndex += 1) void world.start(nodeIndex);
    for (const operation of settings.operations)
      nodes.clock.after(operation.atMs, () => this.#startOperation(operation));
    for (const fault of settings.faults) nodes.clock.after(fault.atMs, () => void faults.inject(fault));
    await this.#runFor(settings.restAtMs);
    faults.endAll();
    const mayLose = settings.faults.some(({ kind }) => kind !== "drain" && kind !== "crash");
    await this.#runFor(
      (mayLose ? MAX_MESSAGE_LOSS_DETECTION_TIME_MS : MAX_CRASH_DETECTION_TIME_MS) + MAX_CLIENT_LAG_MS,
    );
    this.#quiescentAtMs = nodes.nowMs;
    // An owner that has not noticed a partition finds out at its next save.
    for (const server of world.servers) void world.broadcast(server);
    for (const client of this.#simulatedClients) client.call();
    await this.#runFor(MAX_CLIENT_LAG_MS + 3 * INVARIANT_CHECK_INTERVAL_MS);
    this.#checkClientsAreCurrent();
    if (
      new Set(this.#simulatedClients.map((client) => `${client.cursor} ${client.sharedListEntries}`)).size > 1
    )
      world.fail(INVARIANT_CHANNEL_CLIENT_LAG_IS_BOUNDED, "the clients differ in the end");
    for (const client of this.#simulatedClients) client.checkCallOutcomes();
    await this.#checkReconnectStorm();
    await this.#checkNoLeaksAfterClientsDisconnect();
  }

  async #runFor(ms: number): Promise<void> {
    const { nodes, settings } = this.#simulation;
    for (let leftMs = ms; leftMs > 0; leftMs -= INVARIANT_CHECK_INTERVAL_MS) {
      await nodes.runFor(Math.min(INVARIANT_CHECK_INTERVAL_MS, leftMs));
      for (const client of this.#simulatedClients) this.#reconnectClient(client);
      if (!settings.faults.some((fault) => this.#mayFaultDelayClients(fault))) this.#checkClientsAreCurrent();
    }
  }

  #startOperation(operation: ChannelOperation): void {
    const { nodes, servers } = this.#simulation;
    if (operation.kind === "broadcast") {
      const server = servers.find(({ member }) => member.name === `n${operation.node}`);
      for (let sent = 0; sent < operation.count; sent += 1)
        server?.member.clock.after(0, () => void this.#simulation.broadcast(server));
      return;
    }
    const client = this.#simulatedClients[operation.client] as SimulatedBrowserClient;
    if (operation.kind === "call") for (let sent = 0; sent < operation.count; sent += 1) client.call();
    else if (operation.kind === "repeat") client.resendCompletedCall();
    else {
      client.disconnect();
      this.#nextReconnectByClient.set(client, {
        node: operation.node,
        atMs: nodes.nowMs + operation.afterMs,
      });
      nodes.clock.after(operation.afterMs, () => this.#reconnectClient(client));
    }
  }

  #reconnectClient(client: SimulatedBrowserClient): void {
    const { nodes, servers } = this.#simulation;
    const { atMs = 0, node = 0 } = this.#nextReconnectByClient.get(client) ?? {};
    if (
      client.connection?.server.member.state === "running" ||
      nodes.nowMs < Math.min(atMs, this.#quiescentAtMs)
    )
      return;
    const server = servers.find(({ member }) => member.name === `n${node % NODE_COUNT}`) ?? servers[0];
    if (server === undefined) client.disconnect();
    else client.connect(server);
  }

  /** True if the fault may still make clients lag. A graceful drain must not. */
  #mayFaultDelayClients(fault: ObjectFault): boolean {
    const { mayHaveSplitBrain, nodes, settings } = this.#simulation;
    const isLeaving = fault.kind === "crash" || fault.kind === "drain";
    const sinceMs = nodes.nowMs - fault.atMs - MAX_CLIENT_LAG_MS;
    if (nodes.nowMs < fault.atMs) return false;
    // If the other side of a partition stops before the partition heals, the former owner is never notified.
    if (isLeaving && mayHaveSplitBrain) return true;
    if (isLeaving) return fault.kind === "crash" && sinceMs < MAX_CRASH_DETECTION_TIME_MS;
    return (
      sinceMs < Math.min(fault.forMs, settings.restAtMs - fault.atMs) + MAX_MESSAGE_LOSS_DETECTION_TIME_MS
    );
  }

  #checkClientsAreCurrent(): void {
    const world = this.#simulation;
    const { stateSurvivesAllFaults, mayHaveSplitBrain, nodes } = world;
    const dueMs = nodes.nowMs - MAX_CLIENT_LAG_MS;
    // Without a store, the losing side of a partition loses its messages, and a crash loses the shared list.
    const [callsFromMs, messagesFromMs] = [
      stateSurvivesAllFaults,
      stateSurvivesAllFaults || !mayHaveSplitBrain,
    ].map((isKept) => (isKept ? 0 : this.#quiescentAtMs)) as [number, number];
    const checkBoard = (source: string, hasCurrentActorState: boolean, entries: readonly string[]): void => {
      const shown = new Set(entries);
      const missing = world.calls.find(
        ({ atMs, sentMs, text }) => sentMs >= callsFromMs && atMs < dueMs && !shown.has(text),
      );
      if (!hasCurrentActorState || missing)
        world.fail(
          INVARIANT_CHANNEL_CLIENT_LAG_IS_BOUNDED,
          `${source} ${hasCurrentActorState ? `lacks ${missing?.text}` : "is stale"}`,
        );
    };
    for (const { member, watch } of world.servers) {
      const { status, value = [] } = watch.current;
      if (member.startedAtMs < dueMs) checkBoard(`the watch of ${member.name}`, status === "live", value);
    }
    for (const client of this.#simulatedClients) {
      const {
        connection,
        sharedListEntries: entries,
        hasCurrentActorState,
        messages,
        name,
        lastStreamResetAtMs,
      } = client;
      if (connection === undefined || connection.atMs > dueMs) continue;
      checkBoard(name, hasCurrentActorState, entries);
      const missing = world.broadcasts.find(
        ({ atMs, sentMs, text }) =>
          sentMs > Math.max(lastStreamResetAtMs, messagesFromMs) && atMs < dueMs && !messages.has(text),
      );
      if (missing !== undefined)
        world.fail(INVARIANT_CHANNEL_CLIENT_LAG_IS_BOUNDED, `${name} lacks ${missing.text}`);
    }
  }

  /** Simulates a reconnect storm: many clients with an unknown cursor join one node at once. */
  async #checkReconnectStorm(): Promise<void> {
    const world = this.#simulation;
    const { objectRequestCount } = world;
    const server = this.#simulatedClients[0]?.connection?.server;
    if (server === undefined) throw world.fail(INVARIANT_CHANNEL_CLIENT_LAG_IS_BOUNDED, "no node is running");
    const stormClients = Array.from(
      { length: RECONNECT_STORM_CLIENTS },
      (_, index) => new SimulatedBrowserClient(world, `s${index}`),
    );
    for (const client of stormClients) {
      client.cursor = "";
      client.connect(server);
    }
    await world.nodes.runFor(INVARIANT_CHECK_INTERVAL_MS);
    if (stormClients.some(({ cursor, hasCurrentActorState }) => cursor === "" || !hasCurrentActorState))
      world.fail(INVARIANT_CHANNEL_CLIENT_LAG_IS_BOUNDED, "after a reconnect storm");
    const { watches } = server.node.stats().objects;
    if (world.objectRequestCount > objectRequestCount + RECONNECT_STORM_CLIENTS / 4 || watches > 2)
      world.fail(
        INVARIANT_ACTOR_LOAD_IS_INDEPENDENT_OF_CLIENT_COUNT,
        `${world.objectRequestCount - objectRequestCount} reads and ${watches} watches`,
      );
    for (const client of stormClients) client.disconnect();
  }

  async #checkNoLeaksAfterClientsDisconnect(): Promise<void> {
    const { nodes, servers, settings } = this.#simulation;
    for (const client of this.#simulatedClients) client.disconnect();
    for (const { watch } of servers) await watch.return();
    await nodes.runFor(3 * OBJECT_IDLE_TIMEOUT_MS);
    const left = servers.map(({ history, live, node }) => {
      const { objects, pendingCalls } = node.stats();
      return { open: history.size + live.size + objects.watches + pendingCalls, active: objects.active };
    });
    // The history log stays active for `historyMs`. Without a store, the shared list stays active forever.
    const active = left.reduce((sum, each) => sum + each.active, 0) - (settings.isStored ? 1 : 2);
    if (
      left.some(({ open }) => open > 0) ||
      active > 0 ||
      nodes.clock.pending > MAX_TIMERS_PER_IDLE_NODE * servers.length
    )
      this.#simulation.fail(
        INVARIANT_NO_LEAKS_AFTER_CLIENTS_DISCONNECT,
        `${JSON.stringify(left)}, ${nodes.clock.pending} timers`,
      );
  }
}
