import { DEFAULT_SCOPE } from "../../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

/** A name's metadata is always a value that a registration or an update of that name supplied. */
export class RegistrationMetadataChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  /** All metadata values that registrations and updates supplied, keyed by name. */
  readonly #writtenMetadataByName = new Map<string, Set<unknown>>();
  /** The revision of the name that each unregister request saw when it started. */
  readonly #revisionsSeenAtUnregisterStart = new Map<string, string>();
  /** Revisions that a successful update has replaced. */
  readonly #supersededRevisions = new Set<string>();
  /** The metadata of each revision. */
  readonly #metadataByRevision = new Map<string, unknown>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  checkAfterRequestOrEvent(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (input.kind === "register" || input.kind === "updateName")
      this.#recordWrittenMetadata(input.name, input.meta.get());
    for (const effect of effects) {
      if (effect.kind === "answer") this.#onRequestAnswered(node, effect);
      if (effect.kind === "nameEvent" && "registration" in effect.event)
        this.#metadataByRevision.set(effect.event.registration.revision, effect.event.registration.meta);
    }
    if (input.kind === "unregister") this.#recordRevisionAtUnregisterStart(node, input.request, input.name);
  }

  checkAtEndOfRun(): void {
    // Checking one node is enough: another invariant checks that all nodes agree.
    const [first] = this.#cluster.runningNodes;
    for (const { name, meta } of first?.stateMachine.names(DEFAULT_SCOPE)?.list() ?? [])
      this.#checkMetadataCameFromCaller(name, meta);
  }

  #onRequestAnswered(
    node: SimulatedNode,
    { request, answer }: Extract<NodeEffect, { kind: "answer" }>,
  ): void {
    const command = node.requests.get(request)?.stateMachineInput;
    if (answer.kind === "registration") {
      const { name, meta, revision } = answer.registration;
      // The reply to a transfer has no metadata if the name moved on before the reply was sent.
      if (command?.kind !== "transfer") this.#checkMetadataCameFromCaller(name, meta);
      if (command?.kind === "updateName" && command.revision === revision && command.meta.get() !== meta)
        this.#cluster.throwInvariantViolation(
          "a successful update is applied",
          `${name} still has ${meta}, on ${node.id}`,
        );
      // An update to the same value writes nothing. If its reply is late, it may carry the revision of another update.
      const isWritten =
        command?.kind === "updateName" &&
        command.meta.get() !== this.#metadataByRevision.get(command.revision);
      if (isWritten && command.revision !== revision) {
        if (this.#supersededRevisions.has(command.revision))
          this.#cluster.throwInvariantViolation(
            "only one update per revision succeeds",
            `${name}, ${command.revision}`,
          );
        this.#supersededRevisions.add(command.revision);
      }
    } else if (answer.kind === "flag" && answer.value && command?.kind === "unregister") {
      const shown = node.stateMachine.names(DEFAULT_SCOPE)?.whereis(command.name);
      if (
        shown !== undefined &&
        // With a pid, it may have ended a pending registration while this node still shows an earlier holder.
        (command.pid === undefined || command.pid === shown.pid) &&
        shown.revision === this.#revisionsSeenAtUnregisterStart.get(`${node.id} ${request}`)
      )
        this.#cluster.throwInvariantViolation(
          "an unregistered name is gone for its caller",
          `${command.name} of ${shown.pid}, on ${node.id}`,
        );
    }
  }

  /** Called after the step's replies were checked, so a request that was answered immediately is not compared. */
  #recordRevisionAtUnregisterStart(node: SimulatedNode, request: number, name: string): void {
    const shown = node.stateMachine.names(DEFAULT_SCOPE)?.whereis(name);
    if (shown !== undefined)
      this.#revisionsSeenAtUnregisterStart.set(`${node.id} ${request}`, shown.revision);
  }

  #recordWrittenMetadata(name: string, meta: unknown): void {
    const suppliedMetas = this.#writtenMetadataByName.get(name);
    if (suppliedMetas === undefined) this.#writtenMetadataByName.set(name, new Set([meta]));
    else suppliedMetas.add(meta);
  }

  #checkMetadataCameFromCaller(name: string, meta: unknown): void {
    if (this.#writtenMetadataByName.get(name)?.has(meta) !== true)
      this.#cluster.throwInvariantViolation(
        "a name has metadata that a caller supplied",
        `${name} has ${meta}`,
      );
  }
}
