import { DuplicateNodeError } from "../../kernel/errors/errors.ts";
import { nameOfNode } from "../../kernel/ids.ts";
import { clusterMessages } from "../../machine/protocol.ts";
import {
  NodeNameClaim,
  type NodeNameClaimEffect,
  type NodeNameClaimInput,
} from "../../monitor/node-name-claim.ts";
import { MachineDriver } from "../../runtime/machine-driver.ts";
import { deferred } from "../../runtime/waiting/waits.ts";
import { STATE } from "../../wire/frame.ts";
import type { NodeCore } from "../core.ts";

/** Checks, before a node starts, whether a live node already has the same name. */
export class NodeNameClaimer {
  readonly #machineDriver: MachineDriver<NodeNameClaimInput, NodeNameClaimEffect>;
  readonly #outcome = deferred<void>();

  constructor({ clock, connection, failureDetection, outbox, self, subjects }: NodeCore) {
    const name = nameOfNode(self);
    const ask = () => outbox.sendToNodeName(name, STATE, clusterMessages.encode({ kind: "nodeNameAsk" }));
    this.#machineDriver = new MachineDriver<NodeNameClaimInput, NodeNameClaimEffect>(
      new NodeNameClaim(failureDetection),
      clock,
      (effect) => {
        if (effect.kind === "probeName") connection.probe(subjects.name(name));
        else if (effect.kind === "ask") ask();
        else if (effect.kind === "free") this.#outcome.resolve();
        else this.#outcome.reject(new DuplicateNodeError(effect.other));
      },
      (error) => this.abandon(error),
    );
  }

  /**
   * Resolves when the name is free.
   *
   * @throws DuplicateNodeError
   */
  async run(): Promise<void> {
    this.feed({ kind: "start" });
    try {
      await this.#outcome.promise;
    } finally {
      this.#machineDriver.close();
    }
  }

  feed(input: NodeNameClaimInput): void {
    this.#machineDriver.feed(input);
  }

  abandon(error: unknown): void {
    this.#machineDriver.close();
    this.#outcome.reject(error);
  }
}
