import { DEFAULT_SCOPE } from "../../../../src/machine/scope-set.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { StateMachineRequestRecord } from "../../state-machine/node.ts";

/** A registration that failed or was cancelled does not end up holding the name. */
export class RegistrationRollbackChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  checkAtEndOfRun(): void {
    const [first] = this.#cluster.runningNodes;
    for (const { name, pid } of first?.stateMachine.names(DEFAULT_SCOPE)?.list() ?? []) {
      const wanted = this.#cluster.allSubmittedRequests.filter(
        ({ stateMachineInput }) =>
          (stateMachineInput.kind === "register" &&
            stateMachineInput.name === name &&
            stateMachineInput.pid === pid) ||
          (stateMachineInput.kind === "transfer" &&
            stateMachineInput.name === name &&
            stateMachineInput.to === pid),
      );
      if (wanted.length === 0)
        this.#cluster.throwInvariantViolation("every registration was requested", `${name} of ${pid}`);
      if (wanted.every(hasRequestFailed))
        this.#cluster.throwInvariantViolation("a cancelled registration is rolled back", `${name} of ${pid}`);
    }
  }
}

/**
 * True if the registration failed and its caller's node is alive. Transfers are excluded: they go through a third node,
 * which may crash before it forwards the result.
 */
function hasRequestFailed({ node, stateMachineInput, response }: StateMachineRequestRecord): boolean {
  if (!node.isAlive || stateMachineInput.kind !== "register" || response === undefined) return false;
  return response === "cancelled" || response.kind === "error";
}
