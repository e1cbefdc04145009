import { expect, test } from "vitest";
import { type ClusterNode, defineService } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

const TO = { service: "archive" };
const logger = { debug() {}, info() {}, warn() {}, error() {} };

/** The outbox holds 9 messages, and the link carries about 50 within `limits.callMs`. */
async function run(workload: (sim: Simulation, sender: ClusterNode) => Promise<void>) {
  await simulate({
    ...{ seed: "1", nodes: 2, bytesPerSecond: 500_000 },
    options: { logger, limits: { outboundBytes: 100_000, callMs: 1_000 } },
    async workload(sim) {
      const [sender, server] = sim.nodes as [ClusterNode, ClusterNode];
      let count = 0;
      server.serve(defineService("archive", { calls: { put: () => (count += 1), count: () => count } }));
      await sim.sleep(200);
      await workload(sim, sender);
    },
  });
}

function send(sender: ClusterNode, count: number, bytes = 10_000): void {
  for (let sent = 0; sent < count; sent += 1) sender.send(TO, { call: "put", args: [new Uint8Array(bytes)] });
}

const countOf = (sender: ClusterNode) => sender.call(TO, { call: "count" }) as Promise<number>;

test("sends wait for the outbox, and a later call follows them", () =>
  run(async (_, sender) => {
    send(sender, 30);
    expect(await countOf(sender)).toBe(30);
  }));

test("a call does not wait for the outbox", () =>
  run(async (_, sender) => {
    send(sender, 9);
    const call = sender.call(TO, { call: "put", args: [new Uint8Array(50_000)] });
    await expect(call).rejects.toMatchObject({ limit: "outboundBytes", outcome: "none" });
  }));

test("a send that exceeds the whole outbox is dropped at once", () =>
  run(async (sim, sender) => {
    send(sender, 5);
    send(sender, 1, 150_000);
    await sim.sleep(1);
    expect(sender.stats().discarded?.limit).toBe(1);
  }));

test("a lasting overload keeps the link in use, and sends wait again after it", () =>
  run(async (sim, sender) => {
    for (let step = 0; step < 100; step += 1) {
      send(sender, 5);
      await sim.sleep(50);
    }
    const count = await countOf(sender);
    expect(count).toBeGreaterThan(200);
    expect(count + sender.stats().messages.undelivered).toBeGreaterThanOrEqual(500);
    await sim.sleep(1_500);
    send(sender, 30);
    expect(await countOf(sender)).toBe(count + 30);
  }));
