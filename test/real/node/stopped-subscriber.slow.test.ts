import { expect, test } from "vitest";
import { natsBus, startNode } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { WorkerCluster } from "../../support/worker/worker-cluster.ts";

const BATCHES = 100;
const BATCH = 10;

test("a paused subscriber on a real NATS server causes no message loss for other subscribers", async () => {
  // The test publishes several times more than the server buffers for one client.
  await using cluster = await WorkerCluster.start(1, { config: "max_pending: 16MB" });
  const [stopped] = cluster.workers;
  const start = () =>
    startNode({
      cluster: `cluster-${process.pid}`,
      bus: natsBus({ servers: cluster.server.url }),
      limits: { outboundBytes: 8_000_000 },
      failureDetection: { deadAfterMs: 120_000 },
      logger: { debug() {}, info() {}, warn() {}, error() {} },
    });
  await using publisher = await start();
  await using healthy = await start();
  let received = 0;
  const member = healthy.spawn((message) => (message === "count" ? received : void received++));
  healthy.groups.join("video", member);
  const stoppedMember = await stopped.node.spawn("record");
  await stopped.in(undefined).join("video", stoppedMember);
  await eventually(() => publisher.groups.count("video") === 2);
  stopped.signal("SIGSTOP");
  try {
    const picture = new Uint8Array(50_000);
    for (let batch = 1; batch <= BATCHES; batch += 1) {
      for (let index = 0; index < BATCH; index += 1) publisher.groups.publish("video", picture);
      expect(await publisher.call(member.pid, "count", { timeoutMs: 60_000 })).toBe(batch * BATCH);
      // The subscriber must be marked as slow before the limit is reached, because a plain burst would be refused.
      if (batch === 2) await eventually(() => publisher.nodes().some(({ state }) => state === "suspect"));
    }
    expect(publisher.stats().messages.undelivered).toBeGreaterThan(800);
    await expect(publisher.call(stoppedMember, "?")).rejects.toThrow(/reads too slowly/);
  } finally {
    stopped.signal("SIGCONT");
  }
  await publisher.flushed({ timeoutMs: 60_000 });
  expect((await stopped.node.stats()).reconnects).toBe(0);
});
