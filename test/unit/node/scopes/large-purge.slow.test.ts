import { expect, test, vi } from "vitest";
import { WatchBudget } from "../../../../src/runtime/watches/watch-budget.ts";
import { simulate } from "../../../../src/testing.ts";
import { onThreeNodes } from "../three-nodes.ts";

test("a large purge queues only the events that watchers will read", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    await c.stop();
    const names = Array.from({ length: 10_010 }, (_, index) => `device:${index}:`);
    await Promise.all(names.map((name) => b.names.register(name, b.spawn())));
    await b.settled();
    const all = a.names.watch();
    const narrow = [a.names.watch("device:7:"), a.names.watch({ prefix: "device:10009" })];
    for (const watch of [all, ...narrow]) await watch.next();
    const first = all.next();
    const hold = vi.spyOn(WatchBudget.prototype, "hold");
    sim.kill(b);
    expect((await first).value).toMatchObject({ kind: "unregistered" });
    expect((await all.next()).value).toEqual({ kind: "resync", registrations: [] });
    for (const watch of narrow) expect((await watch.next()).value).toMatchObject({ kind: "unregistered" });
    expect(hold.mock.calls.length).toBe(2);
    hold.mockRestore();
  }));

test("the resync of a large table lets the event loop run, includes what changes meanwhile, and survives stop()", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    async workload({ nodes: [node = expect.fail()] }) {
      const { names } = node;
      const [watch, closed, late] = [names.watch(), names.watch(), names.watch()];
      const holder = node.spawn();
      await Promise.all(Array.from({ length: 10_010 }, (_, index) => names.register(`n${index}`, holder)));
      const nextTurn = () => new Promise<void>((resolve) => setImmediate(resolve));
      for (let turn = 0; turn < 4; turn += 1) await nextTurn();

      const [resync, next, ended] = [watch.next(), watch.next(), closed.next()];
      await closed.return();
      expect((await ended).done).toBe(true);
      let turns = 0;
      for (; (await Promise.race([resync, nextTurn()])) === undefined; turns += 1) {
        void names.update("n0", () => turns);
        void names.unregister(`n${turns + 1}`);
        void names.register(`added${turns}`, holder);
      }
      expect(turns).toBeGreaterThan(2);
      expect((await resync).value).toEqual({ kind: "resync", registrations: [...names.list()] });
      await names.update("n0", () => "later");
      expect((await next).value).toMatchObject({ kind: "updated", registration: { meta: "later" } });

      const [registrations, last] = [[...names.list()], late.next()];
      await node.stop();
      expect((await last).value).toEqual({ kind: "resync", registrations });
    },
  }));
