import type { NameEvent, UnregisterReason } from "../../src/global/types.ts";
import type { ClusterMessage } from "../../src/machine/protocol.ts";
import { DEFAULT_SCOPE } from "../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../src/machine/types.ts";
import type { Verdict } from "../../src/resolve/types.ts";
import type { Invariant } from "./invariant.ts";
import type { SimNode } from "./machine/node.ts";
import type { World } from "./machine/world.ts";

/** Records which coverage points a run reaches, and checks nothing. `coverage-points.ts` lists the expected ones. */
export class CoverageRecorder implements Invariant {
  readonly #world: World;
  /**
   * The first arbiter that each node asked for each name. Asking a different one later means that the first was
   * skipped.
   */
  readonly #firstArbiters = new Map<string, string>();

  constructor(world: World) {
    this.#world = world;
  }

  afterStep(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    const world: World = this.#world;
    switch (input.kind) {
      case "frame":
        for (const message of input.messages) this.#onReceived(message);
        break;
      case "start":
        if (this.#hasPendingRequest()) world.cover("a node joins while name requests are pending");
        break;
      case "abandon":
        world.cover("a caller cancels a request");
        break;
      case "retire":
        if (this.#hasPendingRequest()) world.cover("a node leaves while name requests are pending");
        break;
      case "busDisconnected":
        if (this.#hasPendingRequest(node)) world.cover("the bus disconnects while a request is pending");
        break;
      case "noResponders":
        if (world.nodeOf(input.node)?.isAlive === true) world.cover("a live node gets no responders");
        break;
    }
    for (const effect of effects) this.#onEffect(node, effect);
  }

  #onEffect(node: SimNode, effect: NodeEffect): void {
    switch (effect.kind) {
      case "answer":
        this.#onAnswer(node, effect);
        return;
      case "nameEvent":
        this.#onNameEvent(effect.event);
        return;
      case "send":
        this.#onSent(node, effect.message, effect.to);
        return;
      case "exit":
        this.#world.cover("a clash loser is terminated");
        return;
      case "notify":
        this.#world.cover(`a process is notified: ${effect.notice.kind}`);
        return;
    }
  }

  #onAnswer(node: SimNode, { request, answer }: Extract<NodeEffect, { kind: "answer" }>): void {
    const world: World = this.#world;
    const tracked = node.requests.get(request);
    if (tracked === undefined || tracked.answer !== undefined) return;
    const { command } = tracked;
    if (answer.kind === "error") world.cover(`${command.kind} fails: ${codeOf(answer.error)}`);
    if (answer.kind === "conflict") world.cover("two updates conflict");
    if (answer.kind !== "registration") return;
    const { registration } = answer;
    if (registration.node !== node.id) world.cover(`${command.kind} for a process of another node`);
    if (command.kind !== "register") return;
    if (command.takeover) world.cover("a takeover");
    if (node.connected) this.#coverSplitBrain(node, registration.name);
    else world.cover("a disconnected node grants a name alone");
  }

  /**
   * Looks for a second holder across a partition. Each node is asked only about its own processes, which it knows for
   * sure.
   */
  #coverSplitBrain(node: SimNode, name: string): void {
    for (const other of this.#world.present) {
      if (other === node || other.machine.names(DEFAULT_SCOPE)?.whereis(name)?.node !== other.id) continue;
      if (!this.#world.network.canReach(node, other))
        this.#world.cover("both sides of a partition register one name");
    }
  }

  #onNameEvent(event: NameEvent): void {
    if (event.kind === "unregistered") {
      this.#world.cover(`a name ends: ${describeUnregisterReason(event.reason)}`);
    } else if (event.kind === "clash") {
      this.#world.cover(`a verdict is reported: ${describeVerdict(event.verdict)}`);
    }
  }

  #onSent(node: SimNode, message: ClusterMessage, to: string): void {
    if (message.kind !== "claim") return;
    const key = `${node.id} ${message.name}`;
    const first = this.#firstArbiters.get(key);
    if (first === undefined) this.#firstArbiters.set(key, to);
    else if (
      first !== to &&
      this.#hasPendingRequest(node) &&
      this.#world.nodeOf(first as SimNode["id"])?.isPaused === true
    )
      this.#world.cover("a paused arbiter is skipped");
  }

  #onReceived(message: ClusterMessage): void {
    const world: World = this.#world;
    switch (message.kind) {
      case "snapshot":
        if (message.index > 0) world.cover("a snapshot in several parts");
        return;
      case "queued":
        world.cover("a claim is queued behind another");
        return;
      case "refused":
        world.cover("an arbiter refuses");
        return;
      case "confirm":
        world.cover("a suspected holder is asked to confirm");
        return;
      case "promised":
        world.cover(`reply to a promise request: ${message.status.kind}`);
        return;
      case "pinned":
        world.cover(message.done ? "a winner is pinned" : "a winner cannot be pinned");
        return;
      case "unpromise":
        world.cover("a clash promise is withdrawn");
        return;
      case "requestAbandoned":
        world.cover("a request to another node is withdrawn");
        return;
    }
  }

  #hasPendingRequest(node?: SimNode): boolean {
    return this.#world.requests.some(
      (tracked) =>
        tracked.answer === undefined && tracked.node.isAlive && (node === undefined || tracked.node === node),
    );
  }
}

export function describeUnregisterReason(reason: UnregisterReason): string {
  return reason.kind === "nodeDown" ? `nodeDown, ${reason.cause}` : reason.kind;
}

export function describeVerdict(verdict: Verdict): string {
  return "losers" in verdict ? `keep one, ${verdict.losers}` : "keep none";
}

function codeOf(error: Error): string {
  return "code" in error ? String(error.code) : error.name;
}
