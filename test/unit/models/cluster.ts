import assert from "node:assert/strict";
import type { ClusterNode, Notice, Pid, Process } from "../../../src/index.ts";
import type { Simulation } from "../../../src/testing.ts";
import { type Environment, type Operations, Sequence } from "./sequence.ts";

export interface Model {
  readonly operations: Operations;
  /** How long the nodes may take to recover from lost messages. */
  readonly repairMs?: number | undefined;
  /** Called for each node when it has started or restarted. */
  onStart?(node: ClusterNode): unknown;
  /** Called after each operation, and when nodes have lost or found each other. */
  onChange?(): void;
  /** Compares a node with the model, after all messages and repairs have had time to arrive. */
  verify(node: ClusterNode): unknown;
}

export interface ModelProcess {
  readonly node: ClusterNode;
  readonly pid: Pid;
  readonly handle: Process;
  readonly received: unknown[];
  readonly notices: Notice[];
  exitKind?: "normal" | "killed";
}

/** Much less than a heartbeat, so that a repair cannot hide a message that was never sent. */
const DELIVERY_MS = 50;
const REPAIR_MS = 1_500;
/** Short waits and few probes, because most of the processor time goes into idle nodes. */
export const failureDetection = {
  heartbeatMs: 500,
  suspectAfterMs: 2_000,
  deadAfterMs: 2_500,
  probeEveryMs: 1_000,
  busGraceMs: 2_500,
};
const ROUNDS = 30;

/** The nodes and processes that a model operates on, simulated or real. */
export abstract class BaseCluster<E extends Environment = Environment> extends Sequence<E> {
  readonly processes: ModelProcess[] = [];
  protected focus: ClusterNode | undefined;

  abstract sees(observer: ClusterNode, node: ClusterNode): boolean;

  /** Resolves when the messages sent so far have arrived. */
  abstract delivered(): Promise<void>;

  /** Prefers one node in each round, which is also the one that a fault hits. */
  pickNode(): ClusterNode {
    const { nodes } = this.sim;
    return nodes.find((node) => node === this.focus && this.chance(0.5)) ?? this.sim.pick(nodes);
  }

  /** Returns one of the node's two live processes, which it spawns as needed. */
  pickProcess(node = this.pickNode()): ModelProcess {
    const known = this.aliveOn(node)[this.sim.pick([0, 0, 1])];
    if (known !== undefined) return known;
    const received: unknown[] = [];
    const notices: Notice[] = [];
    const handle = node.spawn((message) => received.push(message), {
      onNotice: (notice) => void notices.push(notice),
    });
    const process = { node, pid: handle.pid, handle, received, notices };
    this.processes.push(process);
    return process;
  }

  exit(process = this.pickProcess()): void {
    process.exitKind = this.sim.pick(["normal", "killed"] as const);
    this.log("exit", process.pid, process.exitKind);
    process.handle.exit({ kind: process.exitKind });
  }

  protected aliveOn(node: ClusterNode): ModelProcess[] {
    return this.processes.filter((each) => each.node === node && each.exitKind === undefined);
  }
}

/** Runs a model's operations between and during faults. It knows which nodes reach each other. */
export class Cluster extends BaseCluster<Simulation> {
  /** True while messages may be lost, although no node is down. */
  isLossy = false;
  #isolated: ClusterNode | undefined;

  sees(observer: ClusterNode, node: ClusterNode): boolean {
    const { nodes } = this.sim;
    const isSameSide = (observer === this.#isolated) === (node === this.#isolated);
    return isSameSide && nodes.includes(observer) && nodes.includes(node);
  }

  seesAlive(observer: ClusterNode, process: ModelProcess): boolean {
    return process.exitKind === undefined && this.sees(observer, process.node);
  }

  delivered(): Promise<void> {
    return this.sim.sleep(DELIVERY_MS);
  }

  async run(model: Model): Promise<void> {
    for (const node of this.sim.nodes) await model.onStart?.(node);
    await this.delivered();
    for (let round = 0; round < ROUNDS; round += 1) {
      const node = this.sim.pick(this.sim.nodes);
      this.focus = node;
      await this.runOneOf([
        [12, () => this.#operate(model)],
        [5, () => this.#loseMessages(model, node)],
        [1, () => this.#loseExits(model, node)],
        [1, () => this.#split(model, node)],
        [1, () => this.#restart(model, node)],
      ]);
      await this.#verify(model);
    }
    // Some faults, such as a forgotten monitor of a node, show only when a node ends.
    for (const node of this.sim.nodes) {
      assert.equal(node.stats().bugs, 0);
      this.log("stop", node.name);
      await this.sim.stop(node);
      model.onChange?.();
      await this.#verify(model);
    }
  }

  async #operate(model: Model): Promise<void> {
    for (let left = this.sim.pick([2, 6, 12]); left > 0; left -= 1) {
      await this.runOneOf(model.operations);
      model.onChange?.();
      if (this.chance(0.3)) await this.sim.sleep(this.sim.random() * 15);
    }
  }

  async #verify(model: Model): Promise<void> {
    await this.delivered();
    for (const node of this.sim.nodes) {
      this.log("verify", node.name);
      await model.verify(node);
    }
  }

  /** A second loss often begins while the first is being repaired. */
  async #loseMessages(model: Model, node: ClusterNode): Promise<void> {
    const { sim } = this;
    this.isLossy = true;
    for (let left = sim.pick([1, 2]); left > 0; left -= 1) {
      const other = sim.pick(sim.nodes.filter((each) => each !== node));
      const isDisconnect = this.chance(0.4);
      this.log(isDisconnect ? `disconnect ${node.name}` : `drop messages from ${node.name} to ${other.name}`);
      if (isDisconnect) sim.disconnect(node);
      else sim.deafen(node, other);
      await this.#operate(model);
      await sim.sleep(15);
      this.log("heal");
      sim.heal();
      if (this.chance(0.6)) await this.#operate(model);
    }
    await sim.sleep(model.repairMs ?? REPAIR_MS);
    this.isLossy = false;
  }

  /** With no other operation before or after the loss, only a periodic check can notice it. */
  async #loseExits(model: Model, node: ClusterNode): Promise<void> {
    const { sim } = this;
    await sim.sleep(2 * failureDetection.heartbeatMs);
    this.log("drop messages from", node.name);
    for (const other of sim.nodes) if (other !== node) sim.deafen(node, other);
    for (const process of this.aliveOn(node)) this.exit(process);
    model.onChange?.();
    await sim.sleep(15);
    this.log("heal");
    sim.heal();
    await sim.sleep(model.repairMs ?? REPAIR_MS);
  }

  async #split(model: Model, node: ClusterNode): Promise<void> {
    this.log("isolate", node.name);
    this.sim.partition([node]);
    this.#isolated = node;
    await this.#awaitMembership(model);
    await this.#operate(model);
    await this.#verify(model);
    this.log("heal");
    this.sim.heal();
    this.#isolated = undefined;
    await this.#awaitMembership(model);
  }

  async #restart(model: Model, node: ClusterNode): Promise<void> {
    const how = this.sim.pick(["stop", "kill"] as const);
    this.log(how, "and restart", node.name);
    await this.sim[how](node);
    const restarted = await this.sim.restart(node);
    await model.onStart?.(restarted);
    await this.#awaitMembership(model);
  }

  async #awaitMembership(model: Model): Promise<void> {
    const { nodes } = this.sim;
    for (const node of nodes) {
      const reached = nodes.filter((other) => this.sees(node, other));
      while (node.nodes().length !== reached.length) await this.sim.sleep(250);
    }
    await this.sim.sleep(model.repairMs ?? REPAIR_MS);
    model.onChange?.();
  }
}

/** Compares two lists in any order. */
export function assertSameItems(actual: Iterable<unknown>, expected: Iterable<unknown>, what: string): void {
  const [real, model] = [actual, expected].map((items) => Array.from(items, String).sort().join(", "));
  assert(real === model, `${what}: the node has [${real}], but the model has [${model}]`);
}
