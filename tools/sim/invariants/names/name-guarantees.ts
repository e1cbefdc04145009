import type { NameEvent } from "../../../../src/global/types.ts";
import type { Pid } from "../../../../src/kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import { planLosesNoMessages } from "../../plans/plan-predicates.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

/**
 * Checks the guarantees for names: callers read their own writes, one racer wins, and no name is released without a
 * request.
 */
export class NameRegistrationChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #isNetworkLossless: boolean;
  /** True for names that the plan never takes over or transfers. */
  readonly #isNameNeverTransferred: (name: string) => boolean;
  readonly #ownerChangeRequestKindsByName = new Map<string, Set<string>>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
    this.#isNetworkLossless = planLosesNoMessages(world.plan);
    const handedOver = new Set(
      world.plan.operations.flatMap((each) =>
        each.kind === "takeover" || each.kind === "transfer" ? [each.name] : [],
      ),
    );
    this.#isNameNeverTransferred = (name) => !handedOver.has(name);
  }

  checkAfterRequestOrEvent(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (
      input.kind === "unregister" ||
      input.kind === "transfer" ||
      (input.kind === "register" && input.takeover)
    )
      this.#recordOwnerChangeRequest(input.name, input.kind);
    let before: NameEvent | undefined;
    for (const effect of effects) {
      if (effect.kind === "nameEvent") {
        this.#onNameRegistryEvent(node, effect.event);
        before = effect.event;
      }
      if (effect.kind === "answer" && effect.answer.kind === "registration")
        this.#onNameRegistered(node, effect.answer.registration);
    }
    // During a handover, readers never see the name without a holder, unless the new holder has already exited.
    if (this.#isNetworkLossless && before?.kind === "unregistered" && this.#isNameTransfer(before))
      this.#cluster.throwInvariantViolation(
        "a name always has a holder during a handover",
        `${before.registration.name} on ${node.id}`,
      );
  }

  #onNameRegistryEvent(node: SimulatedNode, event: NameEvent): void {
    const world: SimulatedCluster = this.#cluster;
    if (event.kind !== "unregistered" || event.registration.node !== node.id) return;
    const { name, pid } = event.registration;
    switch (event.reason.kind) {
      case "released":
        // A takeover looks like a release if the new holder exits before the former holder learns of it.
        if (this.#ownerChangeRequestKindsByName.get(name) === undefined && !this.#hasFailedRegistration(name))
          world.throwInvariantViolation("no name is released without a request", `${name} of ${pid}`);
        if (
          this.#ownerChangeRequestKindsByName.get(name) === undefined &&
          this.#wasRegistrationAcknowledged(name, pid)
        )
          world.throwInvariantViolation(
            "no name is released without a request",
            `${name} of ${pid}, whose registration was acknowledged`,
          );
        return;
      case "takenOver":
        return;
      default:
        if (
          event.reason.kind !== "nameClash" &&
          node.isProcessRunning(pid) &&
          node.exitReasonByPid.get(pid) === undefined
        )
          world.throwInvariantViolation(
            "a name ends with its process",
            `${name} of ${pid}: ${event.reason.kind}`,
          );
    }
  }

  #onNameRegistered(node: SimulatedNode, { name, pid }: { readonly name: string; readonly pid: Pid }): void {
    const world: SimulatedCluster = this.#cluster;
    world.recordCoverage("a registration");
    if (!this.#isNetworkLossless || !this.#isNameNeverTransferred(name)) return;
    // The process may have exited before its registration was answered.
    if (!world.allNodesEverStarted.some((one) => one.isProcessRunning(pid))) return;
    const shown = node.stateMachine.names(DEFAULT_SCOPE)?.whereis(name);
    if (shown !== undefined && shown.pid !== pid)
      world.throwInvariantViolation(
        "a caller reads its own writes",
        `${name} is ${shown.pid} on ${node.id}, registered ${pid}`,
      );
    const holders = world.runningNodes.filter(
      (one) => one.stateMachine.names(DEFAULT_SCOPE)?.whereis(name)?.node === one.id,
    );
    if (holders.length > 1)
      world.throwInvariantViolation(
        "one of several racers wins",
        `${name} is held by ${holders.map(({ id }) => id).join()}`,
      );
  }

  /**
   * True if a registration of this name failed or was cancelled. Such a registration is rolled back, possibly much
   * later.
   */
  #hasFailedRegistration(name: string): boolean {
    return this.#cluster.allSubmittedRequests.some(
      ({ node, stateMachineInput, response }) =>
        stateMachineInput.kind === "register" &&
        stateMachineInput.name === name &&
        (!node.isAlive || response === "cancelled" || response?.kind === "error"),
    );
  }

  /**
   * True if a caller got a success reply for this registration. Names with a clash are excluded, because the reply may
   * be for an earlier registration.
   */
  #wasRegistrationAcknowledged(name: string, pid: Pid): boolean {
    const { allSubmittedRequests, conflictResolverCalls } = this.#cluster;
    const isAnswered = allSubmittedRequests.some(
      ({ node, stateMachineInput, response }) =>
        stateMachineInput.kind === "register" &&
        stateMachineInput.name === name &&
        stateMachineInput.pid === pid &&
        node.isAlive &&
        response !== undefined &&
        response !== "cancelled" &&
        response.kind === "registration",
    );
    return isAnswered && !conflictResolverCalls.some(({ nameConflict }) => nameConflict.name === name);
  }

  #isNameTransfer({ reason }: Extract<NameEvent, { kind: "unregistered" }>): boolean {
    return (
      reason.kind === "takenOver" &&
      this.#cluster.allNodesEverStarted.some((node) => node.isProcessRunning(reason.by))
    );
  }

  #recordOwnerChangeRequest(name: string, kind: string): void {
    const kinds = this.#ownerChangeRequestKindsByName.get(name);
    if (kinds === undefined) this.#ownerChangeRequestKindsByName.set(name, new Set([kind]));
    else kinds.add(kind);
  }
}
