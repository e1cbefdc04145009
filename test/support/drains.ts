import { type ClusterNode, createPubSub, defineObject, defineService } from "../../src/index.ts";
import { type Simulation, simulate } from "../../src/testing.ts";

export type LogLine = Readonly<Record<string, unknown>>;
type Nodes = readonly [ClusterNode, ClusterNode, ClusterNode];

/** Runs one seed on up to three nodes, and returns what they logged from the level `info` up. */
export async function logOfRun(
  nodes: 1 | 2 | 3,
  workload: (nodes: Nodes, sim: Simulation) => Promise<unknown>,
): Promise<LogLine[]> {
  const lines: LogLine[] = [];
  const at = (level: string) => (details: object, text: string) =>
    void lines.push({ ...details, level, text });
  await simulate({
    seeds: 1,
    nodes,
    options: { logger: { debug() {}, info: at("info"), warn: at("warn"), error: at("error") } },
    workload: async (sim) => void (await workload(sim.nodes as Nodes, sim)),
  });
  return lines;
}

/** Like `logOfRun`, for a test that ignores the log. */
export async function onNodes(...args: Parameters<typeof logOfRun>): Promise<void> {
  await logOfRun(...args);
}

export const hang = (): Promise<never> => new Promise(() => {});

/** Returns a function that tells the whole seconds since this call. */
export function stopwatch(sim: Simulation): () => number {
  const beganMs = sim.nowMs;
  return () => Math.round((sim.nowMs - beganMs) / 1_000);
}

/** Drains the nodes together, and resolves with the seconds that the slowest took. */
export async function secondsOfDrain(
  sim: Simulation,
  nodes: readonly ClusterNode[],
  options?: Parameters<ClusterNode["drain"]>[0],
): Promise<number> {
  const seconds = stopwatch(sim);
  await Promise.all(nodes.map((node) => node.drain(options)));
  return seconds();
}

const ignore = (): void => {};
const LONG = { timeoutMs: 600_000 };

/** For each kind of work, a way to have the node call `run` once: soon, or in the case of `onNotice` when the drain begins. */
export const WORK = {
  handler: (node, run) => node.send(node.spawn(run), "work"),
  listener(node, run) {
    const pubsub = createPubSub(node, { name: "listener" });
    pubsub.subscribe("work", run);
    pubsub.broadcast("work", 0);
  },
  "loop over messages()"(node, run) {
    const pubsub = createPubSub(node, { name: "loop" });
    const loop = async () => {
      for await (const _message of pubsub.messages("work")) await run();
    };
    loop().catch(ignore);
    pubsub.broadcast("work", 0);
  },
  onNotice: (node, run) => void node.spawn(undefined, { onNotice: run }),
  withLock: (node, run) => void node.strictNames.withLock("work", run).catch(ignore),
  "service's method"(node, run) {
    const Worker = defineService("worker", { calls: { run: () => run() } });
    node.serve(Worker);
    node.service(Worker, LONG).run().catch(ignore);
  },
  "service's stream"(node, run) {
    const Feed = defineService("feed", {
      streams: {
        async *run() {
          yield await run();
        },
      },
    });
    node.serve(Feed);
    node.service(Feed).run()[Symbol.asyncIterator]().next().catch(ignore);
  },
  // Without `lingerMs`, a stream that finds no reader ends after 30 s.
  "stream's source": (node, run) =>
    void node.streams.spawn(() => run().then(() => []), { lingerMs: 600_000 }),
  "object's method"(node, run) {
    const Worker = defineObject("worker", { state: () => 0, calls: { run: () => run() } });
    node.host(Worker);
    node.object(Worker, "key", LONG).run().catch(ignore);
  },
  alarm(node, run) {
    const Timer = defineObject("timer", {
      state: () => 0,
      calls: { set: (self) => self.alarm(0) },
      onAlarm: () => run(),
    });
    node.host(Timer);
    node.object(Timer, "key").set().catch(ignore);
  },
} satisfies Record<string, (node: ClusterNode, run: () => Promise<void>) => void>;

export type WorkKind = keyof typeof WORK;
export const WORK_KINDS = Object.keys(WORK) as WorkKind[];
