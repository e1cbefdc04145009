import { expect, test } from "vitest";
import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { defineObject } from "../../../src/features/objects/define.ts";
import { hashText, rendezvousWeight } from "../../../src/kernel/hash.ts";
import { type Simulation, simulate } from "../../../src/testing.ts";

const Counter = defineObject("counter", { state: () => 0, calls: { add: (self) => (self.state += 1) } });

/** Heartbeats cost every node more in a larger cluster, so they are made too rare to be counted. */
const RARE_HEARTBEATS = { heartbeatMs: 60_000, suspectAfterMs: 200_000, deadAfterMs: 400_000 };

/** Prepares the cluster, and returns the event to measure. Only the node `last` may leave. */
type Scenario = (simulation: Simulation, staying: ClusterNode[], last: ClusterNode) => Promise<() => unknown>;

/** Returns the bytes that each remaining node sends and receives because of the event. */
async function bytesPerNode(size: number, scenario: Scenario): Promise<number> {
  let bytes = 0;
  await simulate({
    seeds: 1,
    nodes: 1,
    delayMs: [1, 2],
    options: { failureDetection: RARE_HEARTBEATS },
    async workload(simulation) {
      const names = Array.from({ length: size }, (_, index) => `a-node-with-a-long-name-${index}`);
      const staying = await Promise.all(names.map((name) => simulation.start(name)));
      const event = await scenario(simulation, staying, await simulation.start("last"));
      await simulation.sleep(100);
      const total = (): number =>
        staying
          .map((node) => node.stats().frames)
          .reduce((sum, each) => sum + each.bytesReceived + each.bytesSent, 0);
      const before = total();
      await event();
      await simulation.sleep(1_500);
      bytes = (total() - before) / size;
      for (const node of [...simulation.nodes]) simulation.kill(node);
    },
  });
  return bytes;
}

function nameAt(arbiter: ClusterNode, others: readonly ClusterNode[], prefix: string): string {
  for (let number = 0; ; number += 1) {
    const weightOf = ({ id }: ClusterNode) => rendezvousWeight(hashText(`${prefix}${number}`), hashText(id));
    if (others.every((other) => weightOf(other) < weightOf(arbiter))) return `${prefix}${number}`;
  }
}

const drainDuringWrites: Scenario = async (simulation, staying, last) => {
  await Promise.all(
    staying.map((node) => node.names.register(nameAt(last, staying, `${node.name}:`), node.spawn())),
  );
  return async () => {
    const drained = last.drain();
    for (const node of staying.slice(0, 3)) {
      await simulation.sleep(1);
      node.groups.join("busy", node.spawn());
    }
    await drained;
  };
};

const joinAndDrainOfHost: Scenario = async (simulation, staying, last) => {
  for (const node of staying) node.host(Counter, { store: simulation.objects });
  return async () => {
    last.host(Counter, { store: simulation.objects });
    await simulation.sleep(100);
    await last.drain();
  };
};

const killOfHostWithStates: Scenario = async (simulation, staying, last) => {
  for (const node of [...staying, last]) node.host(Counter);
  await simulation.sleep(100);
  for (let key = 0; last.stats().objects.active === 0; key += 1) await last.object(Counter, `${key}`).add();
  return () => simulation.kill(last);
};

test.each([
  ["a node drains while others join groups", drainDuringWrites, 8],
  ["a node starts hosting objects, then drains", joinAndDrainOfHost, 4],
  ["a node with in-memory objects is killed", killOfHostWithStates, 8],
])(
  "the traffic per node does not grow when the cluster doubles (scenario: %s)",
  async (_event, scenario, size) => {
    expect(await bytesPerNode(2 * size, scenario)).toBeLessThan(1.3 * (await bytesPerNode(size, scenario)));
  },
);
