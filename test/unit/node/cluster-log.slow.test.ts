import { expect, test } from "vitest";
import type { ClusterNode } from "../../../src/index.ts";
import { type Simulation, simulate } from "../../../src/testing.ts";

type Nodes = readonly [ClusterNode, ClusterNode, ClusterNode];

async function run(workload: (sim: Simulation, nodes: Nodes, lines: object[]) => Promise<void>) {
  const lines: object[] = [];
  const at = (level: string) => (details: object) => void lines.push({ level, ...details });
  const logger = { debug() {}, info: at("info"), warn: at("warn"), error: at("error") };
  await simulate({
    seeds: 1,
    options: { logger },
    workload: (sim) => workload(sim, sim.nodes as Nodes, lines),
  });
}

test("each lost node is logged as a warning", () =>
  run(async (sim, [, b, c], lines) => {
    sim.kill(b);
    sim.kill(c);
    await sim.sleep(15_000);
    expect(lines).toHaveLength(2);
    for (const { id } of [b, c])
      expect(lines).toContainEqual({ level: "warn", node: id, cause: expect.any(String) });
  }));

test("a node that leaves is logged as info", () =>
  run(async (sim, [a], lines) => {
    await a.drain();
    await sim.sleep(15_000);
    expect(lines).toEqual(Array(2).fill({ level: "info", node: a.id }));
  }));

test("ten clashes a minute are logged with their names", () =>
  run(async (sim, [a, b, c], lines) => {
    sim.partition([a], [b, c]);
    await sim.sleep(15_000);
    const clashes = [];
    for (let index = 0; index < 15; index++) {
      const lostName = `room:${index}`;
      const winner = await a.names.register(lostName, a.spawn());
      await sim.sleep(1_000);
      const loser = await b.names.register(lostName, b.spawn());
      clashes.push({ level: "warn", lostName, loser: loser.pid, winner: winner.pid });
    }
    lines.length = 0;
    sim.heal();
    await sim.sleep(15_000);
    expect(lines).toHaveLength(10);
    expect(clashes).toEqual(expect.arrayContaining(lines));
  }));

test("a backlog of clashes is decided, and ten resolver timeouts are logged", () =>
  run(async (sim, [a, b, c], lines) => {
    sim.partition([a], [b, c]);
    await sim.sleep(15_000);
    const resolve = () => new Promise<never>(() => {});
    const names = Array.from({ length: 1_100 }, (_, index) => `room:${index}`);
    for (const node of [a, b]) {
      await Promise.all(names.map((name) => node.names.register(name, node.spawn(), { resolve })));
      await sim.sleep(1_000);
    }
    sim.heal();
    await sim.sleep(25_000);
    expect(a.stats().cluster).toMatchObject({ "tables.resolverTimeouts": 1_100, "tables.decisions": 0 });
    expect(lines.filter((line) => "resolverMs" in line)).toHaveLength(10);
  }));
