import type { LeaseEffect, LeaseInput } from "../../../src/lease/quorum/types.ts";
import type { SimulatedLeaseClient } from "./client.ts";
import type { SimulatedLeaseCluster } from "./cluster.ts";
import type { Burst } from "./plan.ts";

interface NodeBursts {
  readonly unansweredCommands: Set<number>;
  readonly granted: { readonly name: string; readonly claim: number }[];
}

/**
 * Issues the commands of bursts, and takes their answers. Their names stay out of the history and the check of mutual exclusion,
 * which visits every held name after each step.
 */
export class BurstRunner {
  readonly #cluster: SimulatedLeaseCluster;
  readonly #recordCoverage: (point: string) => void;
  readonly #byNode = new Map<SimulatedLeaseClient, NodeBursts>();

  constructor(cluster: SimulatedLeaseCluster, recordCoverage: (point: string) => void) {
    this.#cluster = cluster;
    this.#recordCoverage = recordCoverage;
  }

  /** The commands of one millisecond form one step, like those of one event-loop turn on a real node. */
  start(node: SimulatedLeaseClient, burst: Burst): void {
    const state = this.#byNode.get(node) ?? { unansweredCommands: new Set(), granted: [] };
    this.#byNode.set(node, state);
    const turns = Math.max(1, Math.min(burst.count, Math.floor(burst.forMs)));
    let index = 0;
    const runTurn = (turn: number): void => {
      const inputs: LeaseInput[] = [];
      for (; index < (burst.count * turn) / turns; index += 1) {
        const input = nextCommand(node, state, burst, `burst-${index}`);
        if (input === undefined) continue;
        state.unansweredCommands.add(input.command);
        inputs.push(input);
      }
      if (inputs.length > 0) {
        this.#cluster.triggeredFaultKinds.add("burst");
        node.enqueueInput({ kind: "together", inputs });
      }
      if (turn < turns) this.#cluster.clock.after(burst.forMs / turns, () => runTurn(turn + 1));
    };
    runTurn(1);
  }

  /** @returns true if the effect answers a command of a burst */
  takeAnswer(node: SimulatedLeaseClient, effect: LeaseEffect): boolean {
    const state = this.#byNode.get(node);
    if (!("command" in effect) || state?.unansweredCommands.delete(effect.command) !== true) return false;
    if (effect.kind === "granted") state.granted.push(effect);
    this.#recordCoverage(`a burst ${describeAnswer(effect)}`);
    return true;
  }

  describeUnanswered(): readonly string[] {
    return [...this.#byNode]
      .filter(([node, { unansweredCommands }]) => node.isAlive && unansweredCommands.size > 0)
      .map(
        ([node, { unansweredCommands }]) =>
          `${unansweredCommands.size} of the bursts of ${node.leaseOwnerId}`,
      );
  }
}

/** @returns undefined if there is nothing left to release */
function nextCommand(
  node: SimulatedLeaseClient,
  { granted }: NodeBursts,
  { of: kind, timeoutMs }: Burst,
  name: string,
): Extract<LeaseInput, { readonly command: number }> | undefined {
  const command = node.nextCommandId();
  if (kind === "lookup") return { kind, command, name, timeoutMs };
  if (kind === "acquire")
    return { kind, command, name, timeoutMs, wait: false, value: Buffer.from(node.leaseOwnerId) };
  const held = granted.pop();
  return held && { kind: "releaseAll", command, claims: [held] };
}

function describeAnswer(effect: Extract<LeaseEffect, { readonly command: number }>): string {
  switch (effect.kind) {
    case "found":
      return effect.holder === undefined ? "finds a free name" : "finds a holder";
    case "granted":
      return "is granted a name";
    case "refused":
      return "is refused";
    case "released":
      return "releases a name";
  }
}
