import { describe, expect, test, vi } from "vitest";
import { type ClusterNode, defineObject, defineService, TimeoutError } from "../../../../src/index.ts";
import { simulate } from "../../../../src/testing.ts";
import { userMessages } from "../../../../src/wire/message-wire.ts";
import { Outbox } from "../../../../src/wire/outbox.ts";

type Simulation = Parameters<Parameters<typeof simulate>[0]["workload"]>[0];

const ENDLESS = { timeoutMs: Number.POSITIVE_INFINITY };

/** A disconnect of this length gets a node declared down. Its peers then drop what they kept for it. */
const DOWN_MS = 2_000;

const withPair = async (
  run: (sim: Simulation, caller: ClusterNode, callee: ClusterNode) => Promise<void>,
) => {
  await simulate({
    seeds: 1,
    nodes: 2,
    workload: (sim) => run(sim, sim.nodes[0] as ClusterNode, sim.nodes[1] as ClusterNode),
  });
};

async function cut(sim: Simulation, node: ClusterNode, cutMs: number): Promise<void> {
  await sim.sleep(50);
  sim.disconnect(node);
  await sim.sleep(cutMs);
  sim.reconnect(node);
}

describe("after a disconnect in which the caller was declared down", () => {
  const cutMs = DOWN_MS;

  test("only the call whose reply was lost fails", () =>
    withPair(async (sim, caller, callee) => {
      const { pid } = callee.spawn((ms) => sim.sleep(ms as number).then(() => ms));
      const calls = [100, 3_000, 1].map((ms) =>
        caller.call(pid, ms, ENDLESS).catch((error: unknown) => error),
      );
      await cut(sim, caller, cutMs);
      expect(await Promise.all(calls)).toEqual([expect.any(TimeoutError), 3_000, 1]);
      expect(await calls[0]).toMatchObject({ constructor: TimeoutError, outcome: "unknown" });
    }));

  test("a service repeats lost reads, and frees the places of lost calls", () =>
    withPair(async (sim, caller, callee) => {
      const work = () => sim.sleep(100).then(() => "done");
      const Pool = defineService("pool", { calls: { write: work }, reads: { read: work } });
      callee.serve(Pool, { concurrency: 2 });
      await sim.settle();
      const pool = caller.service(Pool, ENDLESS);
      const results = Promise.allSettled([pool.write(), pool.read(), pool.write()]);
      await cut(sim, caller, cutMs);
      expect(await results).toMatchObject([
        { reason: { code: "TIMEOUT", outcome: "unknown" } },
        { value: "done" },
        { value: "done" },
      ]);
    }));

  test("an object's lost reads and calls with an id are retried", () =>
    withPair(async (sim, caller, callee) => {
      const Account = defineObject("account", {
        state: () => ({ paid: 0 }),
        calls: { pay: (self) => sim.sleep(100).then(() => ++self.state.paid) },
        reads: { paid: (state) => state.paid },
      });
      callee.host(Account, { store: sim.objects });
      const account = caller.object(Account, "ann");
      await account.paid();
      const withId = caller.object(Account, "ann", { id: "payment" });
      const results = Promise.allSettled([withId.pay(), account.pay()]);
      await cut(sim, caller, cutMs);
      expect(await results).toMatchObject([{ value: 1 }, { reason: { outcome: "unknown" } }]);
      await sim.settle();
      sim.disconnect(callee);
      const read = account.paid();
      await sim.sleep(300);
      sim.reconnect(callee);
      expect(await read).toBe(2);
    }));

  test("queued sends arrive, although they exceed a mailbox", () =>
    withPair(async (sim, sender, receiver) => {
      let handled = 0;
      const { pid } = receiver.spawn(() => void ++handled, { mailbox: 10_000 });
      await sim.sleep(1_400);
      sim.disconnect(sender);
      for (let batch = 0; batch < 20; batch += 1) {
        for (let index = 0; index < 600; index += 1) sender.send(pid, index);
        await sim.sleep(cutMs / 20);
      }
      sim.reconnect(sender);
      await sender.flushed();
      await sim.sleep(1_000);
      expect(handled).toBe(12_000);
    }));
});

test("a singleton keeps its state if the request for it is lost", () =>
  withPair(async (sim, giver, taker) => {
    const states: unknown[] = [];
    const start = ({ handed }: { handed: unknown }) => {
      states.push(handed);
      return { stop: () => "state" };
    };
    const first = giver.singleton("job", start);
    await first.ready();
    taker.singleton("job", start);
    await sim.settle();
    const left = first.leave();
    const isTaken = () => taker.names.whereis("job")?.pid.includes(taker.id) === true;
    while (!isTaken()) await sim.sleep(0.1);
    sim.disconnect(giver);
    await sim.sleep(300);
    sim.reconnect(giver);
    await left;
    await sim.sleep(10_000);
    expect(states).toEqual([undefined, "state"]);
  }));

test("a deletion whose reply was lost does not delete a later change", () =>
  withPair(async (sim, caller, callee) => {
    const Counter = defineObject("counter", {
      state: () => 0,
      calls: { add: (self, amount: number) => (self.state += amount) },
      onStop: ({ state }) => (state === 1 ? sim.disconnect(caller) : undefined),
    });
    callee.host(Counter, { store: sim.objects });
    const counter = callee.object(Counter, "a");
    await counter.add(1);
    await sim.settle();
    const deleted = caller
      .states(Counter)
      .delete("a")
      .catch((error: unknown) => error);
    await sim.sleep(DOWN_MS);
    expect(await counter.add(50)).toBe(50);
    sim.reconnect(caller);
    expect(await deleted).toBeInstanceOf(TimeoutError);
    expect(await counter.add(0)).toBe(50);
  }));

test("a stream opens although its instance is briefly disconnected", () =>
  withPair(async (sim, caller, callee) => {
    const Numbers = defineService("numbers", {
      streams: {
        async *all() {
          yield 1;
        },
      },
    });
    callee.serve(Numbers);
    const read = async () => {
      for await (const item of caller.service(Numbers).all()) return item;
      return undefined;
    };
    await read();
    await sim.settle();
    sim.disconnect(callee);
    const first = read().catch((error: unknown) => error);
    await sim.sleep(300);
    sim.reconnect(callee);
    expect(await first).toBe(1);
  }));

test.each(["the call", "another call", "states.delete"])(
  "a lost call with an id runs once if %s deletes the state",
  (by) =>
    withPair(async (sim, caller, callee) => {
      let runs = 0;
      const Cart = defineObject("cart", {
        state: () => 0,
        calls: {
          add: (self) => ++self.state,
          clear: (self) => self.end({ forget: true }),
          checkout(self) {
            if (++runs === 1) sim.disconnect(caller);
            if (by === "the call") self.end({ forget: true });
          },
        },
      });
      callee.host(Cart, { store: sim.objects });
      const cart = callee.object(Cart, "a");
      await cart.add();
      await sim.settle();
      const order = caller.object(Cart, "a", { id: "order" });
      const lost = order.checkout().catch((error: unknown) => error);
      await sim.sleep(DOWN_MS);
      if (by === "another call") await cart.clear();
      if (by === "states.delete") await callee.states(Cart).delete("a");
      await cart.add();
      sim.reconnect(caller);
      expect(await lost).toBeUndefined();
      expect([runs, await cart.add()]).toEqual([1, 2]);
      await order.checkout();
      expect(runs).toBe(1);
    }),
);

describe("without a reconnect", () => {
  async function lose(sim: Simulation, from: ClusterNode, to: ClusterNode, lossMs: number): Promise<void> {
    sim.deafen(from, to);
    await sim.sleep(lossMs);
    sim.heal();
  }

  test.each([200, 5_000])("a cancellation reaches the handler after a loss of %i ms", (lossMs) =>
    withPair(async (sim, caller, callee) => {
      const Pool = defineService("pool", {
        calls: {
          wait: ({ signal }) =>
            new Promise<void>((resolve) => signal.addEventListener("abort", () => resolve())),
          write: () => "done",
        },
      });
      callee.serve(Pool, { concurrency: 1 });
      await sim.settle();
      const controller = new AbortController();
      const waiting = caller.service(Pool, { ...ENDLESS, signal: controller.signal }).wait();
      await sim.sleep(100);
      const loss = lose(sim, caller, callee, lossMs);
      controller.abort();
      await Promise.allSettled([waiting, loss]);
      expect(await caller.service(Pool, { timeoutMs: 15_000 }).write()).toBe("done");
    }),
  );

  test("a node does not ask about the long poll of a watch", () =>
    withPair(async (sim, caller, callee) => {
      const Flag = defineObject("flag", {
        state: () => ({ on: true }),
        calls: {},
        reads: { on: (state) => state.on },
      });
      callee.host(Flag, { store: sim.objects });
      await using watch = caller.watch(Flag, "a", "on");
      await watch[Symbol.asyncIterator]().next();
      const notices = vi.spyOn(Outbox.prototype, "sendCallNotice");
      await sim.sleep(12_000);
      const kinds = notices.mock.calls.map(([, message]) => userMessages.decodeAll(message)[0]?.kind);
      notices.mockRestore();
      expect(kinds).toContain("reply");
      expect(kinds).not.toContain("awaited");
    }));
});
