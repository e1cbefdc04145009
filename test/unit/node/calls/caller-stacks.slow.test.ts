import { expect, test } from "vitest";
import { BusClosedError, type CallFailedError, defineObject, startNode } from "../../../../src/index.ts";
import { pause } from "../../../../src/kernel/time/clock.ts";
import { realClock } from "../../../../src/kernel/time/real-clock.ts";
import { Failures } from "../../../../src/runtime/calls/caller-stacks.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const Account = defineObject("account", {
  state: () => 0,
  calls: {
    pay() {
      const fields = {
        status: 402,
        details: { missing: 5 },
        socket: new (class Socket {})(),
        large: "x".repeat(9_000),
      };
      throw Object.assign(new Error("No money."), fields);
    },
  },
});

async function start() {
  const shells = new Shells("stacks");
  const logged: unknown[] = [];
  const logger = { debug: (details: object) => logged.push(details), info() {}, warn() {}, error() {} };
  const a = await shells.start("a", { logger });
  const [b, c] = await shells.startAll("b", "c");
  c.host(Account);
  await shells.until(
    c.names.register(
      "billing",
      c.spawn(() => c.object(Account, "ann").pay()),
    ),
  );
  await shells.until(
    b.names.register(
      "orders",
      b.spawn(() => b.call({ name: "billing" }, 0)),
    ),
  );
  await shells.until(
    b.names.register(
      "stuck",
      b.spawn(() => new Promise(() => {})),
    ),
  );
  await shells.run(200);
  const failure = (request: Promise<unknown>) =>
    shells.until(request.catch((error) => error)) as Promise<CallFailedError>;
  return { a, failure, logged, shells };
}

test("the error of a nested call lists each call in the chain once", async () => {
  const { a, failure, logged } = await start();
  const error = await failure(a.call({ name: "orders" }, 0));
  expect(error.message).toBe(
    'The call to "orders" failed: The call to "billing" failed: account("ann").pay() failed: No money.',
  );
  const thrown = ((error.cause as Error).cause as Error).cause;
  expect({ ...(thrown as object) }).toEqual({ status: 402, details: { missing: 5 } });
  expect(logged).toContainEqual({ call: '"orders"', code: "CALL_FAILED", error: error.message });
  expect((await failure(a.call({ name: "stuck" }, 0))).message).toMatch(/^call\(\) to "stuck" timed out/);
});

test("errors of calls, object calls and registrations include the caller's stack frame", async () => {
  const { a, failure, shells } = await start();
  const requests = [
    () => a.call({ name: "orders" }, 0),
    () => a.call({ name: "stuck" }, 0),
    () => a.object(Account, "ann").pay(),
    () => a.names.register("orders", a.spawn()),
    () => a.names.register("orders", a.spawn(), { wait: true, timeoutMs: 100 }),
  ];
  for (const request of requests) {
    await shells.run(200);
    const returningCaller = () => request();
    expect((await failure(returningCaller())).stack).toContain("returningCaller");
    // Once the limit on captured stacks is reached, only the async stack trace is available.
    for (let call = 0; call < 200; call += 1) a.call({ name: "billing" }, 0).catch(() => undefined);
    const awaitingCaller = async () => void (await request());
    expect((await failure(awaitingCaller())).stack).toContain("awaitingCaller");
  }
});

test("a startNode error includes the caller's stack frame", async () => {
  const bus = {
    kind: "memory" as const,
    connect: () => pause(realClock, 1).then(() => Promise.reject(new BusClosedError())),
  };
  const returningCaller = () => startNode({ cluster: "test", bus });
  await expect(returningCaller()).rejects.toMatchObject({
    code: "BUS_CLOSED",
    stack: expect.stringContaining("returningCaller"),
  });
});

test.each([
  ["capture", 1_000, 500],
  ["skip capturing", 4_000, 0],
])("calls %s the caller's stack trace at a rate of %i calls per second", (_label, perSecond, expected) => {
  let nowMs = 0;
  const failures = new Failures({ ...realClock, monotonicMs: () => nowMs }, undefined as never);
  const sites = Array.from({ length: 1_000 }, (_, index) => {
    // The calls come in groups of ten, with a pause between the groups.
    if (index % 10 === 0) nowMs += 10_000 / perSecond;
    return failures.capture();
  });
  expect(sites.slice(500).filter((site) => site !== undefined)).toHaveLength(expected);
});
