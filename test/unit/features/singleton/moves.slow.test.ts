import { describe, expect, test } from "vitest";
import { jobWith, range, run } from "./moves-fixture.ts";

const codeOf = (error: { code: string; outcome: string }): string => `${error.code} ${error.outcome}`;

describe.each([false, true])("a singleton with strict: %s", (strict) => {
  const { to, startJob, traffic } = jobWith(strict);

  test.each([
    ["the old holder", 0],
    ["the new holder", 1],
    ["another node", 2],
  ] as const)("N1: a move loses and reorders nothing from %s", (_, sender) =>
    run(async (sim, nodes) => {
      const { handled, jobs } = await startJob(sim, nodes.slice(0, 2), { handleMs: 2 });
      const sent = traffic(sim, nodes[sender], 200, 3);
      await sim.sleep(100);
      await Promise.all([sender === 0 ? jobs[0].leave() : nodes[0].drain(), sent]);
      expect(handled).toEqual(range(200));
    }),
  );

  test("N1: messages pass a successor whose start fails", () =>
    run(async (sim, [a, b, c]) => {
      const { handled } = await startJob(sim, [a]);
      let failures = 0;
      b.singleton("job", () => sim.sleep(200).then(() => Promise.reject(new Error(`${++failures}`))), {
        strict,
      });
      await sim.sleep(300);
      const sent = Promise.all([traffic(sim, c, 100, 10), a.drain()]);
      await sim.sleep(450);
      c.singleton("job", () => ({ handle: (message) => void handled.push(message) }), { strict });
      await sent;
      expect([handled, failures]).toEqual([range(100), 1]);
    }));

  test("N1: a backlog may exceed the next holder's mailbox", () =>
    run(
      async (sim, [a, b, c]) => {
        const { handled } = await startJob(sim, [a, b], { stopMs: 500, startMs: 500, handleMs: 1 });
        await Promise.all([traffic(sim, c, 300, 5), a.drain()]);
        expect(handled).toEqual(range(300));
      },
      { options: { limits: { mailbox: 20 } } },
    ));

  test("N1: a full mailbox takes no time from stop", () =>
    run(async (sim, [a, b, c]) => {
      const { handled } = await startJob(sim, [a, b], { stopMs: 7_000, handleMs: 100 });
      for (const index of range(60)) c.send(to, index);
      await sim.sleep(100);
      const beganMs = sim.nowMs;
      await a.drain({ deadlineMs: 10_000 });
      expect(sim.nowMs - beganMs).toBeLessThan(8_000);
      await sim.eventually(() => handled.length === 60);
    }));

  test("N1: a hanging peer does not block a move", () =>
    run(
      async (sim, [a, b, c]) => {
        const { handled } = await startJob(sim, [a, b]);
        sim.pause("n4");
        await Promise.all([traffic(sim, c, 50, 20), a.drain()]);
        expect(handled).toEqual(range(50));
      },
      { nodes: 4, seeds: 8 },
    ));

  test("N1: messages wait for the first retry of the only successor", () =>
    run(async (sim, [a, b, c]) => {
      const { handled } = await startJob(sim, [a]);
      let starts = 0;
      const job = { handle: (message: unknown) => void handled.push(message) };
      b.singleton("job", async () => (++starts > 1 ? job : Promise.reject(new Error("busy"))), { strict });
      await sim.sleep(300);
      await Promise.all([traffic(sim, c, 50, 30), a.drain()]);
      expect(handled).toEqual(range(50));
    }));

  test("the holder handles its mailbox if all candidates drain together", () =>
    run(async (sim, [a, b, c]) => {
      const { handled } = await startJob(sim, [a, b], { handleMs: 20 });
      const sent = traffic(sim, c, 50, 0);
      await sim.sleep(100);
      await Promise.all([a.drain(), b.drain(), sent]);
      expect(handled).toEqual(range(50));
    }));

  test("the last holder handles its mailbox, and later calls fail at once", () =>
    run(async (sim, [a, b]) => {
      const { handled } = await startJob(sim, [a], { handleMs: 20 });
      const sent = traffic(sim, b, 50, 0);
      await sim.sleep(100);
      await Promise.all([a.drain(), sent, sim.sleep(2_000)]);
      expect(handled).toEqual(range(50));
      expect(await b.call(to, 1, { timeoutMs: 200 }).catch(codeOf)).toBe("NO_SUCH_NAME none");
    }));

  test("held sends are limited in size and in time", () =>
    run(
      async (sim, [a, b, c]) => {
        const { jobs } = await startJob(sim, [a, b], { stopMs: 100_000 });
        void jobs[0].leave();
        await sim.sleep(100);
        c.send(to, new Uint8Array(60_000));
        expect(() => c.send(to, new Uint8Array(60_000))).toThrow("limits.outboundBytes");
        expect(await c.call(to, 1, { timeoutMs: 59_000 }).catch(codeOf)).toBe("TIMEOUT none");
        expect(c.stats().messages.undelivered).toBe(0);
        await sim.sleep(2_000);
        expect(c.stats().messages.undelivered).toBe(1);
      },
      { seeds: 1, options: { limits: { outboundBytes: 100_000 } } },
    ));
});
