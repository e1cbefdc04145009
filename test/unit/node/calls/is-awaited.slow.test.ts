import { expect, test } from "vitest";
import { type ClusterNode, defineObject } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

/** Starts a call without a timeout, whose handler waits until the test answers. */
async function startCall(sim: Simulation) {
  const [caller, callee] = sim.nodes as [ClusterNode, ClusterNode];
  const call = { caller, outcome: "pending", isAwaited: () => true, answer: (_value: string): void => {} };
  const { pid } = callee.spawn(
    (_message, { isAwaited }) => new Promise((answer) => Object.assign(call, { isAwaited, answer })),
  );
  void caller
    .call<string>(pid, "job", { timeoutMs: Number.POSITIVE_INFINITY })
    .catch((error) => error.code)
    .then((outcome) => Object.assign(call, { outcome }));
  await sim.sleep(1_000);
  return call;
}

test("a handler that asks between its steps answers a caller that was away for 2 s", async () => {
  await simulate({
    seeds: 1,
    async workload(sim) {
      const call = await startCall(sim);
      expect(call.isAwaited()).toBe(true);
      sim.disconnect(call.caller);
      await sim.sleep(2_000);
      expect([sim.nodes[1]?.nodes().length, call.isAwaited()]).toEqual([2, true]);
      sim.reconnect(call.caller);
      await sim.sleep(15_000);
      expect(call.isAwaited()).toBe(true);
      call.answer("result");
      await sim.sleep(1_000);
      expect(call.outcome).toBe("result");
    },
  });
});

test.each([
  ["true for 10 s if the handler has seen true", { asks: true, end: "kill", seen: [true, true, false] }],
  ["false at once for a first question", { asks: false, end: "kill", seen: [false, false, false] }],
  ["false at once if that node has stopped", { asks: true, end: "stop", seen: [false, false, false] }],
])("with the caller's node down, isAwaited() is %s", async (_claim, { asks, end, seen }) => {
  await simulate({
    seeds: 1,
    async workload(sim) {
      const call = await startCall(sim);
      const { down } = (sim.nodes[1] as ClusterNode).monitor({ node: call.caller.id });
      if (asks) call.isAwaited();
      await (end === "kill" ? sim.kill(call.caller) : call.caller.stop());
      await down;
      const answers = [call.isAwaited()];
      for (const waitMs of [9_900, 200]) {
        await sim.sleep(waitMs);
        answers.push(call.isAwaited());
      }
      expect(answers).toEqual(seen);
    },
  });
});

test("isAwaited() is false after the caller has crashed", async () => {
  await simulate({
    seeds: 1,
    async workload(sim) {
      const call = await startCall(sim);
      expect(call.isAwaited()).toBe(true);
      await sim.kill(call.caller);
      await sim.sleep(15_000);
      expect(call.isAwaited()).toBe(false);
    },
  });
});

test.each([
  ["is answered if the handler did not ask meanwhile", { asks: false, outcome: "result" }],
  ["gets no result from a handler that saw isAwaited() false", { asks: true, outcome: "TIMEOUT" }],
])("a caller that returns after it was declared down %s", async (_claim, { asks, outcome }) => {
  await simulate({
    seeds: 1,
    async workload(sim) {
      const call = await startCall(sim);
      sim.pause(call.caller);
      await sim.sleep(15_000);
      if (asks) expect(call.isAwaited()).toBe(false);
      if (asks) call.answer("half a result");
      sim.resume(call.caller);
      await sim.sleep(3_000);
      expect(call.isAwaited()).toBe(!asks);
      call.answer("result");
      await sim.sleep(1_000);
      expect(call.outcome).toBe(outcome);
    },
  });
});

test("an object runs the queued sends of a node that has crashed", async () => {
  await simulate({
    seeds: 1,
    async workload(sim) {
      const [sender, host] = sim.nodes as [ClusterNode, ClusterNode];
      let ran = 0;
      const work = async (): Promise<void> => {
        await sim.sleep(1_000);
        ran += 1;
      };
      const Slow = defineObject("slow", { state: () => 0, calls: { work } });
      host.host(Slow);
      await sender.object(Slow, "x").work();
      for (let sent = 0; sent < 4; sent += 1)
        sender.send({ object: "slow", key: "x" }, { call: "work", args: [] });
      await sim.sleep(100);
      await sim.kill(sender);
      await sim.sleep(10_000);
      expect(ran).toBe(5);
    },
  });
});

test("isAwaited() is false as soon as a lost caller has aborted callSignal", async () => {
  await simulate({
    seeds: 1,
    async workload(sim) {
      const [caller, callee] = sim.nodes as [ClusterNode, ClusterNode];
      const seen: boolean[] = [];
      const { pid } = callee.spawn(async (_message, { callSignal, isAwaited }) => {
        seen.push(isAwaited());
        await new Promise((resolve) => callSignal.addEventListener("abort", resolve));
        seen.push(isAwaited());
      });
      caller.call(pid, "job", { timeoutMs: 60_000 }).catch(() => {});
      await sim.sleep(1_000);
      await sim.kill(caller);
      await sim.sleep(15_000);
      expect(seen).toEqual([true, false]);
    },
  });
});
