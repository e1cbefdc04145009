import { describe, expect, expectTypeOf, test, vi } from "vitest";
import { defineNames, type KeyedRole, keepNewest } from "../../../../../src/index.ts";
import { Feeds, keysUpTo, nameOf, run } from "./family-fixture.ts";

describe.each([false, true])("singletons with strict: %s", (strict) => {
  const to = (key: string) => nameOf(key, strict);

  test("J1, J2: one node reads the keys, and refresh() applies them", () =>
    run(async (_, nodes) => {
      const feeds = new Feeds({ strict });
      await feeds.joinAll(nodes);
      expect([feeds.counts(nodes), feeds.runs.length, feeds.readers.size]).toEqual([[4, 4, 4], 12, 1]);
      feeds.list = () => ["k0", "new"];
      expect(await feeds.hosts.get("n2")?.refresh()).toEqual({ failed: new Map() });
      expect(feeds.runs.flatMap(({ key, signal }) => (signal.aborted ? [] : key))).toEqual(["k0", "new"]);
      expect(await nodes[1].call(to("new"), 1)).toBe(1);
    }));

  test("J3, J5: jobs fail over from the reading node while the list is unavailable", () =>
    run(async (sim, [a, b, c]) => {
      const feeds = new Feeds({ strict });
      await feeds.joinAll([a, b, c]);
      feeds.list = () => Promise.reject(new Error("no database"));
      await expect(feeds.hosts.get("n2")?.refresh()).rejects.toThrow("no database");
      sim.kill(a);
      await sim.sleep(strict ? 12_000 : 2_000);
      expect([feeds.counts([b, c]), feeds.runs.length]).toEqual([[6, 6], 16]);
    }));

  test("J4: jobs move to new nodes after rebalanceAfterMs, and no more than needed", () =>
    run(async (sim, [a, b, c]) => {
      const feeds = new Feeds({ strict });
      await feeds.joinAll([a]);
      await feeds.joinAll([b, c]);
      await sim.sleep(4_000);
      expect(feeds.counts([a, b, c])).toEqual([12, 0, 0]);
      await sim.sleep(4_000);
      expect([feeds.counts([a, b, c]), feeds.runs.length]).toEqual([[4, 4, 4], 20]);
    }));

  test("J6: a job keeps its state if the target of its move drains", () =>
    run(async (sim, [a, b]) => {
      const handed: unknown[] = [];
      const start = (role: KeyedRole<number>) => {
        handed.push(role.handed);
        return { stop: () => Promise.race([b.drain(), sim.sleep(300)]).then(() => 1) };
      };
      for (const node of [a, b])
        await node.singletons("feed", start, { keys: keysUpTo(2), strict, rebalanceAfterMs: 500 }).refresh();
      await sim.sleep(3_000);
      expect(handed).toEqual([undefined, undefined, 1]);
    }));

  test("J8: a node whose jobs soon call fail() gets no more of them for a while", () =>
    run(async (sim, [a, b]) => {
      const feeds = new Feeds({ strict });
      await feeds.joinAll([a]);
      feeds.join(b);
      setInterval(() => feeds.runs.map(({ fail, node }) => node === b.name && fail()), 100);
      await sim.sleep(60_000);
      expect(feeds.counts([a, b])).toEqual([12, 0]);
      expect(feeds.runs.filter(({ node }) => node === a.name).length).toBeLessThanOrEqual(12 + 3);
    }));

  test("J7: each key runs once after a split", () =>
    run(async (sim, [a, b, c]) => {
      const feeds = new Feeds({ strict });
      await feeds.joinAll([a, b, c]);
      sim.partition([a], [b, c, ...sim.leases.servers]);
      await sim.sleep(20_000);
      expect(feeds.counts([a, b, c])).toEqual([strict ? 0 : 12, 6, 6]);
      sim.heal();
      await sim.sleep(20_000);
      expect(feeds.counts([a, b, c])).toEqual([4, 4, 4]);
    }));

  test("J9: fail() restarts a job, and quick repeats back off", () =>
    run(async (sim, [a]) => {
      const feeds = new Feeds({ strict, keys: ["only"] });
      await feeds.joinAll([a]);
      const seconds: number[] = [];
      for (const ranMs of [0, 0, 0, 20_000]) {
        await sim.sleep(ranMs);
        const [{ length }, failedAtMs] = [feeds.runs, Date.now()];
        for (const { fail } of feeds.runs) fail(new Error("closed"));
        expect(feeds.runs.at(-1)?.signal.aborted).toBe(true);
        await sim.eventually(() => feeds.runs.length > length);
        seconds.push(Math.round((Date.now() - failedAtMs) / 1_000));
      }
      expect(seconds).toEqual([1, 2, 4, 1]);
      feeds.runs[0]?.fail();
      expect(feeds.runs.at(-1)?.signal.aborted).toBe(false);
    }));

  test("replace restarts this node's jobs with their states", () =>
    run(async (_, nodes) => {
      const feeds = new Feeds({ strict, replace: true });
      await feeds.joinAll(nodes.slice(0, 2));
      await feeds.joinAll([nodes[2]]);
      await feeds.joinAll([nodes[0]]);
      expect(feeds.runs.slice(12).map(({ handed, node }) => `${node} ${handed}`)).toEqual(
        Array(6).fill("n1 0"),
      );
    }));
});

test("J5: strict jobs leave a node that has lost only its lease servers", () =>
  run(async (sim, [a, b, c]) => {
    const feeds = new Feeds({ strict: true });
    await feeds.joinAll([a, b, c]);
    for (const server of sim.leases.servers) sim.leases.cut(server, a.id);
    await sim.sleep(13_000);
    expect(feeds.counts([a, b, c])).toEqual([0, 6, 6]);
  }));

test("maxJobsPerNode: a warning counts the waiting keys every minute", () => {
  const warnings: unknown[] = [];
  const logger = {
    debug() {},
    info() {},
    error() {},
    warn: (...line: unknown[]) => void warnings.push(line),
  };
  return run(
    async (sim, [a]) => {
      a.singletons("feed", () => {}, { keys: keysUpTo(3), maxJobsPerNode: 1 });
      await sim.sleep(70_000);
      const line = [
        { singletons: "feed", waiting: 2, maxJobsPerNode: 1 },
        expect.stringContaining("wait for room"),
      ];
      expect(warnings).toMatchObject([line, line]);
    },
    { nodes: 1, options: { logger } },
  );
});

test("maxJobsPerNode: a failing job is retried in a full cluster", () =>
  run(
    async (sim, [a]) => {
      const feeds = new Feeds({ maxJobsPerNode: 1 });
      let tries = 0;
      feeds.breaks = () => ++tries < 4;
      await feeds.joinAll([a]);
      await sim.sleep(9_000);
      expect(feeds.runs.map(({ key }) => key)).toEqual(["k0"]);
    },
    { nodes: 1 },
  ));

test("J6: a short drain hands its states over although the planner hangs", () =>
  run(async (sim, [a, b, c]) => {
    const feeds = new Feeds({ strict: true });
    await feeds.joinAll([a, b, c]);
    sim.pause(a);
    await b.drain({ deadlineMs: 5_000 });
    await sim.sleep(100);
    expect(feeds.runs.slice(12).map(({ handed }) => handed)).toEqual([0, 0, 0, 0]);
  }));

test("a definition's literal answers need no cast", () =>
  run(async (_, [a]) => {
    const Link = defineNames<{ answer: { state: "up" | "down" } }>("link");
    await a.singletons(Link, () => ({ handle: () => ({ state: "up" }) }), { keys: ["x"] }).refresh();
    expect(await a.names.of(Link).call("x", 1)).toEqual({ state: "up" });
  }));

test("a family ignores its definition's resolve in a clash", () =>
  run(
    async (sim, [a, b]) => {
      const resolve = vi.fn(keepNewest);
      const Feed = defineNames("feed", { resolve });
      const hosts = [a, b].map((node) => node.singletons(Feed, () => ({}), { keys: ["x"] }));
      const running = () => hosts.flatMap(({ localKeys }) => localKeys).length;
      await sim.eventually(() => running() === 1);
      sim.partition([a], [b]);
      await sim.eventually(() => running() === 2);
      sim.heal();
      await sim.eventually(() => running() === 1);
      expect(resolve).not.toHaveBeenCalled();
    },
    { nodes: 2 },
  ));

test("J2: a slow older list does not replace a newer one", () =>
  run(async (sim, [a]) => {
    const feeds = new Feeds({});
    const host = feeds.join(a);
    feeds.list = () => sim.sleep(2_000).then(() => ["old"]);
    const slow = host.refresh();
    await sim.sleep(500);
    feeds.list = () => ["new"];
    await Promise.all([host.refresh(), slow]);
    expect(feeds.runs.map(({ key }) => key)).toEqual(["new"]);
  }));

test.each([
  ["a string", "acme", "iterable of strings"],
  ["a number as a key", ["a", 7], "keys[1]"],
  ["a key that is too long", ["x".repeat(500)], "keys[0]"],
  ["too many keys", keysUpTo(13), "limits.singletonKeys"],
  ["a promise that never settles", new Promise(() => {}), "keys"],
])("J3: a list is refused, and stops no job: %s", (_what, list, message) =>
  run(
    async (_, [a, b]) => {
      const feeds = new Feeds({});
      await feeds.joinAll([a, b]);
      feeds.list = () => list;
      await expect(feeds.hosts.get("n2")?.refresh()).rejects.toThrow(message);
      expect(feeds.counts([a, b])).toEqual([6, 6]);
      expect(() => a.singletons("other", () => {}, { keys: list as string[] })).toThrow(message);
    },
    { options: { limits: { singletonKeys: 12 } } },
  ),
);

test("J9: a single singleton has fail() too", () =>
  run(async (sim, [a]) => {
    const handed: unknown[] = [];
    a.singleton("job", (role) => {
      if (handed.push(role.handed) === 1) role.fail(new Error("closed"));
      return () => "state";
    });
    await sim.sleep(1_500);
    expect(handed).toEqual([undefined, "state"]);
  }));

test("a definition types the handler, and its handle reaches the jobs", () =>
  run(async (_, [a]) => {
    const Feed = defineNames<{ message: number; answer: string }>("feed");
    const feeds = a.singletons(
      Feed,
      ({ key }) => ({
        handle(message) {
          expectTypeOf(message).toEqualTypeOf<number>();
          return key.repeat(message);
        },
      }),
      { keys: new Set(["ab"]).values() },
    );
    await feeds.refresh();
    expect(await a.names.of(Feed).call("ab", 2)).toBe("abab");
  }));
