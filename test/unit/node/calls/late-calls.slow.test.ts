import { once } from "node:events";
import { describe, expect, test } from "vitest";
import type { ClusterNode } from "../../../../src/api/cluster-node.ts";
import { HashTable } from "../../../../src/kernel/collections/hash-table.ts";
import { NodeDownError } from "../../../../src/kernel/errors/errors.ts";
import type { Clock } from "../../../../src/kernel/time/clock.ts";
import { RemoteReply } from "../../../../src/runtime/calls/reply.ts";
import { Deadlines } from "../../../../src/runtime/scheduling/deadlines.ts";
import type { Process } from "../../../../src/runtime/types.ts";
import { ProcessClock } from "../../../../src/testing/process-clock.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const GIVES_UP_MS = 400;

type GiveUp = (node: ClusterNode, to: Process, message: string, shells: Shells) => Promise<unknown>;

/** The ways in which a caller stops waiting after 400 ms. */
const giveUps: Readonly<Record<string, GiveUp>> = {
  "when its time is over": (node, to, message) => node.call(to, message, { timeoutMs: GIVES_UP_MS }),
  "by its signal": (node, to, message, { clock }) => {
    const controller = new AbortController();
    clock.after(GIVES_UP_MS, () => controller.abort());
    return node.call(to, message, { signal: controller.signal });
  },
  "with a multicall": async (node, to, message) => {
    const { failures } = await node.multicall([to], message, { timeoutMs: GIVES_UP_MS });
    throw failures[0]?.error;
  },
};

/** Faults that delay a call on its way to node `b`. Each returns a function that ends the fault. */
const obstacles: Readonly<Record<string, (shells: Shells) => () => void>> = {
  "the caller has no bus": ({ network }) => {
    network.disconnect("a");
    return () => network.reconnect("a");
  },
  "nobody has a bus": ({ network }) => {
    network.disconnect("a");
    network.disconnect("b");
    return () => {
      network.reconnect("b");
      network.reconnect("a");
    };
  },
  "the callee stands still": ({ network }) => {
    network.pause("b");
    return () => network.resume("b");
  },
};

/** The wording for test names. The keys above also serve as seeds. */
const DESCRIPTIONS: Readonly<Record<string, string>> = {
  "when its time is over": "on a timeout",
  "by its signal": "through its abort signal",
  "with a multicall": "on a multicall timeout",
  "the caller has no bus": "the caller is disconnected",
  "nobody has a bus": "both nodes are disconnected",
  "the callee stands still": "the callee is paused",
};

async function setUp(seed: string) {
  const shells = new Shells(seed);
  const [a, b] = await shells.startAll("a", "b");
  const begun: unknown[] = [];
  const callee = b.spawn((message) => void begun.push(message));
  await shells.run(1_500);
  return { a, b, begun, callee, shells };
}

describe("abandoned calls", () => {
  for (const [how, giveUp] of Object.entries(giveUps)) {
    for (const [why, hinder] of Object.entries(obstacles)) {
      test(`a call abandoned ${DESCRIPTIONS[how]} while ${DESCRIPTIONS[why]} does not run later`, async () => {
        const { a, b, begun, callee, shells } = await setUp(`${how} ${why}`);
        const goOn = hinder(shells);
        for (const attempt of ["one", "two", "three"])
          await expect(shells.until(giveUp(a, callee, attempt, shells))).rejects.toThrow();
        // Leaves a short gap, because a call that starts at the very moment of its cancellation cannot be stopped.
        await shells.run(10);
        goOn();
        expect(await shells.until(a.call(callee, "after"))).toBeUndefined();
        await shells.run(6_000);
        expect(begun).toEqual(["after"]);
        expect(a.stats().pendingCalls).toBe(0);
        expect(b.stats()).toMatchObject({ bugs: 0, messages: { malformed: 0, unknown: 0 } });
      });
    }
  }

  test("a call that failed because its target node froze is not run when that node resumes", async () => {
    const shells = new Shells("seemed dead");
    const clock = new ProcessClock(shells.clock);
    const a = await shells.start("a");
    const b = await shells.start("b", {}, clock);
    const begun: unknown[] = [];
    const callee = b.spawn((message) => void begun.push(message));
    await shells.run(1_500);
    clock.pause();
    shells.network.pause("b");
    const call = a.call(callee, "lost", { timeoutMs: 60_000 });
    await expect(shells.until(call)).rejects.toBeInstanceOf(NodeDownError);
    await shells.run(10);
    clock.resume(() => shells.network.resume("b"));
    await shells.run(6_000);
    expect(begun).toEqual([]);
    expect(await shells.until(a.call(callee, "after"))).toBeUndefined();
    expect(b.stats()).toMatchObject({ bugs: 0, messages: { malformed: 0, unknown: 0 } });
  });

  test("a call aborted while it is queued in the mailbox is never run", async () => {
    const { a, b, begun, shells } = await setUp("mailbox");
    const slow = b.spawn((message) => {
      begun.push(message);
      return new Promise((resolve) => shells.clock.after(1_000, () => resolve(undefined)));
    });
    const first = a.call(slow, "first");
    const controller = new AbortController();
    const second = a.call(slow, "second", { signal: controller.signal });
    await shells.run(100);
    controller.abort();
    await expect(second).rejects.toThrow("aborted");
    await shells.until(first);
    await shells.run(100);
    expect(begun).toEqual(["first"]);
    expect(b.stats().messages.expiredCalls).toBe(1);
  });

  test("a queued remote call is never run after the caller's node has stopped", async () => {
    const { a, b, begun, shells } = await setUp("caller's node stops");
    const busy = b.spawn(async (message) => {
      begun.push(message);
      await new Promise<void>((resolve) => shells.clock.after(500, resolve));
    });
    const calls = ["first", "second"].map((message) => a.call(busy, message));
    const failures = Promise.allSettled(calls);
    await shells.run(100);
    await shells.until(a.stop());
    expect((await failures).map(({ status }) => status)).toEqual(["rejected", "rejected"]);
    await shells.run(2_000);
    expect(begun).toEqual(["first"]);
  });

  test("a cancelled call leaves no state, even if the target process exits before running it", async () => {
    const shells = new Shells("forgotten");
    const [a, b] = [await shells.start("a"), await shells.startShell("b")];
    const { message, outbox, scheduler } = b.parts.core;
    const onReplyDropped = (error: unknown): never => expect.fail(String(error));
    const waiting = new HashTable<number, RemoteReply>();
    const call = { from: a.id, id: 1, timeoutMs: 1_000, atMs: 0, lateMs: 0, isImpatient: false };
    const reply = new RemoteReply(
      { message, outbox, scheduler, deadlines: new Deadlines(new VirtualClock()), onReplyDropped },
      call,
      waiting,
    );
    expect(waiting.size).toBe(1);
    reply.cancel(0);
    reply.fail({ cause: "noSuchProcess" });
    expect(waiting.size).toBe(0);
  });
});

describe("a delayed call whose caller is still waiting", () => {
  for (const [why, hinder] of Object.entries(obstacles)) {
    test(`briefly delayed calls still run, in order (cause: ${DESCRIPTIONS[why]})`, async () => {
      const { a, begun, callee, shells } = await setUp(why);
      const goOn = hinder(shells);
      a.send(callee, 1);
      const calls = [a.call(callee, 2), a.call(callee, 3, { timeoutMs: 4_000 })];
      a.send(callee, 4);
      await shells.run(1_500);
      goOn();
      await shells.until(Promise.all(calls));
      await shells.run(100);
      expect(begun).toEqual([1, 2, 3, 4]);
    });
  }

  async function startWithLateTimer() {
    const shells = new Shells("late timer");
    let heldTimers: (() => void)[] | undefined;
    const clock: Clock = {
      now: () => shells.clock.now(),
      // A busy event loop may read its sockets before it runs a timer that is due.
      after: (delayMs, run) => shells.clock.after(delayMs, () => (heldTimers ? heldTimers.push(run) : run())),
      endOfTurn: (run) => shells.clock.endOfTurn(run),
    };
    const a = await shells.start("a", {}, clock);
    const b = await shells.start("b");
    const holdTimers = () => {
      heldTimers = [];
      return heldTimers;
    };
    return { a, b, holdTimers, shells };
  }

  const wrap = (cause: unknown) => Promise.reject(new Error("The query failed.", { cause }));

  test.each<[string, (signal: AbortSignal) => Promise<unknown>]>([
    ["the abort reason", (signal) => once(signal, "abort")],
    [
      "an error that wraps the abort reason",
      (signal) => once(signal, "abort").then(() => wrap(signal.reason)),
    ],
    [
      "an error that wraps an AbortError",
      (signal) => once(new EventTarget(), "never", { signal }).catch(wrap),
    ],
  ])(
    "a call with a late timer fails as a timeout, although its aborted handler fails with %s",
    async (_, work) => {
      const { a, b, holdTimers, shells } = await startWithLateTimer();
      const callee = b.spawn((_, { callSignal }) => work(callSignal));
      const result = a.call(callee, 1, { timeoutMs: 400 }).catch((error) => error.code);
      await shells.run(390);
      const heldTimers = holdTimers();
      await shells.run(200);
      for (const run of heldTimers) run();
      expect(await result).toBe("TIMEOUT");
    },
  );

  test("an expired call is not resent behind later messages when the caller's timer is late", async () => {
    const { a, b, holdTimers, shells } = await startWithLateTimer();
    const received: unknown[] = [];
    const callee = b.spawn((message) => received.push(message));
    await shells.run(3_000);
    shells.network.pause("b");
    const result = a.call(callee, "first", { timeoutMs: 400 }).catch((error) => error.code);
    a.send(callee, "second");
    await shells.run(390);
    const heldTimers = holdTimers();
    await shells.run(100);
    shells.network.resume("b");
    await shells.run(100);
    for (const run of heldTimers) run();
    expect(received).toEqual(["second"]);
    expect(await result).toBe("TIMEOUT");
  });

  test("calls are not rejected as expired when the caller's clock falls behind", async () => {
    const shells = new Shells("clock");
    let behindMs = 0;
    const clock: Clock = {
      now: () => {
        const { monotonicMs, wallMs } = shells.clock.now();
        return { monotonicMs: monotonicMs - behindMs, wallMs: wallMs - behindMs };
      },
      after: (delayMs, run) => shells.clock.after(delayMs, run),
      endOfTurn: (run) => shells.clock.endOfTurn(run),
    };
    const a = await shells.start("a", {}, clock);
    const b = await shells.start("b");
    const callee = b.spawn((message) => message);
    await shells.run(3_000);
    behindMs = 2_000;
    const answers = [1, 2, 3].map((message) => a.call(callee, message, { timeoutMs: 500 }));
    expect(await shells.until(Promise.all(answers))).toEqual([1, 2, 3]);
    expect(await shells.until(a.call(callee, 4, { timeoutMs: 500 }))).toBe(4);
    expect(b.stats().messages.expiredCalls).toBe(3);

    // The callee no longer holds the first request when it is asked about lost calls, but the resent one is on its way.
    shells.network.disconnect("a");
    await shells.run(20);
    behindMs = 4_000;
    const resent = a.call(callee, 5, { timeoutMs: 500 });
    shells.network.reconnect("a");
    expect(await shells.until(resent)).toBe(5);
    expect(b.stats().messages.expiredCalls).toBe(4);
  });
});
