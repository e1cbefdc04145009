// One node of the overload soak. It serves the load of one node, and sends load to the next. Arguments: its name, the next node's
// name, and the addresses of NATS and Redis.
import { monitorEventLoopDelay } from "node:perf_hooks";
import { createPubSub, LimitExceededError, type Logger, natsBus, RollcallError, startNode } from "rollcall";
import { redisObjects } from "rollcall/redis";
import { measureCapacity, runOpenLoop } from "../load/open-loop.ts";
import { percentile } from "../results/statistics.ts";
import {
  Counter,
  ObjectChanges,
  openCalls,
  openPublishes,
  Registrations,
  STOPPED_TOPIC,
  type Workload,
} from "./workloads.ts";

const PROBES = 10;
const MEMORY_SAMPLE_MS = 100;

/** What came of one workload on one node. */
export interface Tally {
  readonly name: string;
  /** Per second. */
  capacity: number;
  offered: number;
  answered: number;
  /** By the limit that refused them, or else by the error's code. */
  readonly failed: Record<string, number>;
}

process.once("disconnect", () => process.exit(1));
// tsx turns them on, which makes the stack of every error several times as expensive as in production.
process.setSourceMapsEnabled(false);

const [name = "", peer = "", servers = "", redisUrl = ""] = process.argv.slice(2);
const logged: Record<string, number> = {};
const log = (_details: object, message: string): void => increment(logged, message);
const logger: Logger = { debug() {}, info() {}, warn: log, error: log };
const node = await startNode({ cluster: "soak", name, bus: natsBus({ servers }), logger });
void node.closed.then(({ kind }) => {
  console.error(`${name} has closed: ${kind}`);
  process.exit(1);
});

const nodeEvents: { readonly kind: "suspect" | "down"; readonly name: string }[] = [];
void (async () => {
  for await (const event of node.watchNodes())
    if (event.kind === "suspect" || event.kind === "down")
      nodeEvents.push({ kind: event.kind, name: event.node.name });
})();

const loopDelay = monitorEventLoopDelay();
let peakHeapBytes = 0;
setInterval(() => {
  peakHeapBytes = Math.max(peakHeapBytes, process.memoryUsage().heapUsed);
}, MEMORY_SAMPLE_MS);

const registrations = new Registrations(node);
const changes = new ObjectChanges(node);
const tallies = new Map<Workload, Tally>();
let host: { close(): Promise<void> } | undefined;

function increment(counts: Record<string, number>, key: string): void {
  counts[key] = (counts[key] ?? 0) + 1;
}

function causeOf(error: unknown): string {
  if (error instanceof LimitExceededError) return `refused (${error.limit})`;
  return error instanceof RollcallError ? error.code : String(error);
}

/** The median of a few operations, one after another, so that one garbage collection does not count. Infinity if one fails. */
async function latencyMsOf(workload: Workload): Promise<number> {
  const tookMs: number[] = [];
  try {
    while (tookMs.length < PROBES) {
      const beganMs = performance.now();
      await workload.run();
      tookMs.push(performance.now() - beganMs);
    }
  } catch {
    return Number.POSITIVE_INFINITY;
  }
  return percentile(tookMs, 0.5);
}

const commands = {
  async subscribeOnly() {
    createPubSub(node).subscribe(STOPPED_TOPIC, () => undefined);
    await node.settled();
  },

  async open() {
    const calls = await openCalls(node, peer);
    for (const workload of [...calls, ...openPublishes(node, peer), registrations, ...changes.workloads])
      tallies.set(workload, { name: workload.name, capacity: 0, offered: 0, answered: 0, failed: {} });
    await node.settled();
  },

  async host() {
    host = node.host(Counter, { store: redisObjects(redisUrl) });
    await node.settled();
  },

  closeHost: async () => host?.close(),

  /** Of all workloads at once: they share the node's processor, as they will under overload. */
  async measureCapacities(durationMs: number) {
    const measure = async ([workload, tally]: [Workload, Tally]): Promise<void> => {
      const { capacity } = workload;
      tally.capacity =
        "lanes" in capacity
          ? await measureCapacity(capacity.lanes, durationMs, () => workload.run())
          : capacity.perSecond;
    };
    await Promise.all([...tallies].map(measure));
  },

  /** Of all workloads at once, so that none is measured later than the others. */
  listAnsweredWorkloads: async () =>
    [...tallies.keys()].flatMap(({ capacity, name }) => ("lanes" in capacity ? [name] : [])),

  async measureLatency(workloadName: string): Promise<number> {
    const workload = [...tallies.keys()].find((each) => each.name === workloadName);
    if (workload === undefined) throw new Error(`There is no workload ${workloadName}.`);
    return latencyMsOf(workload);
  },

  /** Resolves when the last operation has been started. */
  async overload(factor: number, durationMs: number) {
    loopDelay.enable();
    const offer = async ([workload, tally]: [Workload, Tally]): Promise<void> => {
      const onAnswer = (): void => {
        tally.answered += 1;
      };
      const onError = (error: unknown): void => increment(tally.failed, causeOf(error));
      const start = (): void => void workload.run().then(onAnswer, onError);
      tally.offered = await runOpenLoop(tally.capacity * factor, durationMs, start);
    };
    await Promise.all([...tallies].map(offer));
  },

  async keptNames() {
    const kept = [...registrations.kept];
    await node.settled();
    return kept;
  },

  findMissingNames: async (names: readonly string[]) =>
    names.filter((kept) => node.names.whereis(kept) === undefined),

  findWrongCounters: () => changes.findWrongCounters(),

  report: async () => ({
    name,
    tallies: [...tallies.values()],
    nodeEvents,
    logged,
    peakHeapBytes,
    peakRssBytes: process.resourceUsage().maxRSS * 1_024,
    longestStallMs: loopDelay.max / 1e6,
    stats: node.stats(),
  }),
};

export type Commands = typeof commands;

// A command that fails ends the process, as an unhandled rejection.
process.on("message", async ([command, ...args]: [keyof Commands, ...unknown[]]) => {
  process.send?.({ result: await Reflect.apply(commands[command], undefined, args) });
});
process.send?.({ result: "started" });
