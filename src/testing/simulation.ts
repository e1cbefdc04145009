import type { ClusterNode } from "../api/cluster-node.ts";
import { BusClosedError, InvalidArgumentError, TimeoutError } from "../kernel/errors/errors.ts";
import { fraction, type Random } from "../kernel/random.ts";
import { pause } from "../kernel/time/clock.ts";
import type { NodeOptions } from "../node/options.ts";
import { checkMs } from "./arguments.ts";
import type { MemoryLeaseStore } from "./memory-leases.ts";
import type { SimulatedObjects } from "./memory-objects.ts";
import type { Sandbox } from "./sandbox/sandbox.ts";
import type { NodeInstance, SimulatedCluster } from "./simulated-cluster.ts";
import type { TimeSkipper } from "./time-skipper.ts";

/** A node of the simulation, or its name. */
export type SimulatedNode = ClusterNode | string;

/** The options of a simulated node: all `NodeOptions` except those that the simulation sets itself. */
export type SimulatedNodeOptions = Omit<NodeOptions, "cluster" | "name" | "bus" | "leases" | "signal">;

/** The options of `sim.eventually` and `sim.settle`. */
export interface WaitInSimulation {
  /** Milliseconds of virtual time. Default: 60,000. */
  readonly withinMs?: number;
}

/** The option `setup` of `simulate`. */
export type NodeSetup = (node: ClusterNode, simulation: Simulation) => unknown;

const DEFAULT_WITHIN_MS = 60_000;
const POLL_MS = 10;
/** A long `eventually` polls less and less often: about 1,100 times in a month, after the first minute. */
const LONG_WAIT = { withinMs: 3_600_000, afterMs: 60_000, share: 0.01 } as const;
/** `settle` polls less often, because it compares all tables. */
const SETTLE_POLL_MS = 200;
/** How long all nodes must agree before the cluster counts as settled: two heartbeats, plus the repairs that they trigger. */
const STEADY_MS = 3_000;

/**
 * A cluster of real nodes on a simulated bus, in virtual time: hours pass in milliseconds, and the same seed always gives the
 * same run. Time advances whenever all code is waiting. Faults such as a partition, a clog or a pause last until `heal()`.
 *
 * In the workload and in all callbacks, `new Date()`, `setTimeout`, `Math.random` and the like give virtual time and seeded values.
 */
export class Simulation {
  /** The seed of all randomness in this run. Use it to reproduce the run. */
  readonly seed: string;
  /** The three lease servers for strict names. `sim.leases.cut("memory-1", a.id)` disconnects a node from one of them. */
  readonly leases: MemoryLeaseStore;
  /** An object store for all nodes. It can be made to stall, refuse requests, or lose its replies, until `heal()`. */
  readonly objects: SimulatedObjects;
  readonly #world: SimulatedCluster;
  readonly #skipper: TimeSkipper;
  readonly #sandbox: Sandbox;
  readonly #setup: NodeSetup | undefined;
  readonly #random: Random;
  readonly #activeFaults = new Set<() => void>();

  constructor(
    seed: string,
    world: SimulatedCluster,
    skipper: TimeSkipper,
    sandbox: Sandbox,
    setup?: NodeSetup,
  ) {
    this.seed = seed;
    this.#world = world;
    this.#skipper = skipper;
    this.#sandbox = sandbox;
    this.#setup = setup;
    this.#random = world.random.fork("workload");
    this.objects = sandbox.objects;
    this.leases = sandbox.leases;
    if (setup !== undefined) sandbox.fileStore = sandbox.objects;
  }

  /** The nodes that have joined and were not ended with `kill` or `stop`, in the order in which they were started. */
  get nodes(): readonly ClusterNode[] {
    return this.#world.present.flatMap(({ node, state }) =>
      node !== undefined && state === "running" ? [node] : [],
    );
  }

  /** Milliseconds of virtual time since the start of the run. */
  get nowMs(): number {
    return this.#world.nowMs;
  }

  /** Returns a seeded random number from 0 (inclusive) to 1 (exclusive). */
  random(): number {
    return fraction(this.#random);
  }

  /** Returns a seeded random element of the list. */
  pick<T>(list: readonly [T, ...T[]] | readonly T[]): T {
    if (list.length === 0) throw new InvalidArgumentError("list", list, "a non-empty list");
    return list[Math.floor(this.random() * list.length)] as T;
  }

  /**
   * Resolves after `ms` milliseconds of virtual time.
   *
   * @throws InvalidArgumentError
   */
  sleep(ms: number): Promise<void> {
    checkMs("ms", ms);
    return pause(this.#world.clock, ms);
  }

  /** Writes a line to the log that is shown on failure. */
  log(what: string): void {
    this.#world.tell("simulation", what);
  }

  /**
   * Resolves when the condition is true. It is polled every 10 ms. If `withinMs` is over an hour, then after the first
   * minute the interval is a hundredth of the time waited so far.
   *
   * @throws TimeoutError if the condition is not met in time; any error that the condition throws
   */
  async eventually(
    condition: () => boolean | Promise<boolean>,
    options: WaitInSimulation = {},
  ): Promise<void> {
    const withinMs = checkMs("withinMs", options.withinMs ?? DEFAULT_WITHIN_MS);
    const sinceMs = this.nowMs;
    const endsAtMs = sinceMs + withinMs;
    while (!(await condition())) {
      if (this.nowMs >= endsAtMs) throw new TimeoutError("eventually()", withinMs);
      const waitedMs = this.nowMs - sinceMs;
      const isLong = withinMs > LONG_WAIT.withinMs && waitedMs > LONG_WAIT.afterMs;
      const backoffMs = isLong ? Math.min(waitedMs * LONG_WAIT.share, endsAtMs - this.nowMs) : 0;
      await this.sleep(Math.max(POLL_MS, backoffMs));
    }
  }

  /**
   * Resolves when the cluster has settled: for 3 s, every node has seen every other, all have agreed on the names and groups of
   * the default scope, and no call or request has been pending. Waits for names do not count, nor do nodes that have stopped or
   * drained. It does not end faults, so call `heal()` first.
   *
   * @throws Error describing the remaining difference, if the cluster does not settle in time
   */
  async settle(options: WaitInSimulation = {}): Promise<void> {
    const withinMs = checkMs("withinMs", options.withinMs ?? DEFAULT_WITHIN_MS);
    const endsAtMs = this.nowMs + withinMs;
    for (let sinceMs = this.nowMs; this.nowMs - sinceMs < STEADY_MS; await this.sleep(SETTLE_POLL_MS)) {
      const found = findDisagreement(this.#world.present);
      if (found === undefined) continue;
      sinceMs = this.nowMs;
      if (this.nowMs >= endsAtMs)
        throw new Error(`The cluster did not settle within ${Math.round(withinMs)} ms: ${found}`);
    }
  }

  /**
   * Partitions the network into these sides. Unlisted nodes, including those that start later, form one more side. A new
   * partition does not replace an earlier one: both apply.
   *
   * A side may also list lease servers, from `leases.servers`. Only its nodes then reach them. All nodes reach an unlisted server.
   */
  partition(...sides: readonly (readonly SimulatedNode[])[]): void {
    const names = sides.map((side) => side.map(nameOf));
    this.#logFault(`partition: ${names.map((side) => side.join(", ")).join(" | ")}`);
    this.#activeFaults.add(this.#world.network.cut(names, { apart: true }));
    this.#activeFaults.add(this.#sandbox.leases.partition(names));
  }

  /**
   * Delays the messages from `from` to `to` by an extra `byMs` milliseconds.
   *
   * @throws InvalidArgumentError if no node of that name is running, like the other methods that take a node
   */
  clog(from: SimulatedNode, to: SimulatedNode, byMs: number): void {
    const names = [this.#member(from).name, this.#member(to).name] as const;
    checkMs("byMs", byMs);
    this.#logFault(`clog: ${names.join(" to ")}, by ${Math.round(byMs)} ms`);
    this.#activeFaults.add(this.#world.network.clog(...names, byMs));
  }

  /** Silently drops the messages from `from` to `to`. */
  deafen(from: SimulatedNode, to: SimulatedNode): void {
    const names = [this.#member(from).name, this.#member(to).name] as const;
    this.#logFault(`deafen: what ${names.join(" sends to ")} is lost`);
    this.#activeFaults.add(this.#world.network.deafen(...names));
  }

  /** Drops the node's connection to the bus. With `noticeAfterMs`, the node notices the drop only after that time. */
  disconnect(node: SimulatedNode, options: { readonly noticeAfterMs?: number } = {}): void {
    const { name } = this.#member(node);
    const noticeAfterMs = checkMs("noticeAfterMs", options.noticeAfterMs ?? 0);
    this.#logFault(`disconnect: ${name}`);
    const { network, clock } = this.#world;
    network.disconnectUnnoticed(name);
    if (noticeAfterMs === 0) network.noticeDrop(name);
    else
      clock.after(noticeAfterMs, () => {
        this.#skipper.onFault();
        network.noticeDrop(name);
      });
    this.#activeFaults.add(() => network.reconnect(name));
  }

  /** Restores the node's connection to the bus after `disconnect`. */
  reconnect(node: SimulatedNode): void {
    const { name } = this.#member(node);
    this.#logFault(`reconnect: ${name}`);
    this.#world.network.reconnect(name);
  }

  /** Pauses the node's OS process, like SIGSTOP: it reads nothing, and its timers do not fire. */
  pause(node: SimulatedNode): void {
    const member = this.#member(node);
    this.#world.pause(member);
    this.#activeFaults.add(() => this.#world.resume(member));
  }

  /** Resumes a paused node, like SIGCONT. */
  resume(node: SimulatedNode): void {
    this.#world.resume(this.#member(node));
  }

  /** Moves the node's wall clock by `byMs` milliseconds, backwards if negative. Its timers and its monotonic clock are unaffected. */
  skew(node: SimulatedNode, byMs: number): void {
    const { clock, name } = this.#member(node);
    checkMs("byMs", byMs, -Math.floor(clock.now().wallMs));
    this.#logFault(`skew: ${name}, by ${Math.round(byMs)} ms`);
    clock.stepWall(byMs);
    this.#activeFaults.add(() => clock.stepWall(-byMs));
  }

  /** Ends all faults: partitions, clogs, one-way losses, dropped connections, cuts of lease servers, store faults, pauses and skews. */
  heal(): void {
    this.#logFault("heal");
    for (const end of this.#activeFaults) end();
    this.#activeFaults.clear();
    this.leases.heal();
    this.objects.heal();
  }

  /** Ends the node's OS process immediately, like SIGKILL. Its pending promises never settle, so do not await them. */
  kill(node: SimulatedNode): void {
    const member = this.#member(node);
    this.#world.kill(member.name);
    this.#sandbox.end(member, "killed");
  }

  /** Starts a node with this name, and kills a running node of that name first. Resolves when the new node has joined. */
  restart(node: SimulatedNode): Promise<ClusterNode> {
    return this.#start(nameOf(node));
  }

  /**
   * Starts one more node. Resolves when it has joined.
   *
   * @throws InvalidArgumentError if a node with this name is running
   */
  async start(name: string): Promise<ClusterNode> {
    if (this.#world.at(name) !== undefined)
      throw new InvalidArgumentError(
        "name",
        name,
        "a name that no running node has. To replace a node, use restart()",
      );
    return this.#start(name);
  }

  /** Stops the node like `node.stop()`, without a drain, and ends its timers. To test a handover, await `node.drain()` first. */
  async stop(node: SimulatedNode): Promise<void> {
    const member = this.#member(node);
    await this.#world.stop(member);
    if (member.state === "gone") this.#sandbox.end(member, "stopped");
  }

  #logFault(what: string): void {
    this.log(what);
    this.#skipper.onFault();
  }

  async #start(name: string): Promise<ClusterNode> {
    const { clock, started } = this.#sandbox.start(name);
    const node = await started;
    await clock.enter(() => this.#setup?.(node, this));
    return node;
  }

  #member(node: SimulatedNode): NodeInstance {
    const member = this.#world.at(nameOf(node));
    if (member === undefined)
      throw new InvalidArgumentError("node", nameOf(node), "a running node of this simulation");
    return member;
  }
}

function nameOf(node: SimulatedNode): string {
  return typeof node === "string" ? node : node.name;
}

/** Describes the first reason why a cluster has not settled, or returns undefined if it has. */
function findDisagreement(present: readonly NodeInstance[]): string | undefined {
  const nodes: ClusterNode[] = [];
  for (const { name, node, state, clock } of present) {
    if (node === undefined || state !== "running" || clock.isPaused)
      return `${name} is ${clock.isPaused ? "paused" : state}`;
    if (isOpen(node)) nodes.push(node);
  }
  const ids = nodes.map(({ id }) => `${id} up`).sort();
  const [first] = nodes;
  if (first === undefined) return undefined;
  const [names, groups] = [namesOf(first), groupsOf(first)];
  for (const node of nodes) {
    const seen = node.nodes().map(({ id, state }) => `${id} ${state}`);
    if (seen.sort().join() !== ids.join())
      return `${node.name} sees ${seen.join(", ")} instead of ${ids.join(", ")}`;
    if (hasWork(node)) return `${node.name} still has unfinished work`;
    if (namesOf(node) !== names)
      return `${first.name} has the names ${names}; ${node.name} has ${namesOf(node)}`;
    if (groupsOf(node) !== groups)
      return `${first.name} has the groups ${groups}; ${node.name} has ${groupsOf(node)}`;
  }
  return undefined;
}

/** False once the node has begun to stop, which the simulation does not know if the workload called `stop()` or `drain()`. */
function isOpen(node: ClusterNode): boolean {
  try {
    node.nodes();
    return true;
  } catch (error) {
    if (error instanceof BusClosedError) return false;
    throw error;
  }
}

/** Ignores requests that wait for a name, a watched object or a stream, because they may wait forever. */
function hasWork(node: ClusterNode): boolean {
  const { awaitingNames, mailboxes, objects, pendingCalls, pendingRequests, streams } = node.stats();
  return (
    Math.max(0, pendingCalls - objects.watches - (streams?.pulls ?? 0)) +
      pendingRequests -
      awaitingNames +
      mailboxes >
    0
  );
}

function namesOf(node: ClusterNode): string {
  const entries = [...node.names.list()].map(({ name, pid, revision }) => `${name}: ${pid} (${revision})`);
  return entries.sort().join(", ");
}

function groupsOf(node: ClusterNode): string {
  const entries = node.groups
    .list()
    .flatMap((group) => node.groups.members(group).map(({ pid, joins }) => `${group}: ${pid} × ${joins}`));
  return entries.sort().join(", ");
}
