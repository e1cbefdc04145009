// The everyday load of a registry, with 1,000 groups. A round has five steps:
//
// 1. Three new nodes take their connections, 256 at a time. The heap, with buffers, is measured after a full collection.
// 2. One node is killed. The main figure is the longest stall of a survivor's event loop, without time in which it waited for a
//    processor.
// 3. The killed node's connections return to the other two.
// 4. Each survivor takes over half of the other's first names with `reregister()`.
// 5. All processes exit.
//
// A step ends when every node has all changes and its event loop is idle, so deferred work counts. Processor time is per
// connection. These rows have no peer: use `--against`, in which a pass has one round. `--profile` does not cover their nodes.
//
// Bottleneck: every node decodes and indexes each name and membership, and a takeover adds the former holder's removal. The
// stall is the purge (docs/internals/replication.md).
import type { Benchmark, Findings } from "../contest.ts";
import type { Cost } from "../measuring/cost.ts";
import { NodeProcess } from "../node-process.ts";
import type { Commands } from "../programs/gateway.ts";

const GATEWAY = { program: new URL("../programs/gateway.js", import.meta.url), heapMb: 4_096 };

export const NEW_CONNECTION = "new connection, processor µs";
export const HEAP = "heap of a node, MB";
export const TAKEOVER = "takeover, processor µs";

type Gateway = NodeProcess<Commands>;
type Mode = "plain" | "watch";

/** @param each connections on one gateway */
async function runScenario(url: string, mode: Mode, each: number): Promise<Findings> {
  using first: Gateway = new NodeProcess(GATEWAY, "first", url, mode);
  using second: Gateway = new NodeProcess(GATEWAY, "second", url, mode);
  using victim: Gateway = new NodeProcess(GATEWAY, "victim", url, mode);
  const live = [first, second, victim];
  const onAll = <T>(ask: (gateway: Gateway, index: number) => Promise<T>) => Promise.all(live.map(ask));
  const cost = { cpuMicroseconds: 0, allocatedBytes: 0 };
  const step = async (names: number, members: number, work: () => unknown, measuresStall = false) => {
    await onAll((gateway) => gateway.ask("beginStep", measuresStall));
    await work();
    const used = await onAll((gateway) => gateway.ask("endStep", names, members));
    const total = (key: keyof Cost): number => used.reduce((sum, one) => sum + one[key], 0);
    cost.cpuMicroseconds += total("cpuMicroseconds");
    cost.allocatedBytes += total("allocatedBytes");
    return { cpuUs: total("cpuMicroseconds"), stallMs: Math.max(...used.map((one) => one.stallMs)) };
  };
  const connect = (count: number, firstIdOf: (index: number) => number) => () =>
    onAll((gateway, index) => gateway.ask("connect", firstIdOf(index), count));
  const half = Math.ceil(each / 2);
  const connectAll = connect(each, (index) => index * each);
  const reconnect = connect(half, (index) => 2 * each + index * half);
  const move = connect(half, (index) => (1 - index) * each);
  const names = 2 * (each + half);

  await onAll((gateway) => gateway.started);
  await onAll((gateway) => gateway.ask("joined", live.length));
  const connected = await step(3 * each, 3 * each, connectAll);
  const heapsMb = await onAll((gateway) => gateway.ask("heapMb"));
  const purged = await step(2 * each, 2 * each, () => live.pop()?.[Symbol.dispose](), true);
  const reconnected = await step(names, names, reconnect);
  // A process that loses its name stays in its group.
  const moved = await step(names, names + 2 * half, move);
  const ended = await step(0, 0, () => onAll((gateway) => gateway.ask("disconnectAll")));
  return {
    figure: purged.stallMs,
    items: 3 * each,
    cost,
    extras: {
      [NEW_CONNECTION]: connected.cpuUs / (3 * each),
      [HEAP]: Math.max(...heapsMb),
      "purged connection, processor µs": purged.cpuUs / each,
      "reconnection, processor µs": reconnected.cpuUs / (2 * half),
      [TAKEOVER]: moved.cpuUs / (2 * half),
      "disconnection, processor µs": ended.cpuUs / (names + 2 * half),
    },
  };
}

function gateways(name: string, mode: Mode): Benchmark {
  return {
    name,
    what: "three gateways take connections, one is killed, and its connections return to the other two. Then as many move between those, and all end. An item is a connection on each gateway",
    unit: "ms of stall at a purge",
    better: "less",
    items: { full: 100_000, quick: 100 },
    rounds: 1,
    places: 1,
    cold: true,
    ours: {
      name: "rollcall",
      does: `spawn(), names.reregister() with metadata and groups.join() for each connection${mode === "watch" ? ", while each node reads names.watch()" : ""}. Processor time is that of all live nodes`,
      open: async ({ url }) => ({
        async prepare() {},
        send: ({ items }) => runScenario(url, mode, items),
        async arrived() {},
        async clear() {},
      }),
    },
    references: [],
  };
}

export const gatewayRows = [gateways("gateways", "plain"), gateways("gateways-watch", "watch")];
