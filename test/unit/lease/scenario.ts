import type { LeaseEffect, Refusal } from "../../../src/lease/quorum/types.ts";
import type { Vote } from "../../../src/lease/requests.ts";
import type { SimulatedLeaseClient } from "../../../tools/sim/leases/client.ts";
import { type LeaseClusterOptions, SimulatedLeaseCluster } from "../../../tools/sim/leases/cluster.ts";

export interface Grant {
  readonly name: string;
  readonly claim: number;
  readonly token: number;
}

type Outcome =
  | { readonly kind: "granted"; readonly grant: Grant }
  | { readonly kind: "refused"; readonly refusal: Refusal }
  | { readonly kind: "found"; readonly holder: Vote | undefined }
  | { readonly kind: "released"; readonly confirmed: boolean };

/** A command issued to one node, and its outcome once it has finished. */
export class PendingCommand {
  outcome: Outcome | undefined;
  endedMs = 0;
  readonly command: number;

  constructor(command: number) {
    this.command = command;
  }
}

/** A simulated lease cluster that records all effects, for tests that follow one scenario. */
export class LeaseScenario extends SimulatedLeaseCluster {
  readonly effects: {
    readonly atMs: number;
    readonly node: SimulatedLeaseClient;
    readonly effect: LeaseEffect;
  }[] = [];
  readonly #asked = new Map<string, PendingCommand>();

  constructor(options: LeaseClusterOptions = {}) {
    super(options);
    this.onSideEffect = (node, effect) => {
      this.effects.push({ atMs: this.nowMs, node, effect });
      if ("command" in effect) this.#settle(node, effect);
    };
    this.advanceTimeBy(200);
  }

  node(index: number): SimulatedLeaseClient {
    const node = this.nodes[index];
    if (node === undefined) throw new Error(`there is no node ${index}`);
    return node;
  }

  acquire(
    node: SimulatedLeaseClient,
    name: string,
    { wait = false, timeoutMs = 10_000 } = {},
  ): PendingCommand {
    const command = node.nextCommandId();
    const asked = this.#begin(node, command);
    node.enqueueInput({
      kind: "acquire",
      command,
      name,
      wait,
      timeoutMs,
      value: Buffer.from(node.leaseOwnerId),
    });
    return asked;
  }

  lookup(node: SimulatedLeaseClient, name: string, timeoutMs = 10_000): PendingCommand {
    const command = node.nextCommandId();
    const asked = this.#begin(node, command);
    node.enqueueInput({ kind: "lookup", command, name, timeoutMs });
    return asked;
  }

  release(node: SimulatedLeaseClient, { claim, name }: Grant): PendingCommand {
    const command = node.nextCommandId();
    const asked = this.#begin(node, command);
    node.enqueueInput({ kind: "releaseAll", command, claims: [{ name, claim }] });
    return asked;
  }

  releaseAll(node: SimulatedLeaseClient, claims: readonly Grant[]): PendingCommand {
    const command = node.nextCommandId();
    const asked = this.#begin(node, command);
    node.enqueueInput({ kind: "releaseAll", command, claims });
    return asked;
  }

  /** Runs the simulation until the command has finished. */
  outcome(asked: PendingCommand, withinMs = 30_000): Outcome {
    this.advanceTimeBy(withinMs, () => asked.outcome !== undefined);
    if (asked.outcome === undefined) throw new Error(`no outcome within ${withinMs} ms`);
    return asked.outcome;
  }

  /** Acquires the name, and throws if it is not granted. */
  take(
    node: SimulatedLeaseClient,
    name: string,
    options: { wait?: boolean; timeoutMs?: number } = {},
  ): Grant {
    return this.granted(this.acquire(node, name, options));
  }

  granted(asked: PendingCommand): Grant {
    const outcome = this.outcome(asked);
    if (outcome.kind !== "granted") throw new Error(`not granted: ${JSON.stringify(outcome)}`);
    return outcome.grant;
  }

  refused(asked: PendingCommand): Refusal {
    const outcome = this.outcome(asked);
    if (outcome.kind !== "refused") throw new Error(`not refused: ${JSON.stringify(outcome)}`);
    return outcome.refusal;
  }

  /** Looks up the name's holder. Returns undefined if the name is free. */
  holder(node: SimulatedLeaseClient, name: string): string | undefined {
    const outcome = this.outcome(this.lookup(node, name));
    if (outcome.kind !== "found") throw new Error(`not found: ${JSON.stringify(outcome)}`);
    return outcome.holder === undefined ? undefined : Buffer.from(outcome.holder.value).toString();
  }

  holds(node: SimulatedLeaseClient, { claim, name }: Grant): boolean {
    return node.isAlive && node.stateMachine.remainingMs(name, claim, node.now()) > 0;
  }

  /** The names that the node has reported as lost. */
  lost(node: SimulatedLeaseClient): readonly string[] {
    return this.effects.flatMap((each) =>
      each.node === node && each.effect.kind === "lost" ? [each.effect.name] : [],
    );
  }

  warnings(): readonly string[] {
    return this.effects.flatMap(({ effect }) => (effect.kind === "warning" ? [effect.message] : []));
  }

  /** Counts the requests of this kind that the node has sent so far. */
  sent(node: SimulatedLeaseClient, kind: string): number {
    return this.effects.filter(
      (each) => each.node === node && each.effect.kind === "send" && each.effect.request.kind === kind,
    ).length;
  }

  #begin(node: SimulatedLeaseClient, command: number): PendingCommand {
    const asked = new PendingCommand(command);
    this.#asked.set(`${node.leaseOwnerId} ${command}`, asked);
    return asked;
  }

  #settle(node: SimulatedLeaseClient, effect: Extract<LeaseEffect, { readonly command: number }>): void {
    const asked = this.#asked.get(`${node.leaseOwnerId} ${effect.command}`);
    if (asked === undefined) return;
    asked.outcome = effect.kind === "granted" ? { kind: "granted", grant: effect } : effect;
    asked.endedMs = this.nowMs;
  }
}
