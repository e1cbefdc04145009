import { expect, test } from "vitest";
import type { ClusterNode } from "../../../../src/api/cluster-node.ts";
import type { SingletonRole, Started } from "../../../../src/features/singleton/types.ts";
import { pause } from "../../../../src/kernel/time/clock.ts";
import { Shells } from "../../../support/clusters/shells.ts";
import { setUp } from "../../node/strict/fixture.ts";

const never = (): Promise<never> => new Promise(() => undefined);

async function twoNodes(seed: string) {
  const shells = new Shells(seed);
  const options = { limits: { singletonMs: 3_000 } };
  return { shells, a: await shells.start("a", options), b: await shells.start("b", options) };
}

test.each([
  ["leave() is called", "leave"],
  ["its node stops", "stop"],
  ["another process takes over its name", "lose the name"],
])("a singleton's cleanup function runs once when %s", async (_when, how) => {
  const { a, b, shells } = await twoNodes(how);
  let stops = 0;
  const job = a.singleton<number>("job", () => () => {
    stops += 1;
    return 7;
  });
  await shells.run(500);
  const handed: unknown[] = [];
  if (how === "lose the name") await shells.until(b.names.reregister("job", b.spawn()));
  else {
    b.singleton("job", (role) => void handed.push(role.handed));
    await shells.run(500);
    await shells.until(how === "leave" ? job.leave() : a.stop());
  }
  await shells.run(500);
  expect(stops).toBe(1);
  expect(handed).toEqual({ leave: [7], stop: [undefined] }[how] ?? []);
  expect(shells.problems).toMatchObject(
    how === "lose the name" ? [{ message: expect.stringContaining("lost its name") }] : [],
  );
});

test.each([[42], [{ close() {} }], [{ stop: true }], [new Map()]])(
  "a singleton whose start() returns the unsupported value %o still runs, with a warning",
  async (result) => {
    const { a, shells } = await twoNodes("nonsense");
    const job = a.singleton("job", () => result as never);
    await shells.run(500);
    expect(job.runsHere).toBe(true);
    await shells.until(job.leave());
    expect(shells.problems).toMatchObject([{ message: expect.stringContaining("cannot stop it") }]);
  },
);

test("a singleton stops without a warning if its cleanup function returns an unserializable value", async () => {
  const { a, shells } = await twoNodes("cleanup");
  const cleanup = a.singleton("server", () => () => new (class Server {})());
  a.singleton("adder", () => ({ handle: (message: { count: number }) => message.count + 1 }));
  await shells.run(500);
  await shells.until(cleanup.leave());
  expect([await shells.until(a.call({ name: "adder" }, { count: 1 })), shells.problems]).toEqual([2, []]);
});

test("each start of a singleton gets its own mutable copy of the previous instance's state", async () => {
  const { a, b, shells } = await twoNodes("handed");
  const first = a.singleton("job", () => ({ stop: () => ({ done: [1] }) }));
  await shells.run(500);
  const seen: number[][] = [];
  const next = b.singleton<{ done: number[] }>("job", ({ handed }) => {
    handed?.done.push(2);
    if (seen.push(handed?.done ?? []) === 1) throw new Error("not this time");
    return undefined;
  });
  await shells.run(500);
  await shells.until(first.leave());
  await shells.eventually(() => next.runsHere);
  expect(seen).toEqual([
    [1, 2],
    [1, 2],
  ]);
});

test.each(["start", "stop"])(
  "a singleton fails over after limits.singletonMs if its %s callback hangs",
  async (callback) => {
    const { a, b, shells } = await twoNodes(callback);
    let role: SingletonRole<unknown> | undefined;
    const first = a.singleton("job", (given) => {
      role = given;
      return callback === "start" ? never() : { stop: never };
    });
    await shells.run(100);
    const next = b.singleton("job", () => ({}));
    if (callback === "stop") void first.leave();
    await shells.run(2_500);
    expect(next.runsHere).toBe(false);
    await shells.run(1_000);
    expect([next.runsHere, role?.signal.aborted, role?.isHeld()]).toEqual([true, true, false]);
    expect(shells.problems).toMatchObject([{ details: { singleton: "job", error: { code: "TIMEOUT" } } }]);
    await shells.until(first.leave());
  },
);

test("a singleton that starts slowly on every node still ends up running once", async () => {
  const { a, b, shells } = await twoNodes("slow everywhere");
  const running = new Set<string>();
  let starts = 0;
  const run = (node: ClusterNode) =>
    node.singleton("job", async () => {
      starts += 1;
      await pause(shells.clock, 8_000);
      running.add(node.name);
      return { stop: () => void running.delete(node.name) };
    });
  const c = await shells.start("c", { limits: { singletonMs: 3_000 } });
  const jobs = [a, b, c].map(run);
  await shells.run(30_000);
  expect([starts, jobs.filter(({ runsHere }) => runsHere).length, running.size]).toEqual([3, 1, 1]);
});

/** Starts a singleton on one node, then adds a second node as a standby. */
async function withStandby(start: (shells: Shells) => Started<number>, limits = {}) {
  const shells = new Shells("standby");
  const [a, b] = [await shells.start("a", { limits }), await shells.start("b", { limits })];
  const starts: unknown[] = [];
  const first = a.singleton<number>("job", () => {
    starts.push("a");
    return start(shells);
  });
  await shells.run(500);
  b.singleton("job", ({ handed }) => void starts.push(["b", handed]));
  return { a, b, first, shells, starts };
}

test("by default, a singleton whose start() hangs does not fail over to another node, and logs one warning", async () => {
  const { shells, starts } = await withStandby(never);
  await shells.run(130_000);
  expect(starts).toEqual(["a"]);
  expect(shells.problems).toMatchObject([{ details: { callback: "start", singleton: "job" } }]);
});

test("a node abandons a singleton's hanging start() 30 s after singleton.leave() is called", async () => {
  const { first, shells, starts } = await withStandby(never);
  await shells.run(20_000);
  const left = first.leave();
  await shells.run(29_000);
  expect(starts).toEqual(["a"]);
  await shells.until(left, 2_000);
  await shells.eventually(() => starts.length === 2, 1_000);
  expect(shells.problems.at(-1)).toMatchObject({
    details: { error: { message: expect.stringMatching(/leaving/) } },
  });
});

test("a singleton's hanging start() does not make its node's drain miss the deadline", async () => {
  const { a, shells, starts } = await withStandby(never);
  await shells.until(a.drain({ deadlineMs: 5_000 }), 4_900);
  await shells.eventually(() => starts.length === 2, 1_000);
});

test("a singleton's leave() waits for its hanging start() if limits.singletonMs is Infinity", async () => {
  const { first, shells, starts } = await withStandby(never, { singletonMs: Number.POSITIVE_INFINITY });
  void first.leave();
  await shells.run(65_000);
  expect(starts).toEqual(["a"]);
});

test("a singleton hands over its state even if start() and stop() take 45 s each", async () => {
  const { first, shells, starts } = await withStandby(async ({ clock }) => {
    await pause(clock, 45_000);
    return { stop: () => pause(clock, 45_000).then(() => 7) };
  });
  await shells.run(46_000);
  await shells.until(first.leave());
  await shells.run(500);
  expect(starts).toEqual(["a", ["b", 7]]);
});

test("a node does not start a singleton again while its previous start() call still hangs", async () => {
  const { a, b, shells } = await withStandby(never);
  let starts = 0;
  a.singleton("other job", () => {
    starts += 1;
    return never();
  });
  await shells.run(500);
  const usurper = b.spawn();
  await shells.until(b.names.reregister("other job", usurper));
  usurper.exit();
  await shells.run(65_000);
  expect(starts).toBe(1);
});

test("the timeout error of a call to a singleton names its hanging stop()", async () => {
  const { a, b, shells } = await twoNodes("behind stop");
  const job = a.singleton("job", () => ({ handle: () => 1, stop: never }));
  await shells.run(500);
  void job.leave();
  await expect(shells.until(b.call({ name: "job" }, 1, { timeoutMs: 1_000 }))).rejects.toThrow(
    'stop (singleton "job")',
  );
});

test("a drain stops waiting for a singleton's hanging handler in time to hand over the state", async () => {
  const { a, b, shells } = await twoNodes("deadline");
  a.singleton("job", () => ({ handle: never, stop: () => 7 }));
  await shells.run(500);
  const handed: unknown[] = [];
  b.singleton("job", (role) => void handed.push(role.handed));
  b.send({ name: "job" }, "hang");
  await shells.run(500);
  await shells.until(a.drain({ deadlineMs: 3_000 }), 3_100);
  expect(handed).toEqual([7]);
});

test("a lease-backed singleton does not start on another node while its stop() hangs", async () => {
  const { shells, start } = setUp("strict stop");
  const [a, b] = [await start("a"), await start("b")];
  const first = a.singleton("job", () => ({ stop: never }), { strict: true });
  await shells.eventually(() => first.runsHere);
  const next = b.singleton("job", () => ({}), { strict: true });
  void first.leave();
  await shells.run(70_000);
  expect(next.runsHere).toBe(false);
  expect(shells.problems).toMatchObject([{ details: { callback: "stop", singleton: "job" } }]);
  await shells.until(a.drain({ deadlineMs: 1_000 }), 2_000);
  await shells.eventually(() => next.runsHere, 2_000);
});
