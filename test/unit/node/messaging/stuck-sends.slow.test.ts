import { expect, test } from "vitest";
import { type ClusterNode, defineObject } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

const Counter = defineObject("counter", { state: () => 0, calls: { add: (self) => void self.state++ } });
const TO = { object: "counter", key: "a" };

async function onTwoNodes(
  workload: (sim: Simulation, a: ClusterNode, b: ClusterNode) => Promise<void>,
  limits = {},
) {
  await simulate({
    ...{ seeds: 1, nodes: 2, options: { limits } },
    workload: (sim) => workload(sim, ...(sim.nodes as [ClusterNode, ClusterNode])),
  });
}

async function virtualMsOf(sim: Simulation, work: Promise<unknown>): Promise<number> {
  const beganAtMs = sim.nowMs;
  await work;
  return sim.nowMs - beganAtMs;
}

test.each([8_000, 30_000])("a last host's backlog leaves time for onStop in a drain of %i ms", (deadlineMs) =>
  onTwoNodes(async (sim, a) => {
    let stopped = 0;
    const onStop = () => sim.sleep(2_000).then(() => void stopped++);
    const Session = defineObject("session", { state: () => 0, calls: { open() {} }, onStop });
    a.host(Session);
    a.host(defineObject("counter", { state: () => 0, calls: { add: () => sim.sleep(500) } }));
    await a.object(Session, "a").open();
    for (let sent = 0; sent < 100; sent += 1) a.send(TO, { call: "add" });
    await sim.sleep(50);
    await a.drain({ deadlineMs });
    expect(stopped).toBe(1);
  }),
);

test("a send that waits for a failing store does not use up a drain", () =>
  onTwoNodes(async (sim, a) => {
    a.host(Counter, { store: sim.objects });
    await a.object(Counter, "other").add();
    sim.objects.refuse();
    a.send(TO, { call: "add" });
    expect(await virtualMsOf(sim, a.drain())).toBeLessThan(10_000);
  }));

test("stop() does not wait for a suspect host to confirm a send", () =>
  onTwoNodes(async (sim, a, b) => {
    b.host(Counter);
    await a.object(Counter, "a").add();
    sim.pause(b);
    a.send(TO, { call: "add" });
    expect(await virtualMsOf(sim, a.stop())).toBeLessThan(4_500);
  }));

test("a drain leaves its sends with a host that stalls for a few seconds", () =>
  onTwoNodes(async (sim, a, b) => {
    let handled = 0;
    b.host(
      defineObject("counter", { state: () => 0, calls: { add: () => sim.sleep(100).then(() => handled++) } }),
    );
    await a.call(TO, { call: "add" });
    sim.pause(b);
    for (let sent = 0; sent < 10; sent += 1) a.send(TO, { call: "add" });
    await Promise.all([a.drain(), sim.sleep(4_500).then(() => sim.resume(b))]);
    await sim.eventually(() => handled === 11, { withinMs: 5_000 });
  }));

test("a drain does not wait for a silent bus once its peers are suspect and lack no send", () =>
  onTwoNodes(async (sim, a, b) => {
    sim.disconnect(a, { noticeAfterMs: 60_000 });
    a.call(b.spawn().pid, "work").catch(() => {});
    expect(await virtualMsOf(sim, a.drain())).toBeLessThan(5_000);
  }));

test("an outage of the lease servers makes neither flushed() nor send() fail", () =>
  onTwoNodes(
    async (sim, a, b) => {
      sim.partition([a, b], sim.leases.servers);
      for (let sent = 0; sent < 30; sent += 1) {
        a.send({ strictName: "log" }, Buffer.alloc(100_000));
        await sim.sleep(1_000);
      }
      await a.flushed({ timeoutMs: 10_000 });
      expect(a.stats().discarded?.limit).toBeGreaterThan(0);
    },
    { outboundBytes: 2 * 1024 * 1024 },
  ));

test("one object's backlog leaves memory for calls to other objects of its type", () =>
  onTwoNodes(
    async (sim, a, b) => {
      const calls = { add: () => sim.sleep(1_000), size: (_self: unknown, text: string) => text.length };
      const Slow = defineObject("counter", { state: () => 0, calls });
      b.host(Slow);
      const text = "x".repeat(100_000);
      for (let sent = 0; sent < 70; sent += 1) {
        a.send(TO, { call: "add", args: [text] });
        await a.object(Slow, "other").size(text);
        await sim.sleep(500);
      }
      expect(a.stats().discarded?.limit).toBeGreaterThan(0);
    },
    { inboundBytes: 4_000_000 },
  ));

test.each([15_000, 30_000])("a send behind an endless method leaves time for onStop in %i ms", (deadlineMs) =>
  onTwoNodes(async (sim, a) => {
    let stopped = 0;
    const Importer = defineObject("counter", {
      state: () => 0,
      calls: {
        run: (self) => new Promise((done) => self.signal.addEventListener("abort", () => done(0))),
        add() {},
      },
      onStop: () => sim.sleep(3_000).then(() => void stopped++),
    });
    a.host(Importer, { store: sim.objects });
    a.send(TO, { call: "run" });
    a.send(TO, { call: "add" });
    await sim.sleep(500);
    await a.drain({ deadlineMs });
    expect(stopped).toBeGreaterThan(0);
  }),
);
