import { describe, expect, expectTypeOf, test, vi } from "vitest";
import {
  type ClusterNode,
  defineNames,
  type KeyedRole,
  keepNewest,
  type SingletonFamily,
  type SingletonsOptions,
} from "../../../../../src/index.ts";
import { type SimulateOptions, type Simulation, simulate } from "../../../../../src/testing.ts";

type Nodes = [ClusterNode, ClusterNode, ClusterNode];

const keysUpTo = (length: number): string[] => Array.from({ length }, (_, index) => `k${index}`);

async function run(
  workload: (sim: Simulation, nodes: Nodes) => Promise<void>,
  options: Partial<SimulateOptions> = {},
) {
  await simulate({ seeds: 1, ...options, workload: (sim) => workload(sim, [...sim.nodes] as Nodes) });
}

/** A family whose jobs count their calls, and hand the count over. */
class Feeds {
  list: () => unknown = () => keysUpTo(12);
  breaks = (_node: string, _key: string): boolean => false;
  readonly readers = new Set<string>();
  readonly runs: (KeyedRole<number> & { node: string; atMs: number })[] = [];
  readonly hosts = new Map<string, SingletonFamily>();
  readonly #options: Partial<SingletonsOptions>;

  constructor(options: Partial<SingletonsOptions>) {
    this.#options = options;
  }

  join(node: ClusterNode): SingletonFamily {
    const start = (role: KeyedRole<number>) => {
      if (this.breaks(node.name, role.key)) throw new Error("broken");
      this.runs.push({ ...role, node: node.name, atMs: Date.now() });
      let calls = role.handed ?? 0;
      return { handle: () => ++calls, stop: () => calls };
    };
    const keys = () => (this.readers.add(node.name) && this.list()) as string[];
    const host = node.singletons("feed", start, { keys, rebalanceAfterMs: 5_000, ...this.#options });
    this.hosts.set(node.name, host);
    return host;
  }

  joinAll(nodes: readonly ClusterNode[]) {
    return (nodes.map((node) => this.join(node)).at(-1) as SingletonFamily).refresh();
  }

  counts(nodes: readonly ClusterNode[]): number[] {
    return nodes.map(({ name }) => this.hosts.get(name)?.localKeys.length ?? 0);
  }
}

describe.each([false, true])("singletons with strict: %s", (strict) => {
  const to = (key: string) => (strict ? { strictName: `feed:${key}` } : { name: `feed:${key}` });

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

  test("J6: a rolling deploy moves each job once, with its state and its calls", { tags: "slow" }, () =>
    run(
      async (sim, nodes) => {
        const feeds = new Feeds({ strict });
        feeds.list = () => keysUpTo(13);
        await feeds.joinAll(nodes);
        const client = await sim.start("client");
        const rounds: Promise<unknown>[] = [];
        const timer = setInterval(
          () => rounds.push(Promise.all(keysUpTo(13).map((key) => client.call(to(key), 1)))),
          60,
        );
        for (const old of nodes) {
          feeds.join(await sim.start(`new-${old.name}`));
          await old.drain();
        }
        clearInterval(timer);
        await sim.sleep(10_000);
        expect(await Promise.all(rounds)).toEqual(rounds.map((_, round) => Array(13).fill(round + 1)));
        expect(feeds.runs).toHaveLength(26);
      },
      { seeds: 3 },
    ),
  );

  test("J6: two nodes that drain together hand all states to the third", { tags: "slow" }, () =>
    run(
      async (sim, [a, b, c]) => {
        const feeds = new Feeds({ strict });
        await feeds.joinAll([a, b, c]);
        await Promise.all([a.drain(), sim.sleep(sim.random() * 100).then(() => b.drain())]);
        await feeds.hosts.get("n3")?.refresh();
        expect(feeds.counts([c])).toEqual([12]);
        expect(feeds.runs.slice(12).filter(({ handed }) => handed === undefined)).toEqual([]);
      },
      { seeds: 5 },
    ),
  );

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

  test("J8: a key that never starts is tried on all nodes, and holds up no other", { tags: "slow" }, () =>
    run(async (sim, [a, b, c]) => {
      const feeds = new Feeds({ strict });
      const tries: string[] = [];
      feeds.list = () => ["bad", ...keysUpTo(12)];
      feeds.breaks = (node, key) => key === "bad" && tries.push(node) > 0;
      expect((await feeds.joinAll([a])).failed).toEqual(new Map([["bad", "broken"]]));
      await feeds.joinAll([b, c]);
      await sim.sleep(60_000);
      expect([feeds.counts([a, b, c]), feeds.runs.length, new Set(tries).size]).toEqual([[4, 4, 4], 20, 3]);
      expect(tries.length).toBeLessThan(10);
    }),
  );

  test(
    "J8: a node on which nothing starts rarely interrupts a job, and loses no state",
    { tags: "slow" },
    () =>
      run(async (sim, [a, b]) => {
        const feeds = new Feeds({ strict });
        feeds.breaks = (node) => node === b.name;
        await feeds.joinAll([a]);
        feeds.join(b);
        await sim.sleep(150_000);
        expect(feeds.counts([a, b])).toEqual([12, 0]);
        expect(feeds.runs.slice(12).map(({ handed }) => handed)).toEqual([0, 0]);
      }),
  );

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

  test("maxJobsPerNode: keys wait for room, and a deploy keeps all states", { tags: "slow" }, () =>
    run(async (sim, [a, b, c]) => {
      const feeds = new Feeds({ strict, keys: keysUpTo(4), maxJobsPerNode: 2, replace: true });
      expect([...(await feeds.joinAll([a])).failed.keys()]).toEqual(["k2", "k3"]);
      await expect(a.call(to("k2"), 1)).rejects.toMatchObject({ code: "NO_SUCH_NAME" });
      await feeds.joinAll([a]);
      expect(feeds.runs.map(({ handed }) => handed)).toEqual([undefined, undefined, 0, 0]);
      expect((await feeds.joinAll([b])).failed.size).toBe(0);
      const beganAtMs = Date.now();
      await a.drain();
      expect(Date.now() - beganAtMs).toBeLessThan(3_000);
      await feeds.joinAll([c]);
      await b.drain();
      await feeds.joinAll([await sim.start("d")]);
      expect(feeds.runs.slice(6).map(({ handed }) => handed)).toEqual([0, 0, 0, 0]);
    }),
  );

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

test("J6: a drain stops only some of many jobs at a time", { tags: "slow" }, () =>
  run(async (_, [a, b]) => {
    let [running, fewest] = [0, 100];
    const start = () => {
      running += 1;
      return { stop: () => (fewest = Math.min(fewest, --running)) };
    };
    for (const node of [a, b]) await node.singletons("feed", start, { keys: keysUpTo(100) }).refresh();
    await a.drain();
    expect(fewest).toBe(100 - 32);
  }),
);

test("maxJobsPerNode: a kept state survives the drain of its keeper", { tags: "slow" }, () =>
  run(async (sim, [a, b, c]) => {
    const feeds = new Feeds({ keys: keysUpTo(3), maxJobsPerNode: 1 });
    await feeds.joinAll([a, b, c]);
    for (const node of [a, c]) await node.drain();
    await feeds.joinAll([await sim.start("d"), await sim.start("e")]);
    expect(feeds.runs.slice(3).map(({ handed }) => handed)).toEqual([0, 0]);
  }),
);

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

test("J6: stops that take most of the deadline hand their states over", { tags: "slow" }, () =>
  run(
    async (sim, [a, b]) => {
      let states = 0;
      const start = ({ handed = 0 }: KeyedRole<number>) => {
        states += handed;
        return { stop: () => sim.sleep(7_500).then(() => 1) };
      };
      for (const node of [a, b]) await node.singletons("feed", start, { keys: keysUpTo(70) }).refresh();
      await a.drain({ deadlineMs: 9_000 });
      await sim.sleep(500);
      expect(states).toBe(70);
    },
    { nodes: 2 },
  ),
);

test.for([
  [30_000, [4, 0], 10],
  [60_000, [4, 0], 10],
  [200_000, [2, 2], 8],
] as const)(
  "J8: jobs that fail on one node every %i ms end up as %j",
  { tags: "slow" },
  ([everyMs, counts, runs]) =>
    run(
      async (sim, [a, b]) => {
        const feeds = new Feeds({ keys: keysUpTo(4) });
        await feeds.joinAll([a, b]);
        setInterval(() => feeds.runs.map(({ fail, node }) => node === b.name && fail()), everyMs);
        await sim.sleep(450_000);
        expect([feeds.counts([a, b]), feeds.runs.length]).toEqual([counts, runs]);
      },
      { nodes: 2 },
    ),
);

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

test("J4: a node that joins after all jobs kept failing gets its share", { tags: "slow" }, () =>
  run(async (sim, [a, b, c]) => {
    const feeds = new Feeds({ keys: keysUpTo(6) });
    await feeds.joinAll([a, b]);
    for (let round = 0; round < 4; round += 1) {
      await sim.sleep(12_000);
      for (const { fail } of feeds.runs) fail();
    }
    await feeds.joinAll([c]);
    await sim.sleep(45_000);
    expect(feeds.counts([a, b, c])).toEqual([2, 2, 2]);
  }),
);

describe("J8: repeated failures", { tags: "slow" }, () => {
  test("of half of each node's jobs leave no node out", () =>
    run(async (sim, nodes) => {
      const feeds = new Feeds({});
      feeds.list = () => keysUpTo(6);
      await feeds.joinAll(nodes);
      await sim.sleep(12_000);
      const failing = new Set(new Map([...feeds.runs].map(({ key, node }) => [node, key])).values());
      for (const on of ["n1", "n1", "n1 n2 n3"]) {
        for (const { fail, key, node } of feeds.runs) if (failing.has(key) && on.includes(node)) fail();
        await sim.sleep(12_000);
      }
      feeds.list = () => keysUpTo(12);
      await feeds.hosts.get("n1")?.refresh();
      expect(feeds.counts(nodes)).toEqual([4, 4, 4]);
    }));

  /** Each round lists the nodes whose jobs fail. Afterwards the family grows to twelve keys. */
  test.each([
    ["on all nodes leave none out", 2, ["n1 n2 n3", "n1 n2 n3", "n1 n2 n3"], [4, 4, 4]],
    ["that reach other nodes later leave none out", 6, ["n1", "n1", "n1", "n1 n2 n3"], [4, 4, 4]],
    ["of the only job leave no node out", 1, ["n3", "n3", "n3", "n1 n2 n3"], [4, 4, 4]],
    ["on two nodes keep new keys off those", 3, ["n1 n2", "n1 n2", "n1 n2"], [1, 0, 11]],
    ["on one node leave it out after a later outage", 6, ["n1", "n1", "n1", "", "", "n2 n3"], [0, 6, 6]],
  ])("%s", (_title, keys, rounds, counts) =>
    run(async (sim, nodes) => {
      const feeds = new Feeds({});
      feeds.list = () => keysUpTo(keys);
      await feeds.joinAll(nodes);
      for (const failing of rounds) {
        await sim.sleep(12_000);
        for (const { fail, node } of feeds.runs) if (failing.includes(node)) fail();
      }
      await sim.sleep(15_000);
      feeds.list = () => keysUpTo(12);
      await feeds.hosts.get("n1")?.refresh();
      expect(feeds.counts(nodes)).toEqual(counts);
    }),
  );
});
