import type { NameEvent, UnregisterReason } from "../../../src/global/types.ts";
import type { ClusterMessage } from "../../../src/machine/protocol.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Verdict } from "../../../src/resolve/types.ts";
import type { InvariantChecker } from "../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../state-machine/cluster.ts";
import type { SimulatedNode } from "../state-machine/node.ts";

/** Records which coverage points a run reaches, and checks nothing. `coverage-points.ts` lists the expected ones. */
export class CoverageRecorder implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  /**
   * The first arbiter that each node asked for each name. Asking a different one later means that the first was
   * skipped.
   */
  readonly #firstAskedLockServerByName = new Map<string, string>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterStateTransition(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    const world: SimulatedCluster = this.#cluster;
    switch (input.kind) {
      case "frame":
        for (const message of input.messages) this.#onMessageReceived(message);
        break;
      case "start":
        if (this.#hasPendingRegistryRequest())
          world.recordCoverage("a node joins while name requests are pending");
        break;
      case "abandon":
        world.recordCoverage("a caller cancels a request");
        break;
      case "retire":
        if (this.#hasPendingRegistryRequest())
          world.recordCoverage("a node leaves while name requests are pending");
        break;
      case "busDisconnected":
        if (this.#hasPendingRegistryRequest(node))
          world.recordCoverage("the bus disconnects while a request is pending");
        break;
      case "noResponders":
        if (world.nodeById(input.node)?.isAlive === true)
          world.recordCoverage("a live node gets no responders");
        break;
    }
    for (const effect of effects) this.#recordSideEffectCoverage(node, effect);
  }

  #recordSideEffectCoverage(node: SimulatedNode, effect: NodeEffect): void {
    switch (effect.kind) {
      case "answer":
        this.#onRequestAnswered(node, effect);
        return;
      case "nameEvent":
        this.#onNameRegistryEvent(effect.event);
        return;
      case "send":
        this.#onMessageSent(node, effect.message, effect.to);
        return;
      case "exit":
        this.#cluster.recordCoverage("a clash loser is terminated");
        return;
      case "notify":
        this.#cluster.recordCoverage(`a process is notified: ${effect.notice.kind}`);
        return;
    }
  }

  #onRequestAnswered(
    node: SimulatedNode,
    { request, answer }: Extract<NodeEffect, { kind: "answer" }>,
  ): void {
    const world: SimulatedCluster = this.#cluster;
    const tracked = node.requests.get(request);
    if (tracked === undefined || tracked.response !== undefined) return;
    const { stateMachineInput } = tracked;
    if (answer.kind === "error")
      world.recordCoverage(`${stateMachineInput.kind} fails: ${errorCodeOf(answer.error)}`);
    if (answer.kind === "conflict") world.recordCoverage("two updates conflict");
    if (answer.kind !== "registration") return;
    const { registration } = answer;
    if (registration.node !== node.id)
      world.recordCoverage(`${stateMachineInput.kind} for a process of another node`);
    if (stateMachineInput.kind !== "register") return;
    if (stateMachineInput.takeover) world.recordCoverage("a takeover");
    if (node.isConnected) this.#recordSplitBrainCoverage(node, registration.name);
    else world.recordCoverage("a disconnected node grants a name alone");
  }

  /**
   * Looks for a second holder across a partition. Each node is asked only about its own processes, which it knows for
   * sure.
   */
  #recordSplitBrainCoverage(node: SimulatedNode, name: string): void {
    for (const other of this.#cluster.runningNodes) {
      if (other === node || other.stateMachine.names(DEFAULT_SCOPE)?.whereis(name)?.node !== other.id)
        continue;
      if (!this.#cluster.network.canReach(node, other))
        this.#cluster.recordCoverage("both sides of a partition register one name");
    }
  }

  #onNameRegistryEvent(event: NameEvent): void {
    if (event.kind === "unregistered") {
      this.#cluster.recordCoverage(`a name ends: ${describeUnregisterReason(event.reason)}`);
    } else if (event.kind === "clash") {
      this.#cluster.recordCoverage(`a verdict is reported: ${describeNameConflictOutcome(event.verdict)}`);
    }
  }

  #onMessageSent(node: SimulatedNode, message: ClusterMessage, to: string): void {
    if (message.kind !== "claim") return;
    const key = `${node.id} ${message.name}`;
    const first = this.#firstAskedLockServerByName.get(key);
    if (first === undefined) this.#firstAskedLockServerByName.set(key, to);
    else if (
      first !== to &&
      this.#hasPendingRegistryRequest(node) &&
      this.#cluster.nodeById(first as SimulatedNode["id"])?.isPaused === true
    )
      this.#cluster.recordCoverage("a paused arbiter is skipped");
  }

  #onMessageReceived(message: ClusterMessage): void {
    const world: SimulatedCluster = this.#cluster;
    switch (message.kind) {
      case "snapshot":
        if (message.index > 0) world.recordCoverage("a snapshot in several parts");
        return;
      case "queued":
        world.recordCoverage("a claim is queued behind another");
        return;
      case "refused":
        world.recordCoverage("an arbiter refuses");
        return;
      case "confirm":
        world.recordCoverage("a suspected holder is asked to confirm");
        return;
      case "promised":
        world.recordCoverage(`reply to a promise request: ${message.status.kind}`);
        return;
      case "pinned":
        world.recordCoverage(message.done ? "a winner is pinned" : "a winner cannot be pinned");
        return;
      case "unpromise":
        world.recordCoverage("a clash promise is withdrawn");
        return;
      case "requestAbandoned":
        world.recordCoverage("a request to another node is withdrawn");
        return;
    }
  }

  #hasPendingRegistryRequest(node?: SimulatedNode): boolean {
    return this.#cluster.allSubmittedRequests.some(
      (tracked) =>
        tracked.response === undefined &&
        tracked.node.isAlive &&
        (node === undefined || tracked.node === node),
    );
  }
}

export function describeUnregisterReason(reason: UnregisterReason): string {
  return reason.kind === "nodeDown" ? `nodeDown, ${reason.cause}` : reason.kind;
}

export function describeNameConflictOutcome(verdict: Verdict): string {
  return "losers" in verdict ? `keep one, ${verdict.losers}` : "keep none";
}

function errorCodeOf(error: Error): string {
  return "code" in error ? String(error.code) : error.name;
}
