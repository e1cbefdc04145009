import { expect, test } from "vitest";
import { run, to } from "./strict-moves-fixture.ts";

test("N2: a call does not overtake a send while a strict name is looked up", () =>
  run(async (_, [a, b]) => {
    let count = 0;
    await a.strictNames.register(
      "x",
      a.spawn((message) => (message === "add" ? ++count : count)),
    );
    b.send(to, "add");
    const read = b.call(to, "read");
    expect(b.stats().leases.lookups).toBe(1);
    expect(await read).toBe(1);
  }));

test("N3: sends reach the new holder of a strict name, though the former one is busy", () =>
  run(async (sim, [a, b, c]) => {
    const got: unknown[] = [];
    const from = c.spawn();
    const lease = await a.strictNames.register(
      "x",
      a.spawn(() => sim.sleep(60_000)),
    );
    for (const message of ["slow", 1]) c.send(to, message, { from });
    await sim.sleep(100);
    await lease.release();
    await b.strictNames.register(
      "x",
      b.spawn((message, context) => got.push([message, context.from])),
    );
    c.send(to, 2, { from });
    await c.call(to, 3, { from });
    expect(got).toEqual([1, 2, 3].map((message) => [message, from.pid]));
  }));

test.each(["flushed", "drain"] as const)("N3: %s() waits for a send that waits for a lookup", (method) =>
  run(async (sim, [a, b]) => {
    const got: unknown[] = [];
    await a.strictNames.register(
      "x",
      a.spawn((message) => got.push(message)),
    );
    for (const server of sim.leases.servers) sim.leases.cut(server, b.id);
    b.send(to, 1);
    setTimeout(() => sim.heal(), 300);
    await b[method]();
    await b.stop();
    await sim.sleep(100);
    expect(got).toEqual([1]);
  }),
);

test("N4: calls that a draining node never began have the outcome none", () =>
  run(async (sim, [a, b]) => {
    const { pid } = a.spawn(() => "answered");
    const calls: Promise<unknown>[] = [];
    const timer = setInterval(() => calls.push(b.call(pid, 1).catch(({ outcome }) => outcome)), 2);
    await sim.sleep(50);
    await a.drain();
    await sim.sleep(50);
    clearInterval(timer);
    expect(new Set(await Promise.all(calls))).toEqual(new Set(["answered", "none"]));
  }));

test("N3: a send reaches the new holder before its node hears that the former one has left", () =>
  run(async (sim, [a, b, c]) => {
    const got: unknown[] = [];
    const handle = (message: unknown): void => void got.push(message);
    await a.strictNames.register("x", a.spawn(handle));
    const moved = b.strictNames.register("x", b.spawn(handle), { wait: true });
    await c.call(to, "before");
    sim.clog(a, c, 200);
    await Promise.all([a.drain(), moved]);
    c.send(to, "after");
    await sim.sleep(1_000);
    expect(got).toEqual(["before", "after"]);
  }, 2));
