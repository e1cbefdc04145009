import { expect, test, vi } from "vitest";
import { defineName, keepNewest, keepOldest } from "../../../../src/index.ts";
import { onThreeNodes } from "../three-nodes.ts";

test("unregister leaves the holder running, without a notice", () =>
  onThreeNodes(async ([a, b]) => {
    const onNotice = vi.fn();
    const holder = a.spawn(() => "running", { onNotice });
    await b.names.register("cart", holder.pid);
    await b.names.unregister("cart");
    expect([await b.call(holder.pid, 0), a.names.whereis("cart")]).toEqual(["running", undefined]);
    expect(onNotice).not.toHaveBeenCalled();
  }));

test.each(["register", "reregister"] as const)(
  "a holder's %s keeps the metadata unless it passes new",
  (method) =>
    onThreeNodes(async ([a, b]) => {
      const onNotice = vi.fn();
      const holder = a.spawn(() => {}, { onNotice });
      const events = b.names.watch("cart");
      await a.names.register("cart", holder, { meta: 1 });
      expect((await a.names[method]("cart", holder)).meta).toBe(1);
      expect((await b.names.of(defineName("cart"))[method](holder.pid)).meta).toBe(1);
      expect((await a.names[method]("cart", holder, { meta: null })).meta).toBeNull();
      for (const kind of ["state", "registered", "updated"])
        expect((await events.next()).value?.kind).toBe(kind);
      expect(onNotice).not.toHaveBeenCalled();
    }),
);

test.each([
  ["abort", "AbortError"],
  ["exit", "NoSuchProcessError"],
  ["drain", "BusClosedError"],
  ["stop", "BusClosedError"],
] as const)("%s rejects a waiting register with %s", (how, name) =>
  onThreeNodes(async ([a, b], sim) => {
    await b.names.register("mailer", b.spawn());
    // The notice prolongs the drain, so that the node's stop is not what ends the wait.
    const standby = a.spawn(undefined, { onNotice: () => sim.sleep(20_000) });
    const controller = new AbortController();
    const waiting = a.names.register("mailer", standby, {
      wait: true,
      timeoutMs: Infinity,
      signal: controller.signal,
    });
    await sim.sleep(100);
    if (how === "abort") controller.abort();
    else if (how === "exit") standby.exit();
    else void a[how]();
    await expect(Promise.race([waiting, sim.sleep(10_000)])).rejects.toMatchObject({ name });
  }),
);

test("a signal ends a watch of names from outside its loop", () =>
  onThreeNodes(async ([a]) => {
    for (const selector of [undefined, "room:1", { prefix: "room:" }]) {
      const controller = new AbortController();
      const events = a.names.watch(selector, { signal: controller.signal });
      await events.next();
      const pending = events.next();
      controller.abort();
      expect((await pending).done).toBe(true);
    }
  }));

test("a returning node's name ends the new holder, with its other names and groups", () =>
  onThreeNodes(async ([a, b], sim) => {
    const onNotice = vi.fn();
    const [older, newer] = [a.spawn(), b.spawn(undefined, { onNotice })];
    await a.names.register("cart", older);
    await a.settled();
    sim.pause(a);
    await b.names.register("cart", newer, { wait: true, timeoutMs: 20_000 });
    await b.names.register("other", newer);
    b.groups.join("carts", newer);
    sim.resume(a);
    expect((await newer.exited).kind).toBe("nameClash");
    await sim.settle();
    expect([...b.names.list()]).toMatchObject([{ name: "cart", pid: older.pid }]);
    expect(b.groups.count("carts")).toBe(0);
    expect(onNotice).not.toHaveBeenCalled();
  }));

test("transfer renews registeredAt, and keeps the resolver of register", () => {
  const [ofRegister, ofNode] = [vi.fn(keepNewest), vi.fn(keepOldest)];
  return onThreeNodes(
    async ([a, b, c], sim) => {
      for (const name of ["early", "late"]) await a.names.register(name, a.spawn(), { resolve: ofRegister });
      await a.names.transfer("early", a.spawn());
      sim.partition([a], [b, c]);
      await sim.eventually(() => a.nodes().length === 1 && b.nodes().length === 2);
      for (const name of ["early", "late"]) await b.names.register(name, b.spawn());
      await sim.sleep(100);
      await a.names.transfer("late", a.spawn());
      sim.heal();
      await sim.settle();
      expect([c.names.whereis("early")?.node, c.names.whereis("late")?.node]).toEqual([b.id, b.id]);
      expect([ofRegister.mock.calls.length, ofNode.mock.calls.length]).toEqual([1, 1]);
    },
    { resolve: ofNode },
  );
});

test("in a split, the clocks decide which name is oldest, not the size of a side", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    sim.partition([a], [b, c]);
    await sim.eventually(() => a.nodes().length === 1 && b.nodes().length === 2);
    sim.skew(b, 5_000);
    await b.names.register("cart", b.spawn());
    await sim.sleep(100);
    await a.names.register("cart", a.spawn());
    sim.heal();
    await sim.settle();
    expect(c.names.whereis("cart")?.node).toBe(a.id);
  }));

test("names are case-sensitive, and their limit counts bytes", () =>
  onThreeNodes(async ([a]) => {
    for (const name of ["a", "A", "é".repeat(256)]) await a.names.register(name, a.spawn());
    expect(a.names.whereis("a")?.pid).not.toBe(a.names.whereis("A")?.pid);
    await expect(a.names.register(`${"é".repeat(256)}x`, a.spawn())).rejects.toThrow("512");
  }));

test.each(["reregister", "transfer", "clash"] as const)(
  "after a %s, a watch yields unregistered and registered, and whereis is ahead",
  (how) =>
    onThreeNodes(async ([a, b, c], sim) => {
      const [former, next] = [a.spawn(), b.spawn()];
      if (how === "clash") {
        sim.partition([a, c], [b]);
        await sim.eventually(() => a.nodes().length === 2 && b.nodes().length === 1);
        await b.names.register("cart", next);
        await sim.sleep(100);
      }
      await a.names.register("cart", former);
      await a.settled();
      const watchers = how === "clash" ? [a, c] : [a, b, c];
      const seen = watchers.map(async (node) => {
        const steps: unknown[] = [];
        for await (const { kind } of node.names.watch("cart")) {
          if (kind === "state" || kind === "clash") continue;
          steps.push([kind, node.names.whereis("cart")?.pid]);
          if (kind === "registered") break;
        }
        return steps;
      });
      if (how === "clash") sim.heal();
      else await b.names[how]("cart", next.pid);
      const expected = ["unregistered", "registered"].map((kind) => [kind, next.pid]);
      expect(await Promise.all(seen)).toEqual(watchers.map(() => expected));
    }),
);

test.each([
  [50_000, "former"],
  [120_000, "newer"],
] as const)("if a new holder's clock is %i ms behind, the %s holder wins the clash", (behindMs, winner) =>
  onThreeNodes(async ([a, b, c], sim) => {
    const holders = { former: a.spawn(), newer: b.spawn() };
    sim.skew(a, behindMs);
    await a.names.register("cart", holders.former);
    await a.settled();
    sim.partition([a], [b, c]);
    await b.names.register("cart", holders.newer, { wait: true, timeoutMs: 20_000 });
    sim.heal();
    await sim.settle();
    expect(c.names.whereis("cart")?.pid).toBe(holders[winner].pid);
  }),
);

test("in a split, settled() resolves once the other side is down", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    sim.partition([a, b], [c]);
    a.groups.join("room", a.spawn());
    await a.settled();
    expect(a.nodes().map(({ id }) => id)).not.toContain(c.id);
    expect([b.groups.count("room"), c.groups.count("room")]).toEqual([1, 0]);
  }));
