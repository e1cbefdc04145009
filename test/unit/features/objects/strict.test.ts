import { expect, test } from "vitest";
import { defineObject } from "../../../../src/features/objects/define.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { SimulatedObjects } from "../../../../src/testing/memory-objects.ts";
import { setUp, TTL_MS } from "../../node/strict/fixture.ts";
import { failureOf } from "./cluster.ts";

const running = new Map<string, number>();
const Session = defineObject("session", {
  strict: true,
  state: () => ({ devices: [] as string[] }),
  calls: {
    open(self, device: string) {
      self.state.devices.push(device);
      return { devices: self.state.devices, token: self.token };
    },
  },
  reads: { devices: ({ devices }) => devices },
  onStart: (self) => void running.set(self.pid, 1),
});

test("a lease-backed object has one owner with an increasing fencing token, even during a partition", async () => {
  const { shells, start, store: leases } = setUp("strict objects");
  const [a, b, c] = [await start("a"), await start("b"), await start("c")];
  const store = new SimulatedObjects(shells.clock, new SeededRandom("strict objects"));
  for (const node of [a, b]) node.host(Session, { store });
  await shells.run(15_000);
  const keys = Array.from({ length: 20 }, (_, index) => `user ${index}`);
  const first = new Map<string, bigint>();
  for (const key of keys) {
    const { token } = await shells.until(c.object(Session, key).open("phone"));
    first.set(key, token ?? 0n);
  }
  shells.network.partition([["a"], ["b", "c"]]);
  for (const server of leases.servers.keys()) leases.cut(server, a.id);
  const calls = keys.map((key) => c.object(Session, key, { timeoutMs: 60_000, id: "tablet" }).open("tablet"));
  // The isolated node must not acknowledge a change that could be lost.
  const cutOff = await shells.until(
    Promise.all(keys.map((key) => failureOf(a.object(Session, key, { timeoutMs: 3 * TTL_MS }).open("lost")))),
  );
  const answered = await shells.until(Promise.all(calls));
  for (const [index, { devices, token }] of answered.entries()) {
    expect(devices.filter((device) => device !== "lost")).toEqual(["phone", "tablet"]);
    expect(token).toBeGreaterThanOrEqual(first.get(keys[index] ?? "") ?? 0n);
  }
  expect(answered.some(({ token }, index) => (token ?? 0n) > (first.get(keys[index] ?? "") ?? 0n))).toBe(
    true,
  );
  shells.network.heal();
  for (const server of leases.servers.keys()) leases.heal(server, a.id);
  await shells.run(30_000);
  for (const [index, key] of keys.entries()) {
    const devices = await shells.until(a.object(Session, key).devices());
    const isAcknowledged = "resolved" in (cutOff[index] as object);
    expect(devices.filter((device) => device !== "lost")).toEqual(["phone", "tablet"]);
    if (isAcknowledged) expect(devices).toContain("lost");
  }
});

test("a node disconnected from the message bus releases its leases, so other nodes take over its objects", async () => {
  const { shells, start } = setUp("strict without a bus");
  const [a, b, c] = [await start("a"), await start("b"), await start("c")];
  const store = new SimulatedObjects(shells.clock, new SeededRandom("strict without a bus"));
  for (const node of [a, b]) node.host(Session, { store });
  await shells.run(15_000);
  const keys = Array.from({ length: 20 }, (_, index) => `user ${index}`);
  for (const key of keys) await shells.until(c.object(Session, key).open("phone"));
  shells.network.disconnect("a");
  await shells.run(20_000);
  const answered = await shells.until(Promise.all(keys.map((key) => c.object(Session, key).open("tablet"))));
  for (const { devices } of answered) expect(devices).toEqual(["phone", "tablet"]);
  shells.network.reconnect("a");
  await shells.run(20_000);
  for (const key of keys) expect(await shells.until(a.object(Session, key).devices())).toHaveLength(2);
});

test("a running call is notified of its node's lost lease before another node runs the object", async () => {
  const { shells, start, store: leases } = setUp("strict aborts");
  const [a, b, c] = [await start("a"), await start("b"), await start("c")];
  const seen: string[] = [];
  const Job = defineObject("job", {
    strict: true,
    state: () => 0,
    calls: {
      work: (self) =>
        new Promise<void>((resolve) => {
          self.signal.addEventListener("abort", () => {
            seen.push("aborted");
            resolve();
          });
        }),
      next: () => void seen.push("next"),
    },
  });
  a.host(Job);
  const work = failureOf(c.object(Job, "x", { timeoutMs: 90_000 }).work());
  await shells.run(1_000);
  b.host(Job);
  await shells.run(1_000);
  shells.network.partition([["a"], ["b", "c"]]);
  for (const server of leases.servers.keys()) leases.cut(server, a.id);
  await shells.until(c.object(Job, "x", { id: "next", timeoutMs: 90_000 }).next());
  expect(seen).toEqual(["aborted", "next"]);
  await shells.until(work);
});
