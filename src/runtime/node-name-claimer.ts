import { DuplicateNodeError } from "../kernel/errors/errors.ts";
import type { Clock } from "../kernel/time/clock.ts";
import {
  NodeNameClaim,
  type NodeNameClaimEffect,
  type NodeNameClaimInput,
} from "../monitor/node-name-claim.ts";
import type { DetectionTimes } from "../monitor/settings.ts";
import { MachineDriver } from "./machine-driver.ts";
import { deferred } from "./waiting/waits.ts";

interface NodeNameClaimerOptions {
  readonly clock: Clock;
  readonly times: DetectionTimes;
  probeName(): void;
  ask(): void;
}

/** Checks, before a node starts, whether a live node already has the same name. */
export class NodeNameClaimer {
  readonly #machineDriver: MachineDriver<NodeNameClaimInput, NodeNameClaimEffect>;
  readonly #outcome = deferred<void>();

  constructor({ ask, clock, probeName, times }: NodeNameClaimerOptions) {
    this.#machineDriver = new MachineDriver<NodeNameClaimInput, NodeNameClaimEffect>(
      new NodeNameClaim(times),
      clock,
      (effect) => {
        if (effect.kind === "probeName") probeName();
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
