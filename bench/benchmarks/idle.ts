import type { Benchmark, Contestant, Findings } from "../contest.ts";
import { MirroredCluster } from "../mirrored-cluster.ts";

/** Until the nodes have agreed on how seldom to beat. */
const SETTLING_S = 60;

/** The most nodes in a quick run. */
const FEW = 30;

function idling(nodes: number): Contestant {
  // In virtual time each round finds the same.
  let found: Findings | undefined;
  return {
    name: `${nodes} nodes`,
    does: `what one node of ${nodes} receives on average, probes of its connection included`,
    async open({ quick }) {
      return {
        async prepare() {},
        async send({ items: seconds }) {
          found ??= idle(quick ? Math.min(nodes, FEW) : nodes, seconds);
          return found;
        },
        async arrived() {},
        async clear() {},
      };
    },
  };
}

function idle(nodes: number, seconds: number): Findings {
  const cluster = new MirroredCluster(nodes);
  cluster.clock.advanceBy(SETTLING_S * 1_000);
  if (!cluster.isReady) throw new Error(`${nodes} nodes did not find each other`);
  const { bytes, frames, probes } = cluster;
  cluster.clock.advanceBy(seconds * 1_000);
  return {
    figure: (cluster.frames - frames + cluster.probes - probes) / seconds,
    extras: { "bytes a second": (cluster.bytes - bytes) / seconds },
  };
}

export const idleCluster: Benchmark = {
  name: "idle",
  what: "messages of the bus that a node of an idle cluster receives, with default settings, in simulated time. One node runs, and the others do what it does. The bytes do not include subjects and the protocol of NATS. An item is a second",
  unit: "messages a second at 1,000 nodes",
  better: "less",
  /** Seconds. */
  items: { full: 1_000, quick: 100 },
  rounds: 1,
  places: 1,
  ours: idling(1_000),
  references: [idling(300), idling(120), idling(30)],
};
