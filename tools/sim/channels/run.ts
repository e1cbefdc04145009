import type { ClusterFaultInjector } from "../durable-objects/faults.ts";
import type { PlannedClusterFault } from "../durable-objects/plan.ts";
import { runObjectSimulation } from "../durable-objects/run.ts";
import type { SimulationResult } from "../runner/run.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import { SimulatedBrowserClient } from "./client.ts";
import {
  INVARIANT_CLIENT_LAG_IS_BOUNDED,
  INVARIANT_NO_LEAKS_AFTER_DISCONNECT,
  INVARIANT_NO_THUNDERING_HERD,
} from "./invariants.ts";
import { type ChannelOperation, type ChannelTestPlan, CLIENT_COUNT, NODE_COUNT } from "./plan.ts";
import { ChannelSimulation, OBJECT_IDLE_TIMEOUT_MS } from "./simulation.ts";

const INVARIANT_CHECK_INTERVAL_MS = 200;
const MAX_CLIENT_LAG_MS = 2_000;
/** How long the cluster takes to detect a crash, and to detect a lost message. */
const MAX_CRASH_DETECTION_MS = 3_000;
const MAX_MESSAGE_LOSS_DETECTION_MS = 15_000;
const RECONNECT_STORM_CLIENT_COUNT = 20;
/** The most timers that an idle node may have, including those of a history log that it owns. */
const MAX_TIMERS_PER_IDLE_NODE = 8;

/**
 * Runs one channels plan on real nodes. Only one run at a time per OS process, because it replaces the global timers
 * and clock.
 */
export function runChannelTestPlan(
  plan: ChannelTestPlan,
  tracer?: TraceLineListener,
): Promise<SimulationResult> {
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
  #clusterSettledAtMs = Number.POSITIVE_INFINITY;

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
    const { cluster, channelPlan } = world;
    for (let nodeIndex = 0; nodeIndex < NODE_COUNT; nodeIndex += 1) void world.startNode(nodeIndex);
    for (const operation of channelPlan.operations)
      cluster.clock.after(operation.atMs, () => this.#startOperation(operation));
    for (const fault of channelPlan.faults) cluster.clock.after(fault.atMs, () => void faults.inject(fault));
    await this.#advanceTimeBy(channelPlan.restAtMs);
    faults.endAllFaults();
    const mayLose = channelPlan.faults.some(({ kind }) => kind !== "drain" && kind !== "crash");
    await this.#advanceTimeBy(
      (mayLose ? MAX_MESSAGE_LOSS_DETECTION_MS : MAX_CRASH_DETECTION_MS) + MAX_CLIENT_LAG_MS,
    );
    this.#clusterSettledAtMs = cluster.nowMs;
    // An owner that has not noticed a partition finds out at its next save.
    for (const server of world.servers) void world.broadcast(server);
    for (const client of this.#simulatedClients) client.appendItemToSharedList();
    await this.#advanceTimeBy(MAX_CLIENT_LAG_MS + 3 * INVARIANT_CHECK_INTERVAL_MS);
    this.#checkClientsAreUpToDate();
    if (
      new Set(
        this.#simulatedClients.map((client) => `${client.lastMessageCursor} ${client.displayedObjectState}`),
      ).size > 1
    )
      world.reportViolation(INVARIANT_CLIENT_LAG_IS_BOUNDED, "the clients differ in the end");
    for (const client of this.#simulatedClients) client.checkCallOutcomes();
    await this.#checkReconnectStorm();
    await this.#checkLeaksAfterDisconnect();
  }

  async #advanceTimeBy(ms: number): Promise<void> {
    const { cluster, channelPlan } = this.#simulation;
    for (let leftMs = ms; leftMs > 0; leftMs -= INVARIANT_CHECK_INTERVAL_MS) {
      await cluster.runFor(Math.min(INVARIANT_CHECK_INTERVAL_MS, leftMs));
      for (const client of this.#simulatedClients) this.#reconnectClient(client);
      if (!channelPlan.faults.some((fault) => this.#canFaultCauseClientLag(fault)))
        this.#checkClientsAreUpToDate();
    }
  }

  #startOperation(operation: ChannelOperation): void {
    const { cluster, servers } = this.#simulation;
    if (operation.kind === "broadcast") {
      const server = servers.find(({ simulatedNode }) => simulatedNode.name === `n${operation.node}`);
      for (let sent = 0; sent < operation.count; sent += 1)
        server?.simulatedNode.clock.after(0, () => void this.#simulation.broadcast(server));
      return;
    }
    const client = this.#simulatedClients[operation.client] as SimulatedBrowserClient;
    if (operation.kind === "call")
      for (let sent = 0; sent < operation.count; sent += 1) client.appendItemToSharedList();
    else if (operation.kind === "repeat") client.resendCompletedCall();
    else {
      client.disconnect();
      this.#nextReconnectByClient.set(client, {
        node: operation.node,
        atMs: cluster.nowMs + operation.afterMs,
      });
      cluster.clock.after(operation.afterMs, () => {
        // All clients return when the cluster has settled. A later rejoin would undo the disconnect of the leak check.
        if (cluster.nowMs <= this.#clusterSettledAtMs) this.#reconnectClient(client);
      });
    }
  }

  #reconnectClient(client: SimulatedBrowserClient): void {
    const { cluster, servers } = this.#simulation;
    const { atMs = 0, node = 0 } = this.#nextReconnectByClient.get(client) ?? {};
    if (
      client.connection?.server.simulatedNode.state === "running" ||
      cluster.nowMs < Math.min(atMs, this.#clusterSettledAtMs)
    )
      return;
    const server =
      servers.find(({ simulatedNode }) => simulatedNode.name === `n${node % NODE_COUNT}`) ?? servers[0];
    if (server === undefined) client.disconnect();
    else client.connect(server);
  }

  /** True if the fault may still make clients lag. A graceful drain must not. */
  #canFaultCauseClientLag(fault: PlannedClusterFault): boolean {
    const { mayHaveSplitBrain, cluster, channelPlan } = this.#simulation;
    const isLeaving = fault.kind === "crash" || fault.kind === "drain";
    const sinceMs = cluster.nowMs - fault.atMs - MAX_CLIENT_LAG_MS;
    if (cluster.nowMs < fault.atMs) return false;
    // If the other side of a partition stops before the partition heals, the former owner is never notified.
    if (isLeaving && mayHaveSplitBrain) return true;
    if (isLeaving) return fault.kind === "crash" && sinceMs < MAX_CRASH_DETECTION_MS;
    return sinceMs < Math.min(fault.forMs, channelPlan.restAtMs - fault.atMs) + MAX_MESSAGE_LOSS_DETECTION_MS;
  }

  #checkClientsAreUpToDate(): void {
    const world = this.#simulation;
    const { isDataLossRuledOut, mayHaveSplitBrain, cluster } = world;
    const dueMs = cluster.nowMs - MAX_CLIENT_LAG_MS;
    // Without a store, the losing side of a partition loses its messages, and a crash loses the shared list.
    const [callsFromMs, messagesFromMs] = [isDataLossRuledOut, isDataLossRuledOut || !mayHaveSplitBrain].map(
      (isKept) => (isKept ? 0 : this.#clusterSettledAtMs),
    ) as [number, number];
    const checkBoard = (source: string, isUpToDate: boolean, entries: readonly string[]): void => {
      const shown = new Set(entries);
      const missing = world.acknowledgedAppendCalls.find(
        ({ acknowledgedAtMs, sentAtMs, text }) =>
          sentAtMs >= callsFromMs && acknowledgedAtMs < dueMs && !shown.has(text),
      );
      if (!isUpToDate || missing)
        world.reportViolation(
          INVARIANT_CLIENT_LAG_IS_BOUNDED,
          `${source} ${isUpToDate ? `lacks ${missing?.text}` : "is stale"}`,
        );
    };
    for (const { simulatedNode, objectStateUpdates } of world.servers) {
      const { status, value = [] } = objectStateUpdates.current;
      if (simulatedNode.startedAtMs < dueMs)
        checkBoard(`the watch of ${simulatedNode.name}`, status === "live", value);
    }
    for (const client of this.#simulatedClients) {
      const {
        connection,
        displayedObjectState: entries,
        isObjectStateUpToDate,
        receivedMessages,
        name,
        lastStreamResetAtMs,
      } = client;
      if (connection === undefined || connection.connectedAtMs > dueMs) continue;
      checkBoard(name, isObjectStateUpToDate, entries);
      const missing = world.acknowledgedBroadcasts.find(
        ({ acknowledgedAtMs, sentAtMs, text }) =>
          sentAtMs > Math.max(lastStreamResetAtMs, messagesFromMs) &&
          acknowledgedAtMs < dueMs &&
          !receivedMessages.has(text),
      );
      if (missing !== undefined)
        world.reportViolation(INVARIANT_CLIENT_LAG_IS_BOUNDED, `${name} lacks ${missing.text}`);
    }
  }

  /** Simulates a reconnect storm: many clients with an unknown cursor join one node at once. */
  async #checkReconnectStorm(): Promise<void> {
    const world = this.#simulation;
    const { objectRequestCount } = world;
    const server = this.#simulatedClients[0]?.connection?.server;
    if (server === undefined)
      throw world.reportViolation(INVARIANT_CLIENT_LAG_IS_BOUNDED, "no node is running");
    const stormClients = Array.from(
      { length: RECONNECT_STORM_CLIENT_COUNT },
      (_, index) => new SimulatedBrowserClient(world, `s${index}`),
    );
    for (const client of stormClients) {
      client.lastMessageCursor = "";
      client.connect(server);
    }
    await world.cluster.runFor(INVARIANT_CHECK_INTERVAL_MS);
    if (
      stormClients.some(
        ({ lastMessageCursor, isObjectStateUpToDate }) => lastMessageCursor === "" || !isObjectStateUpToDate,
      )
    )
      world.reportViolation(INVARIANT_CLIENT_LAG_IS_BOUNDED, "after a reconnect storm");
    const { watches } = server.clusterNodeApi.stats().objects;
    if (world.objectRequestCount > objectRequestCount + RECONNECT_STORM_CLIENT_COUNT / 4 || watches > 2)
      world.reportViolation(
        INVARIANT_NO_THUNDERING_HERD,
        `${world.objectRequestCount - objectRequestCount} reads and ${watches} watches`,
      );
    for (const client of stormClients) client.disconnect();
  }

  async #checkLeaksAfterDisconnect(): Promise<void> {
    const { cluster, servers, channelPlan } = this.#simulation;
    for (const client of this.#simulatedClients) client.disconnect();
    for (const { objectStateUpdates } of servers) await objectStateUpdates.return();
    await cluster.runFor(3 * OBJECT_IDLE_TIMEOUT_MS);
    const left = servers.map(({ messageHistory, objectSubscriptions, clusterNodeApi }) => {
      const { objects, pendingCalls } = clusterNodeApi.stats();
      return {
        open: messageHistory.size + objectSubscriptions.size + objects.watches + pendingCalls,
        active: objects.active,
      };
    });
    // The history log stays active for `historyMs`. Without a store, the shared list stays active forever.
    const active = left.reduce((sum, each) => sum + each.active, 0) - (channelPlan.isStored ? 1 : 2);
    if (
      left.some(({ open }) => open > 0) ||
      active > 0 ||
      cluster.clock.pending > MAX_TIMERS_PER_IDLE_NODE * servers.length
    )
      this.#simulation.reportViolation(
        INVARIANT_NO_LEAKS_AFTER_DISCONNECT,
        `${JSON.stringify(left)}, ${cluster.clock.pending} timers`,
      );
  }
}
