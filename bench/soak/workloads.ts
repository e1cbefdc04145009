import { setTimeout as sleep } from "node:timers/promises";
import { type ClusterNode, createPubSub, defineObject, type Process } from "rollcall";
import { sendInLanes } from "../load/sending.ts";

/** One kind of operation that a node sends to the cluster. */
export interface Workload {
  readonly name: string;
  /** Per second, or how many operations to keep under way to measure it. Only the second kind has answers, and so a latency. */
  readonly capacity: { readonly perSecond: number } | { readonly lanes: number };
  run(): Promise<unknown>;
}

export const STOPPED_TOPIC = "stopped";

const LARGE = "x".repeat(100_000);
const KEYS = 10_000;
const HOT_KEY = KEYS;
const LISTENER_MS = 10;

function spin(ms: number): void {
  for (const endMs = performance.now() + ms; performance.now() < endMs; );
}

const CALLS = [
  { name: "call, async", message: "small", handler: () => sleep(5) },
  { name: "call, async, 100 KB", message: LARGE, handler: () => sleep(50) },
  { name: "call, CPU", message: "small", handler: () => spin(2) },
  { name: "call, CPU, 100 KB", message: LARGE, handler: () => spin(40) },
] as const;

/** Serves calls on this node, and sends them to `peer`. */
export async function openCalls(node: ClusterNode, peer: string): Promise<readonly Workload[]> {
  for (const { handler, name } of CALLS)
    await node.names.register(`${node.name} ${name}`, node.spawn(handler));
  return CALLS.map(({ message, name }) => ({
    name,
    capacity: { lanes: 2 },
    run: () => node.call({ name: `${peer} ${name}` }, message),
  }));
}

/** Has a slow listener on this node, and publishes to that of `peer` and to the stopped subscriber. */
export function openPublishes(node: ClusterNode, peer: string): readonly Workload[] {
  const pubsub = createPubSub(node);
  pubsub.subscribe(node.name, () => sleep(LISTENER_MS));
  const message = LARGE.slice(0, 10_000);
  const capacity = { perSecond: 1_000 / LISTENER_MS };
  return [
    { name: "publish, slow listener", capacity, run: async () => pubsub.broadcast(peer, message) },
    { name: "publish, stopped node", capacity, run: async () => pubsub.broadcast(STOPPED_TOPIC, message) },
  ];
}

const KEEP_EVERY = 100;
const NAMES_PER_HOLDER = 1_000;

/** Registers new names. Most are freed again with their process: the tables would otherwise grow for as long as the soak runs. */
export class Registrations implements Workload {
  readonly name = "register";
  readonly capacity = { lanes: 256 };
  /** Acknowledged names that must stay. */
  readonly kept: string[] = [];
  readonly #node: ClusterNode;
  readonly #keeper: Process;
  #holder: { readonly process: Process; started: number; settled: number } | undefined;
  #serial = 0;

  constructor(node: ClusterNode) {
    this.#node = node;
    this.#keeper = node.spawn();
  }

  async run(): Promise<void> {
    this.#serial += 1;
    const name = `${this.#node.name} ${this.#serial}`;
    if (this.#serial % KEEP_EVERY === 0) {
      await this.#node.names.register(name, this.#keeper);
      this.kept.push(name);
      return;
    }
    if (this.#holder === undefined || this.#holder.started === NAMES_PER_HOLDER)
      this.#holder = { process: this.#node.spawn(), started: 0, settled: 0 };
    const holder = this.#holder;
    holder.started += 1;
    try {
      await this.#node.names.register(name, holder.process);
    } finally {
      holder.settled += 1;
      if (holder.settled === NAMES_PER_HOLDER) holder.process.exit();
    }
  }
}

/** Counts the calls of each node by itself, so that each node can check its own. */
export const Counter = defineObject("counter", {
  state: () => ({ counts: {} as Record<string, number>, padding: LARGE.slice(0, 1_000) }),
  calls: {
    async add(self, caller: string, workMs: number) {
      if (workMs > 0) await sleep(workMs);
      self.state.counts[caller] = (self.state.counts[caller] ?? 0) + 1;
    },
  },
  reads: { count: ({ counts }, caller: string) => counts[caller] ?? 0 },
});

/** Changes objects, and remembers what each key's counter may be. */
export class ObjectChanges {
  readonly #node: ClusterNode;
  readonly #acknowledged = new Uint32Array(KEYS + 1);
  /** Calls that are under way, or have the outcome `unknown`. */
  readonly #uncertain = new Uint32Array(KEYS + 1);
  #serial = 0;

  constructor(node: ClusterNode) {
    this.#node = node;
  }

  get workloads(): readonly Workload[] {
    const nextKey = (): number => {
      this.#serial += 1;
      return this.#serial % KEYS;
    };
    return [
      { name: "object, one key", capacity: { lanes: 8 }, run: () => this.#add(HOT_KEY, 2) },
      { name: "object, many keys", capacity: { lanes: 256 }, run: () => this.#add(nextKey(), 0) },
    ];
  }

  /** Describes each counter that has lost an acknowledged change, or has one that was refused. */
  async findWrongCounters(): Promise<readonly string[]> {
    const wrong: string[] = [];
    await sendInLanes(KEYS + 1, 64, async (key) => {
      const count = await this.#node
        .object(Counter, String(key), { timeoutMs: 30_000 })
        .count(this.#node.name);
      const least = this.#acknowledged[key] ?? 0;
      const most = least + (this.#uncertain[key] ?? 0);
      if (count < least || count > most) wrong.push(`counter ${key} is ${count}, not ${least} to ${most}`);
    });
    return wrong;
  }

  async #add(key: number, workMs: number): Promise<void> {
    const change = (counts: Uint32Array, by: number): void => {
      counts[key] = (counts[key] ?? 0) + by;
    };
    change(this.#uncertain, 1);
    try {
      await this.#node.object(Counter, String(key)).add(this.#node.name, workMs);
      change(this.#acknowledged, 1);
      change(this.#uncertain, -1);
    } catch (error) {
      const { outcome } = error as { readonly outcome?: string };
      if (outcome === "none" || outcome === "unsaved") change(this.#uncertain, -1);
      throw error;
    }
  }
}
