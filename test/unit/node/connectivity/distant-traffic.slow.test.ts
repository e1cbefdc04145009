import { expect, test } from "vitest";
import type { ClusterNode } from "../../../../src/index.ts";
import { ROUND_TRIP_MS, run, times, twoRegions } from "../../../support/clusters/distant-nodes.ts";

/** Sends messages of 10 KB to a new process, and returns the number that have arrived so far. */
function sendBurst(from: ClusterNode, to: ClusterNode, count: number): () => number {
  let received = 0;
  const { pid } = to.spawn(() => {
    received += 1;
  });
  times(count, () => from.send(pid, new Uint8Array(10_000)));
  return () => received;
}

test("a sender blocked by flow control does not flood a distant peer with requests for acknowledgement", async () => {
  const { shells, startBoth } = twoRegions({ failureDetection: { heartbeatMs: 10_000 } });
  const { east, west } = await startBoth();
  sendBurst(east, west, 100);
  await shells.run(200);
  const { sent } = east.stats().frames;
  await shells.run(ROUND_TRIP_MS - 300);
  // One heartbeat may be sent during this time.
  expect(east.stats().frames.sent - sent).toBeLessThanOrEqual(1);
});

test("flushing messages does not mistake a high-latency peer for a stalled one", async () => {
  const { shells, startBoth } = twoRegions({ failureDetection: { heartbeatMs: 500, suspectAfterMs: 1_500 } });
  const { east, west } = await startBoth();
  sendBurst(east, west, 100);
  await shells.until(east.flushed({ timeoutMs: 30_000 }));
  expect(east.stats().outbound.queuedBytes).toBeLessThan(10_000);
});

test("a burst of messages uses at least half of a high-latency link's bandwidth", () =>
  run(
    async (sim, [a, b]) => {
      const received = sendBurst(a, b, 1_000);
      await sim.eventually(() => received() === 1_000, { withinMs: 40_000 });
      expect([a, b].map((node) => node.stats().cluster["membership.suspicions"])).toEqual([0, 0]);
    },
    { nodes: 2, delayMs: [970, 1_000], bytesPerSecond: 500_000 },
  ));

test("after an outage, messages wait for a high-latency peer to reconnect", () =>
  run(
    async (sim, [a, b]) => {
      for (const node of [a, b]) sim.disconnect(node);
      const received = sendBurst(a, b, 1);
      await sim.sleep(500);
      sim.reconnect(a);
      await sim.sleep(3_500);
      sim.reconnect(b);
      await sim.sleep(5_000);
      expect(received()).toBe(1);
    },
    { nodes: 2 },
  ));

test("a message that arrives during a long handshake is delivered", () =>
  run(
    async (sim, [a, b]) => {
      sim.deafen(b, a);
      await sim.eventually(() => a.nodes().length === 1);
      sim.heal();
      const received = sendBurst(b, a, 1);
      await sim.sleep(5_000);
      expect(received()).toBe(1);
    },
    { nodes: 2, delayMs: [1_050, 1_100] },
  ));
