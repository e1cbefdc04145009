import { expect, test } from "vitest";
import { run, to } from "./strict-moves-fixture.ts";

test("N2: a process that takes its strict name again and again gets messages in order", () =>
  run(async (sim, [a, b]) => {
    const got: number[] = [];
    const holder = a.spawn((number: number) => void got.push(number));
    let sent = 0;
    const timer = setInterval(() => b.send(to, sent++), 1);
    for (let round = 0; round < 10; round += 1) {
      const lease = await a.strictNames.register("x", holder, { wait: true });
      await sim.sleep(80);
      await lease.release();
    }
    clearInterval(timer);
    await sim.sleep(500);
    expect(got.length).toBeGreaterThan(sent / 4);
    expect(got).toEqual([...new Set(got)].sort((one, other) => one - other));
    expect(got.length + b.stats().messages.undelivered).toBe(sent);
  }));

test("N3: a send reaches the waiter that has just got a strict name from a draining node", () =>
  run(async (sim, [a, b, c]) => {
    const got: unknown[] = [];
    await a.strictNames.register(
      "x",
      a.spawn(() => {}),
    );
    const next = b.strictNames.register(
      "x",
      b.spawn((message) => got.push(message)),
      { wait: true },
    );
    await c.call(to, 0);
    void a.drain();
    await next;
    c.send(to, 1);
    await sim.sleep(200);
    expect(got).toEqual([1]);
  }, 20));
