// `npm run bench:users`: a topic and a presence for each of a million users, on four nodes.
//
// It measures the memory at a tenth of the users and at all, and the growth and start time of a node without users. It then
// checks 1,000 sampled users with a message and a `fetch`, also after a restart of NATS and after a kill. It fails if one is
// missing, or if a healthy node is declared down.
import { readFileSync } from "node:fs";
import { delimiter } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { NatsServer } from "../../test/support/servers/nats-server.ts";
import { NodeProcess } from "../node-process.ts";
import type { Commands } from "./node.ts";

const NODE = { program: new URL("./node.ts", import.meta.url), heapMb: 4_096 };
const NODES = 4;
const SAMPLES = 1_000;
/** Longer than a node repeats its new presences, which takes memory. */
const REST_MS = 7_000;
const ARRIVAL_MS = 10_000;

type Node = NodeProcess<Commands>;

// Debian puts servers where the PATH of an ordinary user does not look.
process.env["PATH"] = [process.env["PATH"] ?? "", "/usr/sbin", "/usr/local/bin"].join(delimiter);

const { values } = parseArgs({ options: { users: { type: "string", default: "1000000" } } });
const perNode = Math.ceil(Number(values.users) / NODES);
if (!(perNode >= SAMPLES)) throw new Error(`--users must be at least ${NODES * SAMPLES}`);

await using nats = await NatsServer.start();
const nodes: Node[] = [];
try {
  for (let index = 0; index < NODES; index += 1) await start(`node-${index}`);
  const holders = [...nodes];
  const idle = await start("idle");
  const empty = await Promise.all(nodes.map((node) => node.ask("report", true)));
  const emptyServer = serverBytes();
  console.log(`A node starts in ${Math.round(empty[NODES]?.startMs ?? 0)} ms in the empty cluster.`);
  let added = 0;
  for (const count of [Math.ceil(perNode / 10), perNode]) {
    const beganMs = performance.now();
    await Promise.all(holders.map((node, index) => node.ask("add", index * perNode + added, count - added)));
    added = count;
    console.log(`${NODES * count} users after ${secondsSince(beganMs)} s:`);
    await sleep(REST_MS);
    const grown: number[] = [];
    for (const [index, node] of nodes.entries())
      grown.push((await node.ask("report", true)).bytes - (empty[index]?.bytes ?? 0));
    const { tableBytes } = await (holders[0] as Node).ask("report", false);
    console.log(
      `  ${Math.round(Math.max(...grown) / count)} bytes per user on its node (tableBytes ${Math.round(tableBytes / count)})`,
    );
    console.log(
      `  ${Math.round((serverBytes() - emptyServer) / NODES / count)} bytes per user on the NATS server`,
    );
    console.log(`  ${Math.round((grown[NODES] ?? 0) / 1024)} KiB on a node without users`);
  }
  const { startMs } = await (await start("late")).ask("report", false);
  console.log(`A node starts in ${Math.round(startMs)} ms in the full cluster.`);
  await checkMessages("Messages", idle, holders);

  for (const node of nodes) await node.ask("beginWatching");
  const restartedAtMs = performance.now();
  await nats.kill();
  await nats.run();
  for (const node of nodes) while ((await node.ask("report", false)).reconnects === 0) await sleep(20);
  await Promise.all(holders.map((node) => node.ask("settled")));
  console.log(`After a restart of NATS, all subscriptions are back in ${secondsSince(restartedAtMs)} s.`);
  await checkMessages("Messages after the restart", idle, holders);
  for (const node of nodes) {
    const { events, worstStallMs } = await node.ask("report", false);
    console.log(
      `  longest stall ${Math.round(worstStallMs)} ms; ${events.join(", ") || "no node was suspected"}`,
    );
    if (events.some((event) => event.endsWith("down"))) process.exitCode = 1;
  }

  holders.pop()?.[Symbol.dispose]();
  await checkMessages("Messages after a kill", idle, holders);
} finally {
  for (const node of nodes) node[Symbol.dispose]();
}

async function start(name: string): Promise<Node> {
  const node = new NodeProcess<Commands>(NODE, name, nats.url);
  nodes.push(node);
  await node.started;
  return node;
}

/** Sends to a sample of the users of these nodes, and fetches their presences. */
async function checkMessages(label: string, sender: Node, holders: readonly Node[]): Promise<void> {
  const step = (holders.length * perNode) / SAMPLES;
  const users = Array.from({ length: SAMPLES }, (_, index) => Math.floor(index * step));
  await sender.ask("send", users);
  let arrived = 0;
  for (const endsAtMs = performance.now() + ARRIVAL_MS; arrived < SAMPLES && performance.now() < endsAtMs; ) {
    for (const node of holders) arrived += await node.ask("take");
    await sleep(20);
  }
  const present = await sender.ask("fetch", users);
  console.log(`${label}: ${arrived} of ${SAMPLES} arrived, and ${present} of these users are present.`);
  if (arrived !== SAMPLES || present !== SAMPLES) process.exitCode = 1;
}

/** The resident memory of the NATS server. It needs Linux. */
function serverBytes(): number {
  return 1024 * Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${nats.pid}/status`, "utf8"))?.[1]);
}

function secondsSince(beganMs: number): string {
  return ((performance.now() - beganMs) / 1_000).toFixed(1);
}
