import { describe, expect, test } from "vitest";
import { Readiness } from "../../../../src/addons/http/health.ts";
import { type ClusterNode, defineObject, NoQuorumError } from "../../../../src/index.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { pause } from "../../../../src/kernel/time/clock.ts";
import { MemoryLeases } from "../../../../src/testing/memory-lease-store.ts";
import { times } from "../../../support/clusters/distant-nodes.ts";
import { Shells } from "../../../support/clusters/shells.ts";

/** Starts two nodes on two servers, joined by this link. */
async function startApart(shape: { readonly delayMs: number; readonly bytesPerSecond?: number }) {
  const shells = new Shells("slow paths");
  shells.network.linkServers("east", "west", shape);
  const start = (name: string) => shells.start(name, { bus: shells.network.bus(name, { serverId: name }) });
  return { east: await start("east"), west: await start("west"), shells };
}

describe("distant lease servers", () => {
  async function setUp(roundTripMs: number) {
    const shells = new Shells("distant leases");
    const delayMs = { min: 0.45 * roundTripMs, max: 0.5 * roundTripMs };
    const leases = new MemoryLeases({ clock: shells.clock, random: new SeededRandom("leases"), delayMs });
    return { shells, start: (name: string) => shells.start(name, { leases }) };
  }

  test("leases still work when a round trip to the lease servers takes 2 s", async () => {
    const { shells, start } = await setUp(2_000);
    const [first, second] = [await start("first"), await start("second")];
    const lease = await shells.until(first.strictNames.register("name", first.spawn()));
    await shells.run(30_000);
    expect(lease.isHeld()).toBe(true);
    await expect(shells.until(second.strictNames.register("name", second.spawn()))).rejects.toMatchObject({
      code: "NAME_TAKEN",
    });
    expect(await shells.until(second.strictNames.lookup("other"))).toBeUndefined();
    const waiting = second.strictNames.register("name", second.spawn(), { wait: true });
    await shells.until(lease.release());
    expect((await shells.until(waiting)).token).toBeGreaterThan(lease.token);
  });

  test.each([
    { roundTripMs: 4_900, ask: (node: ClusterNode) => node.strictNames.lookup("name") },
    { roundTripMs: 5_000, ask: (node: ClusterNode) => node.strictNames.register("name", node.spawn()) },
  ])(
    "a lease request fails with an explanation when a round trip to the servers takes $roundTripMs ms",
    async ({ ask, roundTripMs }) => {
      const { shells, start } = await setUp(roundTripMs);
      const node = await start("node");
      await shells.run(30_000);
      const error: unknown = await shells.until<unknown>(ask(node).catch((failure: unknown) => failure));
      expect(error).toBeInstanceOf(NoQuorumError);
      expect(String(error)).toMatch(
        /needed\)\. 3 replied too slowly .* set ttlMs to at least \d{5} on all nodes\.$/,
      );
    },
  );
});

test.each([250, 1_000, 1_250])(
  "the readiness check tolerates %d ms of message bus latency, but fails when the bus stalls",
  async (delayMs) => {
    const shells = new Shells("distant bus");
    const node = await shells.start("node");
    let roundTripMs = 2 * delayMs;
    const flushed = node.flushed.bind(node);
    // The simulated bus confirms a flush at once, so add the round trip here.
    const distant = new Proxy(node, {
      get(target, key) {
        if (key === "flushed") return (options: { timeoutMs: number }) => flushLate(options.timeoutMs);
        const value: unknown = Reflect.get(target, key);
        return typeof value === "function" ? value.bind(target) : value;
      },
    });
    async function flushLate(timeoutMs: number): Promise<void> {
      await pause(shells.clock, Math.min(roundTripMs, timeoutMs));
      if (roundTripMs >= timeoutMs) throw new Error("timed out");
      await flushed();
    }
    const self = node.spawn(() => "yes");
    const base = { node: distant, clock: shells.clock, hasLeaseServers: false };
    const readiness = await shells.until(Readiness.create(base, "probe", self));
    expect((await shells.until(readiness.status())).ready).toBe(true);
    roundTripMs = 60_000;
    await shells.run(1_000);
    const { checks } = await shells.until(readiness.status(), Math.max(2_000, 4 * delayMs) + 100);
    expect(checks.filter(({ ok }) => !ok).map(({ name }) => name)).toEqual(["bus"]);
  },
);

test.each([250, 500, 1_000])(
  "a call that times out while its object is starting reports that cause (network latency: %d ms)",
  async (delayMs) => {
    const { east, shells, west } = await startApart({ delayMs });
    const Slow = defineObject("slow", {
      state: () => 0,
      onStart: () => pause(shells.clock, 20_000),
      calls: { get: (self) => self.state },
    });
    east.host(Slow);
    await shells.run(5_000);
    // This call acquires the shard, so that the next one waits only for the start.
    const first = east.object(Slow, "key", { timeoutMs: 30_000 }).get();
    await shells.run(5_000);
    const call = west.object(Slow, "key", { timeoutMs: 5_000 }).get();
    const error: unknown = await shells.until(call.catch((failure: unknown) => failure));
    expect(error).toMatchObject({ cause: { message: expect.stringContaining("has not started yet") } });
    await shells.until(first);
  },
);

describe("draining over a slow network", () => {
  async function drain(objects: number, bytes: number, deadlineMs: number) {
    const { east, shells, west } = await startApart({ delayMs: 500, bytesPerSecond: 500_000 });
    const Blob = defineObject("blob", {
      state: () => "",
      calls: {
        fill(self) {
          self.state = "x".repeat(bytes);
        },
        isFilled: (self) => self.state !== "",
      },
    });
    const all = (node: ClusterNode) =>
      times(objects, (key) => node.object(Blob, `${key}`, { timeoutMs: 60_000 }));
    east.host(Blob);
    await shells.until(Promise.all(all(east).map((blob) => blob.fill())));
    west.host(Blob);
    await shells.run(1_000);
    await shells.until(east.drain({ deadlineMs }));
    await shells.run(15_000);
    const filled = await shells.until(Promise.all(all(west).map((blob) => blob.isFilled())));
    const reported = shells.log
      .filter(({ level }) => level === "warn")
      .reduce((sum, { details }) => sum + ("objects" in details ? Number(details.objects) : 0), 0);
    return { lost: filled.filter((isFilled) => !isFilled).length, reported };
  }

  test("a draining node hands over 10 MB of object state within 30 s at 500 KB/s", async () => {
    expect(await drain(100, 100_000, 30_000)).toEqual({ lost: 0, reported: 0 });
  });

  test("a draining node warns about all object states that it cannot hand over before its deadline", async () => {
    const { lost, reported } = await drain(400, 10_000, 4_000);
    expect(lost).toBeGreaterThan(0);
    expect(reported).toBeGreaterThanOrEqual(lost);
  });
});
