import { expect, test } from "vitest";
import { type ClusterNode, defineObject } from "../../../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../../../src/testing.ts";

type Together = ((key: string | readonly string[]) => string) | undefined;

const byTeam: NonNullable<Together> = (key) => `team ${key[0]}`;
const byPlayer: NonNullable<Together> = (key) => `player ${key[1]}`;
const CHANGES: [string, Together, Together][] = [
  ["adds", undefined, byTeam],
  ["removes", byTeam, undefined],
  ["changes", byTeam, byPlayer],
];
const KEYS = Array.from({ length: 30 }, (_, index) => [`${index % 10}`, `${index}`]);

function release(together: Together, rung: unknown[] = []) {
  return defineObject("score", {
    state: () => ({ points: 0, photo: "" }),
    together,
    calls: {
      add: (self) => ++self.state.points,
      attach(self, bytes: number) {
        self.state.photo += "x".repeat(bytes);
        return self.state.photo.length;
      },
      ringIn: (self, ms: number) => self.alarm(ms),
      remove: (self) => self.end({ forget: true }),
    },
    onAlarm: (self) => void rung.push(self.key),
  });
}

type Score = ReturnType<typeof release>;

const addToAll = (caller: ClusterNode, type: Score) =>
  Promise.all(KEYS.map((key) => caller.object(type, key).add()));

async function startHost(sim: Simulation, name: string, type: Score): Promise<ClusterNode> {
  const node = await sim.start(name);
  node.host(type);
  return node;
}

test.each(CHANGES)(
  "a rolling deploy that %s together() loses no state and fails no call",
  async (_, before, after) => {
    await simulate({
      seeds: 1,
      nodes: 1,
      async workload(sim) {
        const [Old, New] = [release(before), release(after)];
        const caller = await sim.start("caller");
        const olds = [await startHost(sim, "old1", Old), await startHost(sim, "old2", Old)];
        await sim.settle();
        let points = 0;
        async function keepCallingFor(rounds: number) {
          for (let round = 0; round < rounds; round += 1) {
            points += 1;
            expect(await addToAll(caller, points % 2 === 0 ? Old : New)).toEqual(KEYS.map(() => points));
            await sim.sleep(round < 10 ? 1 : 1_000);
          }
        }
        await keepCallingFor(1);
        for (const [index, old] of olds.entries()) {
          await startHost(sim, `new${index}`, New);
          await keepCallingFor(17);
          await Promise.all([old.drain(), keepCallingFor(11)]);
        }
      },
    });
  },
);

test.each(CHANGES)(
  "a deploy that %s together() moves alarms, large states and the ids of deleted ones",
  async (_, before, after) => {
    await simulate({
      seeds: 1,
      nodes: 1,
      async workload(sim) {
        const rung: unknown[] = [];
        const [Old, New] = [release(before, rung), release(after, rung)];
        const old = await startHost(sim, "old", Old);
        await old.object(Old, ["a", "bell"]).ringIn(20_000);
        for (let part = 0; part < 4; part += 1) await old.object(Old, ["b", "large"]).attach(500_000);
        await old.object(Old, ["c", "gone"]).add();
        await old.object(Old, ["c", "gone"], { id: "second" }).add();
        await old.object(Old, ["c", "gone"]).remove();
        const next = await startHost(sim, "new1", New);
        await startHost(sim, "new2", New);
        await old.drain();
        await sim.sleep(21_000);
        expect(rung).toEqual([["a", "bell"]]);
        expect(await next.object(New, ["b", "large"]).attach(0)).toBe(2_000_000);
        expect(await next.object(New, ["c", "gone"], { id: "second" }).add()).toBe(2);
      },
    });
  },
);

test.each(["17", "38"])("a deploy that spreads only the objects of team %s loses no state", async (large) => {
  await simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const Old = release(byTeam);
      const New = release((key) => (key[0] === large ? byPlayer(key) : byTeam(key)));
      const keys = Array.from({ length: 800 }, (_, index) => [`${index % 40}`, `${index}`]);
      const old = await startHost(sim, "old", Old);
      await Promise.all(keys.map((key) => old.object(Old, key).add()));
      const next = await startHost(sim, "new", New);
      await sim.sleep(5_000);
      const team = keys.filter(([name]) => name === large);
      const points = await Promise.all(team.map((key) => next.object(New, key).add()));
      expect(points).toEqual(team.map(() => 2));
    },
  });
});

test("states reach their shards after hosts with different together() have served side by side", () =>
  simulate({
    seeds: 2,
    nodes: 1,
    async workload(sim) {
      const [Old, New] = [release(byTeam), release(byPlayer)];
      const first = await startHost(sim, "old1", Old);
      await addToAll(first, Old);
      // The second old host has no keys yet, so the new one cannot tell that it differs.
      const second = await startHost(sim, "old2", Old);
      const next = await startHost(sim, "new", New);
      await first.drain();
      await sim.sleep(10_000);
      await second.drain();
      expect(await addToAll(next, New)).toEqual(KEYS.map(() => 2));
    },
  }));

test("a new host whose together() gives the same results takes its share of the objects", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const old = await startHost(sim, "old", release(byTeam));
      await addToAll(old, release(byTeam));
      const next = await startHost(
        sim,
        "new",
        release(([team]) => `team ${team}`),
      );
      await sim.sleep(10_000);
      await addToAll(old, release(byTeam));
      expect(next.stats().objects.active).toBeGreaterThan(0);
    },
  }));
