import { describe, expect, test } from "vitest";
import type { KeyedRole } from "../../../../../src/index.ts";
import { Feeds, keysUpTo, nameOf, run } from "./family-fixture.ts";

describe.each([false, true])("singletons with strict: %s", (strict) => {
  const to = (key: string) => nameOf(key, strict);

  test("J6: a rolling deploy moves each job once, with its state and its calls", () =>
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
    ));

  test("J6: two nodes that drain together hand all states to the third", () =>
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
    ));

  test("J8: a key that never starts is tried on all nodes, and holds up no other", () =>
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
    }));

  test("J8: a node on which nothing starts rarely interrupts a job, and loses no state", () =>
    run(async (sim, [a, b]) => {
      const feeds = new Feeds({ strict });
      feeds.breaks = (node) => node === b.name;
      await feeds.joinAll([a]);
      feeds.join(b);
      await sim.sleep(150_000);
      expect(feeds.counts([a, b])).toEqual([12, 0]);
      expect(feeds.runs.slice(12).map(({ handed }) => handed)).toEqual([0, 0]);
    }));

  test("maxJobsPerNode: keys wait for room, and a deploy keeps all states", () =>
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
    }));
});

test("J6: a drain stops only some of many jobs at a time", () =>
  run(async (_, [a, b]) => {
    let [running, fewest] = [0, 100];
    const start = () => {
      running += 1;
      return { stop: () => (fewest = Math.min(fewest, --running)) };
    };
    for (const node of [a, b]) await node.singletons("feed", start, { keys: keysUpTo(100) }).refresh();
    await a.drain();
    expect(fewest).toBe(100 - 32);
  }));

test("maxJobsPerNode: a kept state survives the drain of its keeper", () =>
  run(async (sim, [a, b, c]) => {
    const feeds = new Feeds({ keys: keysUpTo(3), maxJobsPerNode: 1 });
    await feeds.joinAll([a, b, c]);
    for (const node of [a, c]) await node.drain();
    await feeds.joinAll([await sim.start("d"), await sim.start("e")]);
    expect(feeds.runs.slice(3).map(({ handed }) => handed)).toEqual([0, 0]);
  }));

test("J6: stops that take most of the deadline hand their states over", () =>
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
  ));

test.for([
  [30_000, [4, 0], 10],
  [60_000, [4, 0], 10],
  [200_000, [2, 2], 8],
] as const)("J8: jobs that fail on one node every %i ms end up as %j", ([everyMs, counts, runs]) =>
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

test("J4: a node that joins after all jobs kept failing gets its share", () =>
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
  }));

describe("J8: repeated failures", () => {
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
