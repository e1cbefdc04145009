// `npm run bench:nodes`: a large cluster in virtual time. See docs/internals/benchmarks.md.
// The nodes are complete, start 100 at once, and each have a name and a membership.
// In one step, each also broadcasts once a second.
import { parseArgs } from "node:util";
import type { ClusterNode } from "../src/index.ts";
import type * as Testing from "../src/testing.ts";

const { values } = parseArgs({
  options: { nodes: { type: "string", default: "1000" }, batch: { type: "string", default: "100" } },
});
const [size, batch] = [Number(values.nodes), Number(values.batch)];
if (![size, batch].every(Number.isSafeInteger) || size < 4 || batch < 1)
  throw new Error("Usage: npm run bench:nodes -- [--nodes 1000] [--batch 100]");

const GROUP = "workers";
const LISTENERS = "listeners";
/** With up to 200 nodes, this includes the acknowledgements that find no place in a heartbeat. */
const TRAFFIC_SECONDS = 20;
const POLL_MS = 100;
const WITHIN_MS = 120_000;
const logger = { debug() {}, info() {}, warn() {}, error() {} };
const { simulate }: typeof Testing = await import(new URL("../dist/testing.js", import.meta.url).href);

await simulate({ seeds: 1, nodes: 1, delayMs: [0.2, 2], options: { logger }, workload });
process.exit(0);

async function workload(sim: Testing.Simulation): Promise<void> {
  for (const node of sim.nodes) await sim.stop(node);
  const live = new Set<ClusterNode>();
  let started = 0;

  /** Starts a node with one name and one membership. Its own name is as long as that of a Kubernetes pod. */
  async function start(): Promise<void> {
    started += 1;
    const node = await sim.start(`web-7d9f8b6c5d-${String(started).padStart(5, "0")}`);
    const worker = node.spawn();
    node.groups.join(GROUP, worker);
    await node.names.register(node.name, worker);
    live.add(node);
  }

  function remove(): ClusterNode {
    const node = [...live][live.size >> 1];
    if (node === undefined) throw new Error("No node is left.");
    live.delete(node);
    return node;
  }

  /** Runs one step, waits until all tables have the right size, and then checks every entry. */
  async function step(name: string, run: () => unknown): Promise<void> {
    const [beganMs, cpu] = [sim.nowMs, process.cpuUsage()];
    await run();
    const isCurrent = (node: ClusterNode): boolean =>
      node.names.count() === live.size && node.groups.count(GROUP) === live.size;
    while (![...live].every(isCurrent)) {
      if (sim.nowMs - beganMs > WITHIN_MS) throw new Error(`The tables still differ after the ${name}.`);
      await sim.sleep(POLL_MS);
    }
    const { system, user } = process.cpuUsage(cpu);
    for (const node of live) checkTables(node, live);
    const figures = [
      `${((sim.nowMs - beganMs) / 1_000).toFixed(1)} s virtual`,
      `${((system + user) / 1e6).toFixed(0)} s processor`,
      `${(process.resourceUsage().maxRSS / 1_024).toFixed(0)} MB peak memory`,
    ];
    console.log(`${name}: ${live.size} nodes, ${figures.join(", ")}`);
  }

  await step("start", async () => {
    while (started < size) await Promise.all(Array.from({ length: Math.min(batch, size - started) }, start));
  });
  await step("broadcasts", () => broadcast(sim, [...live]));
  await step("kill", () => sim.kill(remove()));
  await step("hang", () => void sim.pause(remove()));
  await step("join", start);
  for (const node of sim.nodes) sim.kill(node);
}

/** Lets each node broadcast once a second, and prints what a node receives for each broadcast, including heartbeats. */
async function broadcast(sim: Testing.Simulation, nodes: readonly ClusterNode[]): Promise<void> {
  const total = (key: "bytesReceived" | "received"): number =>
    nodes.reduce((sum, node) => sum + node.stats().frames[key], 0);
  let deliveries = 0;
  const count = (): void => {
    deliveries += 1;
  };
  const listeners = nodes.map((node) => {
    const listener = node.spawn(count);
    node.groups.join(LISTENERS, listener);
    return listener;
  });
  while (nodes.some((node) => node.groups.count(LISTENERS) < nodes.length)) await sim.sleep(POLL_MS);
  const [bytes, frames] = [total("bytesReceived"), total("received")];
  await Promise.all(
    nodes.map(async (node) => {
      await sim.sleep(sim.random() * 1_000);
      for (let second = 0; second < TRAFFIC_SECONDS; second += 1) {
        node.groups.publish(LISTENERS, "hello");
        await sim.sleep(1_000);
      }
    }),
  );
  const expected = nodes.length ** 2 * TRAFFIC_SECONDS;
  if (deliveries !== expected) throw new Error(`${deliveries} of ${expected} messages have arrived.`);
  const received = nodes.length * (nodes.length - 1) * TRAFFIC_SECONDS;
  const bytesEach = ((total("bytesReceived") - bytes) / received).toFixed(0);
  const framesEach = ((total("received") - frames) / received).toFixed(2);
  console.log(`for each broadcast, a node receives ${bytesEach} bytes in ${framesEach} frames`);
  for (const listener of listeners) listener.exit();
}

function checkTables(node: ClusterNode, live: ReadonlySet<ClusterNode>): void {
  const members = new Map(node.groups.members(GROUP).map((member) => [member.node, member.pid]));
  const peers = new Set(node.nodes().map(({ id }) => id));
  for (const { id, name } of live) {
    const holder = node.names.whereis(name)?.pid;
    if (holder === undefined || members.get(id) !== holder || !peers.has(id) || peers.size !== live.size)
      throw new Error(`The tables of ${node.name} are wrong about ${name}.`);
  }
}
