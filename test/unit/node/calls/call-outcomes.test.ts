import { describe, expect, test } from "vitest";
import type { ClusterNode } from "../../../../src/api/cluster-node.ts";
import { NoSuchNameError, type RollcallError } from "../../../../src/kernel/errors/errors.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { DEFAULT_LEASE_SETTINGS } from "../../../../src/lease/settings.ts";
import type { Address, CallOptions } from "../../../../src/node/types.ts";
import { markNotStarted } from "../../../../src/runtime/calls/outcome.ts";
import { callError } from "../../../../src/runtime/calls/reply.ts";
import { CuttableLeases } from "../../../../src/testing/memory-leases.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const never = () => new Promise<never>(() => {});

/** Resolves with the code and outcome of the promise's error. */
function failureOf(promise: Promise<unknown>): Promise<string> {
  return promise.then(
    () => "answered",
    ({ code, outcome }: RollcallError) => `${code} ${outcome}`,
  );
}

async function start() {
  const shells = new Shells("outcomes");
  const leases = new CuttableLeases(3, DEFAULT_LEASE_SETTINGS, shells.clock, new SeededRandom("leases"));
  const [a, b] = [await shells.start("a", { leases }), await shells.start("b", { leases })];
  return { shells, a, b };
}

type Call = (node: ClusterNode, to: Address, message: unknown, options?: CallOptions) => Promise<unknown>;

describe.each<[string, Call]>([
  ["call()", (node, ...rest) => node.call(...rest)],
  [
    "multicall()",
    async (node, to, ...rest) => {
      for (const { error } of (await node.multicall([to], ...rest)).failures) throw error;
    },
  ],
])("the outcome of a failed %s", (_method, call) => {
  test.each(
    ["pid", "name", "strict name"].flatMap((by) => [
      [by, "local"],
      [by, "remote"],
    ]),
  )("the error tells whether the handler may have run (addressed by %s, %s process)", async (by, place) => {
    const { a, b, shells } = await start();
    const callee = place === "local" ? a : b;
    const begun: unknown[] = [];
    const handler = (message: unknown) => {
      begun.push(message);
      if (message === "throws") throw markNotStarted(new NoSuchNameError("nested"));
      return never();
    };
    const process = callee.spawn(handler, { mailbox: 2 });
    await shells.until(callee.names.register("x", process));
    await shells.until(callee.strictNames.register("x", process));
    await shells.run(100);
    const to = by === "pid" ? process.pid : by === "name" ? { name: "x" } : { strictName: "x" };
    const failures: Promise<string>[] = [];
    for (const message of ["throws", "runs", "times out", "waits", "overflows"]) {
      failures.push(failureOf(call(a, to, message, { timeoutMs: message === "times out" ? 1_000 : 60_000 })));
      await shells.run(50);
    }
    await shells.run(1_000);
    process.exit();
    await shells.run(100);
    failures.push(failureOf(call(a, to, "after the exit")));
    expect(await shells.until(Promise.all(failures))).toEqual([
      "CALL_FAILED unknown",
      "NO_SUCH_PROCESS unknown",
      "TIMEOUT unknown",
      by === "strict name" ? "NO_SUCH_NAME none" : "NO_SUCH_PROCESS none",
      "LIMIT_EXCEEDED none",
      by === "pid" ? "NO_SUCH_PROCESS none" : "NO_SUCH_NAME none",
    ]);
    expect(begun).toEqual(["throws", "runs"]);
  });

  test("a call that fails on bad input or node shutdown reports whether it may have run", async () => {
    const { a, b, shells } = await start();
    const { pid } = b.spawn(never);
    const failures = [
      call(a, pid, () => {}),
      call(a, pid, new Uint8Array(2 ** 25)),
      call(a, pid, 1, { timeoutMs: -1 }),
      call(a, pid, 1, { timeout: 1 } as CallOptions),
      call(a, 7 as never, 1),
      call(a, pid, "runs"),
    ].map(failureOf);
    await shells.run(50);
    await shells.until(a.stop());
    expect(await Promise.all([...failures, failureOf(call(a, pid, 1))])).toEqual([
      "INVALID_ARGUMENT none",
      "LIMIT_EXCEEDED none",
      "INVALID_ARGUMENT none",
      "INVALID_ARGUMENT none",
      "INVALID_ARGUMENT none",
      "BUS_CLOSED unknown",
      "BUS_CLOSED none",
    ]);
  });

  test("a call has an unknown outcome if the target node dies mid-call", async () => {
    const { a, b, shells } = await start();
    const { pid } = b.spawn(never);
    const running = failureOf(call(a, pid, 1, { timeoutMs: 60_000 }));
    await shells.run(50);
    shells.network.kill("b");
    expect(await shells.until(running)).toBe("NODE_DOWN unknown");
    expect(await failureOf(call(a, pid, 1))).toBe("NODE_DOWN none");
  });

  test("a call aborted while running reports that it may have run, whatever the abort reason says", async () => {
    const { a, b, shells } = await start();
    const controller = new AbortController();
    const running = failureOf(call(a, b.spawn(never).pid, 1, { signal: controller.signal }));
    await shells.run(50);
    controller.abort(await a.call({ name: "nobody" }, 1).catch((error: unknown) => error));
    expect(await running).toBe("NO_SUCH_NAME unknown");
  });
});

describe("the outcome of a failed call()", () => {
  test("a call refused as a deadlock reports that its handler never ran", async () => {
    const { a, shells } = await start();
    const process = a.spawn((_, { self }) => failureOf(a.call(self, 1, { from: self })));
    expect(await shells.until(a.call(process, 1))).toBe("CALL_CIRCLE none");
  });

  test("a call has an unknown outcome if an older-version node replies that the process is gone", async () => {
    const { a } = await start();
    expect(callError(a.spawn().pid, { cause: "noSuchProcess", isNotBegun: false }).outcome).toBeUndefined();
  });

  test("a call left unhandled by a stopping singleton reports that it never ran", async () => {
    const { a, b, shells } = await start();
    const stop = () => new Promise<void>((resolve) => shells.clock.after(500, resolve));
    const singleton = b.singleton("job", () => ({ stop, handle: () => "handled" }));
    await shells.run(500);
    void singleton.leave();
    expect(await shells.until(failureOf(a.call({ name: "job" }, 1)))).toBe("NO_SUCH_PROCESS none");
  });

  test("a call's outcome is unknown if the called singleton's node stops while the handler runs", async () => {
    const { a, b, shells } = await start();
    b.singleton("job", () => ({ handle: never }));
    await shells.run(500);
    const running = failureOf(a.call({ name: "job" }, 1));
    await shells.run(50);
    void b.stop();
    expect(await shells.until(running)).toBe("NO_SUCH_PROCESS unknown");
  });
});
