import { once } from "node:events";
import { describe, expect, test } from "vitest";
import type { ClusterNode, Handler, ProcessContext, SpawnOptions } from "../../../../src/index.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const never = () => new Promise<never>(() => {});

/** Starts one call to a handler that never returns. */
async function startCall(place: string) {
  const shells = new Shells("call signal");
  const [caller, other] = await shells.startAll("caller", "other");
  const callee = place === "local" ? caller : other;
  const contexts: ProcessContext[] = [];
  const process = callee.spawn((_, context) => {
    contexts.push(context);
    return never();
  });
  const controller = new AbortController();
  const timeoutMs = 20_000;
  caller.call(process, 1, { signal: controller.signal, timeoutMs }).catch(() => {});
  await shells.run(100);
  return { shells, caller, callee, process, controller, timeoutMs, context: contexts[0] ?? expect.fail() };
}

type RunningCall = Awaited<ReturnType<typeof startCall>>;

describe.each(["local", "remote"])("a %s call", (place) => {
  test.each<[string, (call: RunningCall) => unknown]>([
    ["the caller aborts", ({ controller }) => controller.abort()],
    ["the caller times out", ({ shells, timeoutMs }) => shells.run(timeoutMs)],
    ["the called process exits", ({ process }) => process.exit()],
    ["the caller's node stops", ({ caller }) => void caller.stop()],
    ["the callee's node stops", ({ callee }) => void callee.stop()],
  ])("a call handler's abort signal fires when %s", async (_label, end) => {
    const call = await startCall(place);
    const { callSignal } = call.context;
    expect(callSignal.aborted).toBe(false);
    await end(call);
    await call.shells.run(50);
    expect(callSignal.reason).toMatchObject({ name: "AbortError" });
  });

  test("a handler that first reads its abort signal after the call was cancelled finds it aborted", async () => {
    const { context, controller, shells } = await startCall(place);
    controller.abort();
    await shells.run(50);
    expect([context.callSignal.aborted, context.signal.aborted]).toEqual([true, false]);
  });

  test("a call handler can read the time remaining until the caller's timeout", async () => {
    const { context, shells, timeoutMs } = await startCall(place);
    const { remainingMs } = context;
    expect(remainingMs()).toBeCloseTo(timeoutMs - 100, -2);
    await shells.run(timeoutMs);
    expect(remainingMs()).toBe(0);
  });

  test("a call handler's abort signal never fires after the handler has returned or thrown", async () => {
    const { callee, caller, controller, shells } = await startCall(place);
    const signals: AbortSignal[] = [];
    const process = callee.spawn(async (shouldThrow, { callSignal }) => {
      signals.push(callSignal);
      if (shouldThrow) throw new Error("failed");
    });
    const options = { signal: controller.signal, timeoutMs: 100 };
    await shells.until(Promise.allSettled([false, true].map((each) => caller.call(process, each, options))));
    controller.abort();
    process.exit();
    await shells.run(200);
    expect(signals.map(({ aborted }) => aborted)).toEqual([false, false]);
  });

  test.each<[string, (signal: AbortSignal) => Promise<unknown>]>([
    ["the abort reason", (signal) => once(signal, "abort").then(() => signal.throwIfAborted())],
    ["a Node.js AbortError", (signal) => once(new EventTarget(), "never", { signal })],
  ])(
    "a process survives when its handler throws because the call timed out (throws %s)",
    async (_label, work) => {
      const { callee, caller, shells } = await startCall(place);
      const process = callee.spawn((_, { callSignal }) => work(callSignal), { onError: "exit" });
      await expect(shells.until(caller.call(process, 1, { timeoutMs: 100 }))).rejects.toThrow("100 ms");
      await shells.run(50);
      expect(process.signal.aborted).toBe(false);
    },
  );
});

describe("the abort signal of a call handler", () => {
  test("a call handler's abort signal fires when the caller's node dies", async () => {
    const { callee, context, shells } = await startCall("remote");
    const { callSignal } = context;
    shells.network.kill("caller");
    await shells.eventually(() => callee.nodes().length === 1);
    expect(callSignal.reason).toMatchObject({ message: "The node of the caller is down." });
  });

  test("a call handler's abort signal fires on timeout even if the cancellation is lost", async () => {
    const { context, shells, timeoutMs } = await startCall("remote");
    const { callSignal } = context;
    await shells.run(timeoutMs - 200);
    shells.network.deafen("caller", "other");
    expect(callSignal.aborted).toBe(false);
    await shells.run(200);
    expect(callSignal.aborted).toBe(true);
  });

  test("a call fails if its handler returns a result after the call's abort signal has fired", async () => {
    const { callee, caller, shells } = await startCall("remote");
    const finish = new AbortController();
    const process = callee.spawn(async (_, { callSignal }) => {
      await Promise.all([once(callSignal, "abort"), once(finish.signal, "abort")]);
      return "half of the rows";
    });
    const answer = caller.call(process, 1, { timeoutMs: 60_000 }).catch((error: unknown) => error);
    await shells.run(50);
    // Only the callee takes the other node for dead, so the caller still waits.
    const restore = shells.network.deafen("caller", "other");
    await shells.eventually(() => callee.nodes().length === 1);
    restore();
    await shells.eventually(() => callee.nodes().length === 2);
    finish.abort();
    expect(await shells.until(answer)).toMatchObject({ code: "CALL_FAILED", outcome: "unknown" });
  });

  test("the handler of a one-way message gets its process's abort signal and no deadline", async () => {
    const { callee, shells } = await startCall("local");
    const seen: unknown[] = [];
    callee.send(
      callee.spawn((_, context) => seen.push(context.callSignal === context.signal, context.remainingMs())),
      1,
    );
    await shells.run(1);
    expect(seen).toEqual([true, Number.POSITIVE_INFINITY]);
  });

  test("a singleton handles the next call once a timeout has aborted its current handler", async () => {
    const { callee, caller, shells } = await startCall("remote");
    callee.singleton("job", () => ({
      handle: (waits, { callSignal }: ProcessContext) => (waits ? once(callSignal, "abort") : "free"),
    }));
    await shells.run(500);
    caller.call({ name: "job" }, true, { timeoutMs: 100 }).catch(() => {});
    expect(await shells.until(caller.call({ name: "job" }, false))).toBe("free");
  });
});

describe("overload errors", () => {
  const spawned = (handler: Handler, options?: SpawnOptions) => (node: ClusterNode) =>
    node.names.register("x", node.spawn(handler, options));

  test.each<[string, boolean, (node: ClusterNode) => unknown]>([
    ["suggests the concurrency option if the handler is async", true, spawned(async () => never())],
    [
      "suggests the concurrency option if the handler returns a promise",
      true,
      spawned(never, { concurrency: 2 }),
    ],
    ["does not suggest the concurrency option if the handler is synchronous", false, spawned(() => 1)],
    [
      "does not suggest the concurrency option if the concurrency limit is not reached",
      false,
      spawned(never, { concurrency: 100 }),
    ],
    [
      "does not suggest the concurrency option for a singleton, which has no such option",
      false,
      (node) => node.singleton("x", () => ({ handle: never })),
    ],
  ])("the error for a full mailbox %s", async (_label, hasHint, prepare) => {
    const shells = new Shells("hint");
    const [caller, callee] = [await shells.start("a"), await shells.start("b", { limits: { mailbox: 4 } })];
    prepare(callee);
    await shells.run(500);
    const call = () => caller.call({ name: "x" }, 1).then(String, (error: Error) => error.message);
    const first = call();
    await shells.run(50);
    const messages = await shells.until(Promise.all([first, ...Array.from({ length: 10 }, call)]));
    const warnings = shells.log.map(({ message }) => message);
    for (const texts of [messages, warnings])
      expect(texts.findLast((text) => text.includes("is full"))?.includes("`concurrency`")).toBe(hasHint);
  });

  test("the error from an overloaded async handler suggests the concurrency option", async () => {
    const shells = new Shells("late hint");
    const [caller, callee] = await shells.startAll("a", "b");
    const { pid } = callee.spawn(() => new Promise<void>((resolve) => shells.clock.after(50, resolve)));
    const refusals: string[] = [];
    for (let step = 0; step < 100; step += 1) {
      caller
        .call(pid, 1, { timeoutMs: 300 })
        .catch((error) => error.outcome === "none" && refusals.push(error.message));
      await shells.run(10);
    }
    expect(refusals).not.toEqual([]);
    expect(refusals.filter((message) => !message.includes("`concurrency`"))).toEqual([]);
  });
});
