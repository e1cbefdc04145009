import { expect, test } from "vitest";
import { type ClusterNode, defineObject } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

const OUTBOUND_BYTES = 256 * 1_024;
/** Together, they fill the outbox about eight times. */
const ENTRIES = Array.from({ length: 200 }, (_, index) => index);
const SLOW_LINK = { bytesPerSecond: 200_000 };

function worldOf(sim: Simulation) {
  const [sender, host, spare] = sim.nodes as [ClusterNode, ClusterNode, ClusterNode];
  const handled: number[] = [];
  const Log = defineObject("log", {
    state: () => 0,
    calls: {
      async add(_self, entry: number) {
        await sim.sleep(20);
        handled.push(entry);
      },
      count: () => handled.length,
    },
  });
  // Every other message is small enough to overtake a refused one.
  const send = (entry: number, key = "audit", bytes = entry % 2 === 0 ? 20_000 : 1): void =>
    sender.send({ object: "log", key }, { call: "add", args: [entry, new Uint8Array(bytes)] });
  return { sim, sender, host, spare, handled, Log, send };
}

/** Runs the workload with one host, and returns the entries that were handled. */
async function run(
  workload: (world: ReturnType<typeof worldOf>) => Promise<unknown>,
  link: { bytesPerSecond?: number } = {},
  limits: { pendingBytes?: number } = {},
) {
  let handled: number[] = [];
  const logger = { debug() {}, info() {}, warn() {}, error() {} };
  await simulate({
    seeds: 1,
    ...link,
    options: { logger, limits: { outboundBytes: OUTBOUND_BYTES, ...limits } },
    async workload(sim) {
      const world = worldOf(sim);
      handled = world.handled;
      world.host.host(world.Log, { store: sim.objects });
      await sim.sleep(500);
      await workload(world);
      await sim.sleep(8_000);
    },
  });
  return handled;
}

test("sends to an object wait for room, ahead of later calls", async () => {
  const handled = await run(async ({ Log, send, sender }) => {
    for (const entry of ENTRIES) send(entry);
    expect(await sender.object(Log, "audit", { timeoutMs: 20_000 }).count()).toBe(ENTRIES.length);
  });
  expect(handled).toEqual(ENTRIES);
});

test.each(["drain", "stop"] as const)("%s() delivers object sends that wait for room", async (leave) => {
  const handled = await run(({ send, sender }) => {
    for (const entry of ENTRIES) send(entry);
    return sender[leave]();
  });
  expect(handled).toEqual(ENTRIES);
});

test("flushed() waits for object sends that wait for room", async () => {
  await run(async ({ handled, send, sender, sim }) => {
    for (const entry of ENTRIES) send(entry, `key ${entry % 50}`);
    await sender.flushed();
    await sim.sleep(300);
    expect(handled).toHaveLength(ENTRIES.length);
  });
});

test("flushed() waits for object sends through a disconnect", async () => {
  const entries = ENTRIES.slice(0, 50);
  const handled = await run(async ({ handled, send, sender, sim }) => {
    sim.disconnect(sender);
    await sim.sleep(10);
    for (const entry of entries) send(entry, `key ${entry}`);
    const flushed = sender.flushed();
    await sim.sleep(200);
    sim.reconnect(sender);
    await flushed;
    await sim.sleep(300);
    expect(handled).toHaveLength(entries.length);
  }, SLOW_LINK);
  expect(handled).toHaveLength(entries.length);
});

test("a backlog larger than the outbox follows its object", async () => {
  const handled = await run(async ({ host, Log, send, sender, sim, spare }) => {
    for (const entry of ENTRIES) {
      send(entry);
      if (entry % 10 === 0) await sender.flushed();
    }
    spare.host(Log, { store: sim.objects });
    await sim.sleep(100);
    await host.drain();
  });
  expect(handled).toEqual(ENTRIES);
});

test("an object send larger than the outbox blocks no others", async () => {
  const handled = await run(async ({ send, sender, sim }) => {
    send(0);
    send(1, "audit", OUTBOUND_BYTES);
    send(2);
    await sim.sleep(1);
    expect(sender.stats().messages.undelivered).toBe(1);
  });
  expect(handled).toEqual([0, 2]);
});

test("G2: waiting sends keep their order if their sender stops during a move", async () => {
  const handled = await run(
    async ({ host, Log, send, sender, sim, spare }) => {
      for (const entry of ENTRIES) send(entry);
      const stopped = sender.stop();
      await sim.sleep(500);
      spare.host(Log, { store: sim.objects });
      await Promise.all([host.drain(), stopped]);
    },
    { bytesPerSecond: 2_000_000 },
  );
  expect(handled.length).toBeGreaterThan(50);
  expect(handled).toEqual(ENTRIES.slice(0, handled.length));
});

test("the backlog of one object leaves room for another", async () => {
  const handled = await run(async ({ send }) => {
    for (const entry of ENTRIES.slice(0, 100)) send(entry);
    send(-2, "quiet");
  }, SLOW_LINK);
  expect(handled.slice(0, 50)).toContain(-2);
});

test("sends that wait for room leave memory for calls", async () => {
  await run(
    async ({ send, sender, sim }) => {
      for (const entry of ENTRIES) send(entry);
      await sim.sleep(1);
      expect(sender.stats().pendingBytes).toBeLessThan(600_000);
      await sender.flushed();
    },
    {},
    { pendingBytes: 1_000_000 },
  );
});

test("a lasting overload drops the excess, and delivers the rest", async () => {
  await run(
    async ({ handled, send, sender, sim }) => {
      for (let entry = 0; entry < 400; entry += 1) {
        send(entry, "audit", 20_000);
        await sim.sleep(50);
      }
      const dropped = sender.stats().messages.undelivered;
      await sim.sleep(10_000);
      expect(handled.length).toBeGreaterThan(200);
      expect(handled).toHaveLength(400 - dropped);
    },
    SLOW_LINK,
    { pendingBytes: 3_000_000 },
  );
});

test("sends do not wait for a hung host, so they cannot delay stop()", async () => {
  await run(async ({ host, send, sender, sim }) => {
    sim.pause(host);
    for (const entry of ENTRIES) send(entry);
    await sim.sleep(3_500);
    expect(sender.stats().messages.undelivered).toBeGreaterThan(0);
    const beganAtMs = sim.nowMs;
    await sender.stop();
    expect(sim.nowMs - beganAtMs).toBeLessThan(1_000);
  });
});

test("waiting sends are dropped and counted when their host stalls", async () => {
  await run(async ({ handled, host, send, sender, sim }) => {
    // The host reads nothing, but its heartbeats still arrive. A paused host would also be suspect.
    sim.clog(sender, host, 6_000);
    for (const entry of ENTRIES) send(entry);
    await sim.sleep(2_000);
    expect(sender.stats().messages.undelivered).toBe(0);
    await sim.sleep(3_000);
    const { cluster, messages } = sender.stats();
    expect(cluster["membership.suspicions"]).toBe(0);
    expect(messages.undelivered).toBeGreaterThan(ENTRIES.length / 3);
    sim.heal();
    await sim.sleep(8_000);
    expect(handled).toHaveLength(ENTRIES.length - messages.undelivered);
  });
});

test("sends to a suspect host do not wait for room", async () => {
  await run(async ({ host, send, sender, sim }) => {
    // Nothing is queued for the host until it is suspect, so it does not count as stalled.
    sim.pause(host);
    await sim.eventually(() => sender.stats().cluster["membership.suspicions"] === 1);
    for (const entry of ENTRIES) send(entry);
    await sim.sleep(1);
    expect(sender.stats().messages.undelivered).toBeGreaterThan(ENTRIES.length / 3);
  });
});

test("flushed() does not wait for the methods of object sends", async () => {
  await run(async ({ handled, send, sender }) => {
    for (const entry of ENTRIES.slice(0, 40)) send(entry);
    await sender.flushed();
    expect(handled.length).toBeLessThan(30);
  });
});
