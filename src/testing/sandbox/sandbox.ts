import nodeModule from "node:module";
import type { Server } from "node:net";
import type { ClusterNode } from "../../api/cluster-node.ts";
import { DuplicateNodeError } from "../../kernel/errors/errors.ts";
import { simulation } from "../../kernel/simulation.ts";
import type { Clock } from "../../kernel/time/clock.ts";
import { DEFAULT_LEASE_SETTINGS } from "../../lease/settings.ts";
import type { NodeOptions } from "../../node/options.ts";
import { CuttableLeases } from "../memory-leases.ts";
import { SimulatedObjects } from "../memory-objects.ts";
import type { NodeInstance, SimulatedCluster } from "../simulated-cluster.ts";
import type { TimeSkipper } from "../time-skipper.ts";
import { replaceNetwork } from "./network.ts";
import { Ports } from "./ports.ts";
import { currentProcess, type SharedState, SimulatedProcess, stopTrackingProcesses } from "./process.ts";
import { replaceRandomness } from "./randomness.ts";
import { RealWork } from "./real-work.ts";
import type { Restore } from "./replace.ts";
import { replaceClocks } from "./time.ts";
import { replaceTimers } from "./timers.ts";

interface SandboxOptions {
  readonly nodeOptions: Partial<NodeOptions>;
  readonly delayMs: readonly [number, number];
  onFailure(cause: unknown): void;
}

const LEASE_SERVERS = 3;
/** Far above the ids of real timers, which `clearTimeout` takes too. */
const FIRST_TIMER_ID = 2 ** 40;
/** `startNode` takes these from the simulation, so that all nodes meet. */
const SHARED_OPTIONS = ["cluster", "bus", "secret"];

/**
 * What user code finds around it in one run: time, randomness, ports, a store, lease servers and `startNode`. What the workload
 * runs itself belongs to no node, even after its own `startNode`. Clocks stand still while code runs, and `performance.mark`
 * stays real.
 */
export class Sandbox implements SharedState {
  isOver = false;
  readonly objects: SimulatedObjects;
  /**
   * What `fileObjects` returns to a node's program, which runs through `setup` or `startNode`. A workload without one has chosen
   * files over `sim.objects`, and may read them afterwards.
   */
  fileStore: SimulatedObjects | undefined;
  readonly leases: CuttableLeases;
  readonly ports: Ports;
  /** The process of all code that belongs to no node. */
  readonly workload: SimulatedProcess;
  readonly realWork = new RealWork();
  readonly numberedTimers = new Map<string, { close(): void }>();
  readonly cleanups = new Set<() => void>();
  readonly #world: SimulatedCluster;
  readonly #options: SandboxOptions;
  readonly #processes = new Map<Clock, SimulatedProcess>();
  readonly #closedNodes = new WeakSet<ClusterNode>();
  readonly #names = new Set<string>();
  #timerId = FIRST_TIMER_ID;

  constructor(world: SimulatedCluster, skipper: TimeSkipper, options: SandboxOptions) {
    const { clock, random } = world;
    this.#world = world;
    this.#options = options;
    const settings = { ...DEFAULT_LEASE_SETTINGS, serverStepMs: 0 };
    this.objects = new SimulatedObjects(clock, random.fork("objects"), () => skipper.onFault());
    const serverClock = skipper.clock.skipping.leases;
    this.leases = new CuttableLeases(LEASE_SERVERS, settings, clock, random.fork("leases"), serverClock);
    // Nodes connect on first use, so that the many simulations without strict names have no lease traffic.
    this.leases.opensLate = true;
    this.ports = new Ports(clock, random.fork("ports"), options.delayMs);
    this.workload = new SimulatedProcess("simulation", clock, random.fork("code"), this);
  }

  /** Runs a function as the workload, and restores all that was replaced when it has finished. */
  async run(work: () => Promise<void>): Promise<void> {
    try {
      for (const install of [replaceClocks, replaceTimers, replaceRandomness, replaceNetwork])
        for (const restore of install()) this.cleanups.add(restore);
      this.cleanups.add(this.realWork.watch()).add(this.#watchProcessEvents());
      updateNamedImports();
      simulation.caller = (clock) => (clock === undefined ? currentProcess() : this.#processes.get(clock));
      await this.workload.enter(work);
    } finally {
      this.isOver = true;
      simulation.caller = undefined;
      for (const cleanup of [...this.cleanups].reverse()) cleanup();
      updateNamedImports();
      stopTrackingProcesses();
      this.ports.close();
    }
  }

  /** Starts a node in a process of its own. A running node of that name is killed. */
  start(name: string, options: Partial<NodeOptions> = {}): NodeInstance {
    const former = this.#world.at(name);
    if (former !== undefined) this.end(former, "killed");
    const member = this.#world.start(name, { ...this.#options.nodeOptions, ...options, leases: this.leases });
    const random = this.workload.random.fork(`${name}:${this.#processes.size}`);
    const started = new SimulatedProcess(name, member.clock, random, this);
    member.clock.enter = started.enter;
    this.#processes.set(member.clock, started);
    this.#names.add(name);
    member.started.then((node) => node.closed.then(() => this.#closedNodes.add(node))).catch(() => {});
    return member;
  }

  /** Ends the timers and connections of a node's process. */
  end({ clock }: NodeInstance, how: "killed" | "stopped"): void {
    const ended = this.#processes.get(clock);
    if (ended === undefined) return;
    ended.hasEnded = true;
    ended.enter(() => this.ports.hangUp(ended, how === "killed"));
  }

  startNode(options: NodeOptions): Promise<ClusterNode> {
    this.fileStore = this.objects;
    let number = 1;
    while (this.#names.has(`n${number}`)) number += 1;
    const { name = `n${number}` } = options;
    const namesake = this.#world.at(name);
    if (namesake !== undefined && !(namesake.node && this.#closedNodes.has(namesake.node)))
      return namesake.started.then(({ id }) => Promise.reject(new DuplicateNodeError(id)));
    const own = Object.entries(options).filter(
      ([key, value]) => value !== undefined && !SHARED_OPTIONS.includes(key),
    );
    return this.start(name, Object.fromEntries(own)).started;
  }

  /** Makes a server that channels are attached to pause and end with their node. */
  assign(server: Server, node: ClusterNode): void {
    const member = this.#world.at(node.name);
    const owner = member && this.#processes.get(member.clock);
    if (owner !== undefined) this.ports.assign(server, owner);
  }

  /** The event loop of a running node. */
  clockOf(name: string): NodeInstance["clock"] | undefined {
    return this.#world.at(name)?.clock;
  }

  nextTimerId(): number {
    return this.#timerId++;
  }

  fail(who: string, problem: string, cause: unknown): void {
    this.#world.tell(who, problem);
    this.#options.onFailure(cause);
  }

  #watchProcessEvents(): Restore {
    const events: NodeJS.EventEmitter = process;
    const onRejection = (cause: unknown): void =>
      this.fail("simulation", "a rejection that nobody handles", cause);
    // Each seed would add the program's signal handlers again, and they would swallow a later Ctrl-C.
    const onListener = (event: string | symbol, listener: () => void): void => {
      if (String(event).startsWith("SIG") && currentProcess() !== undefined)
        this.cleanups.add(() => events.off(event, listener));
    };
    events.on("unhandledRejection", onRejection).on("newListener", onListener);
    return () => events.off("unhandledRejection", onRejection).off("newListener", onListener);
  }
}

/** Makes named imports of Node's modules follow the replaced functions. */
function updateNamedImports(): void {
  try {
    nodeModule.syncBuiltinESMExports();
  } catch {
    // Deno 2.8 does not implement this function.
  }
}
