import { InvalidArgumentError } from "../kernel/errors/errors.ts";
import { checkKeys, checkWholeNumber } from "../kernel/validation/options.ts";
import { parseOptions } from "../node/options.ts";
import { checkMs } from "./arguments.ts";
import { SimulationFailedError, type SimulationLine } from "./failure.ts";
import { MemoryNetwork } from "./memory-bus.ts";
import { ProcessClock } from "./process-clock.ts";
import { Sandbox } from "./sandbox/sandbox.ts";
import { type ClusterParts, SimulatedCluster } from "./simulated-cluster.ts";
import { type NodeSetup, type SimulatedNodeOptions, Simulation } from "./simulation.ts";
import { TimeSkipper } from "./time-skipper.ts";

/** The options of `simulate`. */
export interface SimulateOptions {
  /** How many seeds to run: 1, 2, 3 and so on. Default: 100. */
  readonly seeds?: number;
  /** Runs only this seed, and ignores `seeds`. It can be the seed of a failed run, or any string. */
  readonly seed?: string;
  /** The number of nodes at the start of the workload, at most 100. They are named `n1`, `n2` and so on. Default: 3. */
  readonly nodes?: number;
  /** Options for every node, such as resolver, limits, timeouts and secret. The nodes log to the simulation's log. */
  readonly options?: SimulatedNodeOptions;
  /** The minimum and maximum latency of a frame, in milliseconds, drawn per frame. Default: 0.2 to 10. */
  readonly delayMs?: readonly [number, number];
  /**
   * The bandwidth between each node and the bus, in each direction: a whole number from 1. Frames wait in a queue for it, in
   * addition to `delayMs`. Default: unlimited.
   */
  readonly bytesPerSecond?: number;
  /** How much virtual time a run may take, in milliseconds. By default, it fails once it has taken both an hour and a million events. */
  readonly withinMs?: number;
  /**
   * The program of each node. It runs, and is awaited, whenever the simulation has started or restarted one. Its timers and servers
   * pause and end with that node.
   */
  readonly setup?: NodeSetup;
  /** Runs the scenario: application code and injected faults. If it throws, the seed fails. */
  workload(simulation: Simulation): void | Promise<void>;
  /** Checks the final state after the workload. If it throws, the seed fails. */
  check?(simulation: Simulation): void | Promise<void>;
}

/** The result of `simulate`. */
export interface SimulationReport {
  /** How many seeds ran. */
  readonly seeds: number;
  /** The number of simulated events, over all seeds. */
  readonly events: number;
  /** How much virtual time passed, over all seeds, in milliseconds. */
  readonly virtualMs: number;
}

type CreateClock = ClusterParts["createClock"];

const DEFAULT_SEEDS = 100;
const DEFAULT_NODES = 3;
const MAX_NODES = 100;
const DEFAULT_DELAY_MS = [0.2, 10] as const;
/** Without `withinMs`, a workload counts as stuck after both `ms` and `events`, or after `maxMs`, a century. */
const STUCK = { ms: 3_600_000, events: 1_000_000, maxMs: 36_525 * 86_400_000 } as const;
const STUCK_HINT = "It may be waiting for a killed node, for a real server, or for another simulation.";
const BUSY_HINT =
  "Frequent timers, such as a Socket.IO client's pings or a short setInterval, make long waits slow. Leave them out of this test, or set withinMs to let it run longer.";
const LEFTOVER_HINT =
  "If it passes alone, it depends on what earlier seeds left in a module, such as a cache, a debounced function or nanoid's pool. Create such state in setup or the workload, or run the same seeds again.";
/** How much virtual time the nodes get to join, and to stop. */
const START_STOP_TIMEOUT_MS = 120_000;

/** The known option keys of `simulate`. */
export const SIMULATE_OPTIONS = {
  seeds: true,
  seed: true,
  nodes: true,
  options: true,
  delayMs: true,
  bytesPerSecond: true,
  withinMs: true,
  setup: true,
  workload: true,
  check: true,
} as const satisfies Record<keyof SimulateOptions, true>;

/** Runs simulations one after another, because each replaces the real timers and clocks of the whole OS process. */
let simulationQueue: Promise<unknown> = Promise.resolve();

/**
 * Runs a workload on a simulated cluster, once per seed, and stops at the first seed that fails. Each seed gives a different
 * message order, different latencies, and different values of `simulation.random()`. Simulations in one OS process run one after
 * another, because each replaces the real timers and clocks of the whole process. Concurrent tests keep the real clock.
 *
 * An error in a process's handler fails a run only if it makes `workload` throw. Under Jest, unhandled rejections go unnoticed, but
 * Jest 30 itself fails the test. After a node's own `stop()` or `drain()`, its timers keep running, and it stays in `sim.nodes`.
 *
 * Child processes run, and virtual time waits up to 5 real seconds for each. Functions copied earlier, as in `const { now } = Date`,
 * stay real. Generated keys, ECDSA signatures and a library's pool of random bytes, such as nanoid's, do not follow the seed.
 *
 * On Bun and Deno, virtual time does not wait for files, compression streams, or functions of `node:crypto` and `node:zlib` that were
 * stored earlier, so two runs of a seed can differ. On Bun 1.3, use the globals `setTimeout` and `crypto`: `Bun.sleep`, a stored
 * `setTimeout`, and named imports from modules such as `node:timers/promises` and `node:crypto` stay real.
 *
 * @throws SimulationFailedError with the seed, the cause and the event log
 * @throws InvalidArgumentError
 * @example
 * ```ts
 * import assert from "node:assert";
 * import { simulate } from "rollcall/testing";
 *
 * await simulate({
 *   nodes: 2,
 *   async workload(sim) {
 *     sim.partition(["n1"], ["n2"]);
 *     await sim.sleep(20_000);
 *     for (const node of sim.nodes) await node.names.register("leader", node.spawn());
 *     sim.heal();
 *     await sim.settle();
 *   },
 *   check(sim) {
 *     const [first, second] = sim.nodes.map((node) => node.names.whereis("leader")?.pid);
 *     assert(first !== undefined && first === second);
 *   },
 * });
 * ```
 */
export function simulate(options: SimulateOptions): Promise<SimulationReport> {
  return simulateWith((global) => new ProcessClock(global), options);
}

/** The project's own tests pass clocks that can be busy. */
export function simulateWith(createClock: CreateClock, options: SimulateOptions): Promise<SimulationReport> {
  const run = simulationQueue.then(() => runAll(createClock, options));
  simulationQueue = run.catch(() => {});
  return run;
}

async function runAll(createClock: CreateClock, options: SimulateOptions): Promise<SimulationReport> {
  check(options);
  const { seed, seeds = DEFAULT_SEEDS } = options;
  const all = seed === undefined ? Array.from({ length: seeds }, (_, index) => String(index + 1)) : [seed];
  let events = 0;
  let virtualMs = 0;
  for (const each of all) {
    const world = await runOne(each, createClock, options);
    events += world.events;
    virtualMs += world.nowMs;
  }
  return { seeds: all.length, events, virtualMs };
}

function check(options: SimulateOptions): void {
  checkKeys(options, new Set(Object.keys(SIMULATE_OPTIONS)), "simulate()");
  const { seed, seeds = DEFAULT_SEEDS, nodes = DEFAULT_NODES, delayMs, withinMs, workload } = options;
  if (seed !== undefined && (typeof seed !== "string" || seed === ""))
    throw new InvalidArgumentError("seed", seed, "a non-empty string, such as the seed of a failed run");
  checkWholeNumber("seeds", seeds, Number.MAX_SAFE_INTEGER);
  checkWholeNumber("nodes", nodes, MAX_NODES);
  if (withinMs !== undefined) checkMs("withinMs", withinMs, 1);
  if (delayMs !== undefined) checkMs("delayMs[1]", delayMs[1], checkMs("delayMs[0]", delayMs[0]));
  if (options.bytesPerSecond !== undefined)
    checkWholeNumber("bytesPerSecond", options.bytesPerSecond, Number.MAX_SAFE_INTEGER);
  if (typeof workload !== "function")
    throw new InvalidArgumentError("workload", workload, "a function that takes the simulation");
  if (options.setup !== undefined && typeof options.setup !== "function")
    throw new InvalidArgumentError("setup", options.setup, "a function that takes a node");
  parseOptions({ ...options.options, cluster: "simulated", name: "n1" });
}

async function runOne(
  seed: string,
  createClock: CreateClock,
  options: SimulateOptions,
): Promise<SimulatedCluster> {
  const log: SimulationLine[] = [];
  let failure: { readonly cause: unknown } | undefined;
  let stuckAtMs = Number.POSITIVE_INFINITY;
  const onFailure = (cause: unknown): void => {
    failure ??= { cause };
  };
  const { delayMs = DEFAULT_DELAY_MS, nodes = DEFAULT_NODES, options: nodeOptions = {} } = options;
  const skipper = new TimeSkipper();
  const parts: ClusterParts = { createClock, createNetwork: (network) => new MemoryNetwork(network) };
  const world: SimulatedCluster = new SimulatedCluster(parts, {
    skipper,
    seed,
    delayMs,
    bytesPerSecond: options.bytesPerSecond,
    onLog: (who, what) => log.push({ atMs: world.nowMs, who, what }),
    isBlocked: () => sandbox.realWork.isPending,
    afterEvent: () => {
      if (failure !== undefined) throw failure.cause;
      if (world.nowMs > stuckAtMs && world.events > STUCK.events)
        throw new Error(
          `Not finished after ${Math.round(world.nowMs)} ms of virtual time and ${world.events} events. ${STUCK_HINT} ${BUSY_HINT}`,
        );
    },
  });
  const sandbox = new Sandbox(world, skipper, { nodeOptions, delayMs, onFailure });
  const simulation = new Simulation(seed, world, skipper, sandbox, options.setup);
  await sandbox.run(async () => {
    try {
      await runToCompletion(world, START_STOP_TIMEOUT_MS, startNodes(simulation, nodes));
      if (options.withinMs === undefined) stuckAtMs = world.nowMs + STUCK.ms;
      await runToCompletion(world, options.withinMs ?? STUCK.maxMs, runWorkload(simulation, options));
      stuckAtMs = Number.POSITIVE_INFINITY;
      await runToCompletion(world, START_STOP_TIMEOUT_MS, stopNodes(simulation));
    } catch (cause) {
      const hints = [...sandbox.realWork.unawaited].map(
        (what) => `Virtual time did not wait for ${what}. Stub it if this run needs its answer.`,
      );
      if (options.seed === undefined && seed !== "1") hints.push(LEFTOVER_HINT);
      throw new SimulationFailedError(seed, log, cause, hints);
    } finally {
      for (const { name } of world.present) world.kill(name);
    }
  });
  return world;
}

async function startNodes(simulation: Simulation, nodes: number): Promise<void> {
  await Promise.all(Array.from({ length: nodes }, (_, index) => simulation.start(`n${index + 1}`)));
}

async function runWorkload(simulation: Simulation, { workload, check }: SimulateOptions): Promise<void> {
  await workload(simulation);
  await check?.(simulation);
}

async function stopNodes(simulation: Simulation): Promise<void> {
  simulation.heal();
  await Promise.all(simulation.nodes.map((node) => simulation.stop(node)));
}

/** Advances virtual time until the promise settles. Throws if that takes longer than `withinMs`. */
async function runToCompletion(
  world: SimulatedCluster,
  withinMs: number,
  promise: Promise<void>,
): Promise<void> {
  // Avoid an unhandled rejection if another failure ends the run before this promise is awaited.
  promise.catch(() => {});
  if (await world.runUntilSettled(promise, withinMs)) return promise;
  const limit = withinMs === STUCK.maxMs ? "a century" : `${Math.round(withinMs)} ms`;
  throw new Error(`Not finished after ${limit} of virtual time. ${STUCK_HINT}`);
}
