import { describe, expect, test } from "vitest";
import type { ClusterNode } from "../../../../src/api/cluster-node.ts";
import { CallCircleError, CallFailedError, TimeoutError } from "../../../../src/kernel/errors/errors.ts";
import type { Pid } from "../../../../src/kernel/ids.ts";
import type { Process } from "../../../../src/runtime/types.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const sleep = (shells: Shells, ms: number) =>
  new Promise<void>((resolve) => void shells.clock.after(ms, resolve));

/** A handler that gets a list of pids, and calls the first one with the rest of the list. */
const passOn =
  (node: ClusterNode, before?: () => Promise<void>) =>
  async (path: unknown, { self }: { self: Process }): Promise<unknown> => {
    const [next, ...rest] = path as Pid[];
    if (next === undefined) return "the end";
    if (before !== undefined) await before();
    return node.call(next, rest, { from: self });
  };

/** Returns the innermost cause of an error. */
function rootOf(error: unknown): unknown {
  return error instanceof Error && error.cause !== undefined ? rootOf(error.cause) : error;
}

async function timed<T>({ clock }: Shells, promise: Promise<T>): Promise<readonly [unknown, number]> {
  const beganAtMs = clock.now().monotonicMs;
  const outcome = await promise.catch((error: unknown) => error);
  return [outcome, clock.now().monotonicMs - beganAtMs];
}

describe("call cycles that would deadlock", () => {
  test("a handler that calls its own process fails with CallCircleError", async () => {
    const shells = new Shells("self");
    const a = await shells.start("a");
    const errors: unknown[] = [];
    const lonely = a.spawn(async (message, { self }) => {
      if (message === "value") return 1;
      return a.call(self, "value", { from: self }).catch((error: unknown) => void errors.push(error));
    });
    const [, tookMs] = await shells.until(timed(shells, a.call(lonely, "twice the value")));
    expect(tookMs).toBeLessThan(300);
    expect(errors[0]).toBeInstanceOf(CallCircleError);
    expect(errors[0]).toMatchObject({ code: "CALL_CIRCLE", circle: [lonely.pid, lonely.pid] });
    expect(await shells.until(a.call(lonely, "value"))).toBe(1);
  });

  test("a call cycle across nodes fails, and the error lists the cycle", async () => {
    const shells = new Shells("three");
    const nodes = await shells.startAll("a", "b", "c");
    const [a, b, c] = nodes.map((node) => node.spawn(passOn(node)).pid) as [Pid, Pid, Pid];
    expect(await shells.until(nodes[2].call(a, [b, c]))).toBe("the end");
    // `a` starts the chain of calls, but is not part of the cycle.
    const [error, tookMs] = await shells.until(timed(shells, nodes[2].call(a, [b, c, b])));
    expect(error).toBeInstanceOf(CallFailedError);
    expect(rootOf(error)).toMatchObject({ name: "CallCircleError", code: "CALL_CIRCLE" });
    expect(String(rootOf(error))).toContain(`${b} → ${c} → ${b}`);
    expect(tookMs).toBeLessThan(300);
  });

  test("a call cycle is also detected if the handler calls after an await", async () => {
    const shells = new Shells("later");
    const [a, b] = await shells.startAll("a", "b");
    const first = a.spawn(passOn(a, () => sleep(shells, 10)));
    const second = b.spawn(passOn(b));
    const call = a.call(first, [second.pid, first.pid], { timeoutMs: 10_000 });
    const [error, tookMs] = await shells.until(timed(shells, call));
    expect(String(rootOf(error))).toContain(`${first.pid} → ${second.pid} → ${first.pid}`);
    expect(tookMs).toBeLessThan(1_100);
  });
});

describe("calls that are not deadlocks", () => {
  test("a handler may call its own process if it does not await the result", async () => {
    const shells = new Shells("not awaited");
    const a = await shells.start("a");
    const later: Promise<unknown>[] = [];
    const handle = (message: unknown, { self }: { self: Process }): unknown => {
      if (message !== "first") return message;
      later.push(a.call(self, "second", { from: self }));
      return "done";
    };
    const handlers = [
      handle,
      async (...args: Parameters<typeof handle>) => handle(...args),
      async (...args: Parameters<typeof handle>) => {
        const answer = handle(...args);
        await sleep(shells, 200);
        return answer;
      },
    ];
    for (const handler of handlers)
      expect(await shells.until(a.call(a.spawn(handler), "first"))).toBe("done");
    expect(await shells.until(Promise.all(later))).toEqual(["second", "second", "second"]);
  });

  test("a process may call itself if its concurrency limit leaves room for another handler", async () => {
    const shells = new Shells("concurrency");
    const a = await shells.start("a");
    const free = a.spawn(passOn(a), { concurrency: 2 });
    expect(await shells.until(a.call(free, [free.pid]))).toBe("the end");
  });

  test("calling back a process that is busy with other work is not a call cycle", async () => {
    const shells = new Shells("others");
    const [a, b] = await shells.startAll("a", "b");
    const busy = a.spawn(async (message) => {
      await sleep(shells, 900);
      return message;
    });
    const back = b.spawn((_message, { from, self }) => b.call(from as Pid, "back", { from: self }));
    const long = a.call(busy, "long");
    await shells.run(10);
    expect(await shells.until(a.call(back, "go", { from: busy }))).toBe("back");
    expect(await shells.until(long)).toBe("long");
  });

  test("a call cycle goes undetected and times out if the calls do not identify their caller", async () => {
    const shells = new Shells("anonymous");
    const a = await shells.start("a");
    const silent = a.spawn((_message, { self }) => a.call(self, 1, { timeoutMs: 1_000 }));
    const error = await shells.until(a.call(silent, 1).catch((thrown: unknown) => thrown));
    expect(rootOf(error)).toMatchObject({ name: TimeoutError.name });
  });
});
