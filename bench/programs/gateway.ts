// One node of the `gateways` rows. Its arguments are its name, the URL of NATS, and "watch" if it reads a watch of all names.
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { natsBus, type Process, startNode } from "../../src/index.ts";
import { heapBytes } from "../benchmarks/memory.ts";
import { sendInLanes } from "../load/sending.ts";
import { until } from "../measuring/arrivals.ts";
import { measureCost } from "../measuring/cost.ts";
import { type LoopWatch, watchLoop } from "../measuring/event-loop.ts";

const SITES = 1_000;
const IN_FLIGHT = 256;
const POLL_MS = 10;
/** The event loop counts as idle when it was busy for less than this share of that time. */
const IDLE = { share: 0.5, ms: 50 } as const;

process.once("disconnect", () => process.exit(1));

const [name = "", url = "", mode] = process.argv.slice(2);
const node = await startNode({ cluster: "gateways", name, bus: natsBus({ servers: url }) });
const devices: Process[] = [];
let endMeasuring = measureCost(false);
let loop: LoopWatch | undefined;

const commands = {
  joined: (nodes: number) => until(() => node.nodes().length === nodes),
  /** @param measuresStall only where it is needed, because its timer costs processor time */
  async beginStep(measuresStall: boolean) {
    endMeasuring = measureCost(true);
    loop = measuresStall ? watchLoop() : undefined;
  },
  connect: (firstId: number, count: number) =>
    sendInLanes(count, IN_FLIGHT, async (item) => {
      const id = firstId + item;
      const device = node.spawn(() => id);
      devices.push(device);
      await node.names.reregister(`device:${id}`, device, { meta: { site: id % SITES, boot: 1 } });
      node.groups.join(`site:${id % SITES}`, device);
    }),
  async disconnectAll() {
    while (devices.length > 0) {
      for (const device of devices.splice(-IN_FLIGHT)) device.exit();
      await nextTurn();
    }
  },
  /** Waits until this node has that many entries, and has finished any work that it deferred. */
  async endStep(names: number, members: number) {
    await until(() => node.names.count() === names && countMembers() === members, POLL_MS);
    await idle();
    return { stallMs: loop?.stop() ?? 0, ...endMeasuring() };
  },
  heapMb: async () => heapBytes() / 1e6,
};

export type Commands = typeof commands;

function countMembers(): number {
  let members = 0;
  for (let site = 0; site < SITES; site += 1) members += node.groups.count(`site:${site}`);
  return members;
}

async function idle(): Promise<void> {
  for (;;) {
    const before = performance.eventLoopUtilization();
    await sleep(IDLE.ms);
    if (performance.eventLoopUtilization(before).utilization < IDLE.share) return;
  }
}

process.on("message", async ([command, ...args]: [keyof Commands, never, never]) => {
  const run: (...given: typeof args) => Promise<unknown> = commands[command];
  process.send?.({ result: await run(...args) });
});
process.send?.({});

if (mode === "watch") for await (const _event of node.names.watch());
