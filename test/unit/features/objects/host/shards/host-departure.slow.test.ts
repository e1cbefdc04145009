import { expect, test } from "vitest";
import { type ClusterNode, defineObject } from "../../../../../../src/index.ts";
import { hang, logOfRun, onNodes, secondsOfDrain, stopwatch, WORK } from "../../../../../support/drains.ts";

const calls = { open: () => "open" };
const Plain = defineObject("plain", { state: () => 0, calls });
const roomWith = (onStop: () => unknown) =>
  defineObject("room", { state: () => 0, calls, onStop: async () => void (await onStop()) });

test.each([
  ["drain() waits 250 ms for a host that may drain too", "drain", true, 250, 300],
  ["drain() does not wait for a node that hosts nothing", "drain", false, 0, 100],
  ["close() does not wait for a host that stays", "close", true, 0, 100],
])("before onStop, a last host's %s", (_what, how, isHost, fromMs, toMs) =>
  onNodes(2, async ([node, other], sim) => {
    let stoppedAtMs = Number.NaN;
    const Room = roomWith(() => (stoppedAtMs = sim.nowMs));
    const host = node.host(Room);
    if (isHost) other.host(Plain);
    await sim.sleep(2_000);
    await node.object(Room, "lobby").open();
    const beganMs = sim.nowMs;
    await (how === "drain" ? node.drain() : host.close());
    expect(stoppedAtMs - beganMs).toBeGreaterThanOrEqual(fromMs);
    expect(stoppedAtMs - beganMs).toBeLessThan(toMs);
  }),
);

test("a host that has a successor hands its objects over without waiting for its work", () =>
  onNodes(2, async ([node, other], sim) => {
    const stops = new Set<number>();
    const Room = roomWith(() => stops.add(seconds()));
    for (const each of [node, other]) each.host(Room);
    await sim.sleep(2_000);
    for (let key = 0; key < 20; key += 1) await node.object(Room, `${key}`).open();
    WORK.handler(node, () => sim.sleep(8_000));
    const seconds = stopwatch(sim);
    expect([await secondsOfDrain(sim, [node]), [...stops]]).toEqual([8, [0]]);
  }));

test("a frozen node delays the onStop of a last host by at most 500 ms", () =>
  onNodes(2, async ([node, other], sim) => {
    let stoppedAtMs = Number.NaN;
    const Room = roomWith(() => (stoppedAtMs = sim.nowMs));
    node.host(Room);
    await sim.sleep(2_000);
    await node.object(Room, "lobby").open();
    sim.pause(other);
    const beganMs = sim.nowMs;
    await node.drain();
    sim.resume(other);
    expect(stoppedAtMs - beganMs).toBeLessThan(600);
  }));

test("close() of a last host serves another node's endless work for 10 s, and ends 30 s later", () =>
  onNodes(2, async ([node, other], sim) => {
    const stops: number[] = [];
    const Room = roomWith(() => stops.push(seconds()));
    const host = node.host(Room);
    other.host(Plain);
    await sim.sleep(2_000);
    await node.object(Room, "lobby").open();
    WORK.handler(other, hang);
    const drained = other.drain({ deadlineMs: 60_000 });
    const seconds = stopwatch(sim);
    await host.close();
    expect([stops, seconds()]).toEqual([[10], 40]);
    await drained;
  }));

test("a drain ends after 8 rounds of onStop hooks that keep starting objects", () =>
  onNodes(1, async ([node], sim) => {
    let stops = 0;
    const Chain = defineObject("chain", {
      state: () => 0,
      calls,
      async onStop(self): Promise<void> {
        stops += 1;
        await sim.sleep(10);
        await self.object(Chain, `${Number(self.key) + 1}`).open();
      },
    });
    node.host(Chain);
    await node.object(Chain, "1").open();
    expect(await secondsOfDrain(sim, [node])).toBeLessThan(10);
    expect(stops).toBeOneOf([8, 9]);
  }));

test("while its onStop hooks run, a last host serves no node that stays", () =>
  onNodes(2, async ([node, other], sim) => {
    const Room = roomWith(() => sim.sleep(5_000));
    node.host(Room);
    node.host(Plain);
    await sim.sleep(2_000);
    await node.object(Room, "lobby").open();
    const drained = node.drain();
    await sim.sleep(2_000);
    const open = (from: ClusterNode) => from.object(Plain, from.name, { timeoutMs: 1_000 }).open();
    const outcomes = await Promise.allSettled([open(node), open(other)]);
    expect(outcomes.map(({ status }) => status)).toEqual(["fulfilled", "rejected"]);
    await drained;
  }));

test.each([
  [30_000, 3_000],
  [30_000, 7_000],
  [30_000, 9_000],
  [60_000, 7_000],
])("a drain of %i ms begins no step of %i ms that cannot finish before onStop", (deadlineMs, stepMs) =>
  onNodes(1, async ([node], sim) => {
    let begun = 0;
    const saved: number[] = [];
    const Importer = defineObject("importer", {
      state: () => 0,
      calls: {
        async step(self) {
          begun += 1;
          await sim.sleep(stepMs);
          self.state += 1;
        },
      },
      onStop: (self) => sim.sleep(8_000).then(() => void saved.push(self.state)),
    });
    node.host(Importer);
    for (let sent = 0; sent < 30; sent += 1) node.send({ object: "importer", key: "a" }, { call: "step" });
    await sim.sleep(500);
    await node.drain({ deadlineMs });
    expect(begun).toBe(Math.ceil((500 + deadlineMs - 20_000) / stepMs));
    expect(saved).toEqual([begun]);
  }),
);

test("a slow onStop lets no new send begin on a type with an onStop", () =>
  onNodes(1, async ([node], sim) => {
    const steps: number[] = [];
    const Room = roomWith(() => sim.sleep(8_000));
    const step = () => void steps.push(seconds());
    node.host(Room);
    node.host(defineObject("importer", { state: () => 0, calls: { step }, onStop() {} }));
    await node.object(Room, "lobby").open();
    const seconds = stopwatch(sim);
    WORK.handler(node, async () => {
      for (;;) await sim.sleep(300).then(() => node.send({ object: "importer", key: "a" }, { call: "step" }));
    });
    await node.drain();
    expect(steps.at(-1)).toBe(10);
  }));

test.each([
  ["a drain whose successor runs", "drain", "runs", []],
  ["a drain whose successor is frozen", "drain", "is frozen", [20]],
  ["a stop without a drain", "stop", "is frozen", []],
])("the warning about unsent states after %s", async (_what, how, successor, counts) => {
  const log = await logOfRun(2, async ([node, other], sim) => {
    const Counter = defineObject("counter", {
      state: () => 0,
      calls: {
        add(self) {
          self.state += 1;
          return self.pid;
        },
      },
    });
    for (const each of [node, other]) each.host(Counter);
    await sim.sleep(2_000);
    for (let [key, own] = [0, 0]; own < 20; key += 1)
      if ((await node.object(Counter, `${key}`).add()).startsWith(node.id)) own += 1;
    if (successor === "is frozen") sim.pause(other);
    await (how === "drain" ? node.drain({ deadlineMs: 1_000 }) : node.stop());
    sim.kill(other);
  });
  const lines = log.filter(({ text }) => String(text).startsWith("The drain ended before all objects"));
  expect(lines.map(({ objects }) => objects)).toEqual(counts);
});

test.each([
  ["with a store", 1_500, "closed"],
  ["without a store", 1_000, "closed"],
  // The handover needs the rest of the reserve.
  ["without a store", 1_500, "edited"],
])(
  "after a call that ran into the reserve, an object %s and an onStop of %i ms moves as %s",
  (how, stopMs, state) =>
    onNodes(2, async ([node, other], sim) => {
      const Draft = defineObject("draft", {
        state: () => "new",
        calls: {
          edit(self) {
            self.state = "edited";
            return self.pid;
          },
          poll: ({ signal }) => new Promise<void>((done) => signal.addEventListener("abort", () => done())),
        },
        reads: { status: (current) => current },
        async onStop(self) {
          await sim.sleep(stopMs);
          self.state = "closed";
        },
      });
      for (const each of [node, other])
        each.host(Draft, { store: how === "with a store" ? sim.objects : undefined });
      await sim.sleep(2_000);
      let key = 0;
      while (!(await other.object(Draft, `${key}`).edit()).startsWith(node.id)) key += 1;
      const draft = other.object(Draft, `${key}`, { timeoutMs: 30_000 });
      const polled = draft.poll();
      await sim.sleep(100);
      await Promise.all([polled, node.drain({ deadlineMs: 6_000 })]);
      expect(await draft.status()).toBe(state);
    }),
);
