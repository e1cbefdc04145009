import { expect, test, vi } from "vitest";
import { WatchBudget } from "../../../../src/runtime/watches/watch-budget.ts";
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
