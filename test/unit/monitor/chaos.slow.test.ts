import { expect, test } from "vitest";
import { DuplicateNodeError } from "../../../src/kernel/errors/errors.ts";
import { nameOfNode } from "../../../src/kernel/ids.ts";
import { fraction, type Random, SeededRandom } from "../../../src/kernel/random.ts";
import { repeated } from "../marathon.ts";
import { Cluster, type SimulatedNode } from "./cluster.ts";

/** Longer than any failure detection timeout. */
const QUIET_MS = 25_000;
const SEEDS = repeated(48);

function pick<T>(random: Random, items: readonly T[]): T | undefined {
  return items[Math.floor(fraction(random) * items.length)];
}

function running(cluster: Cluster): SimulatedNode[] {
  return [...cluster.nodes.values()].filter((node) => node.alive && node.membership.deadlineMs !== undefined);
}

/** Injects one random fault. The healthy nodes, and the links among them, are never affected. */
function breakSomething(cluster: Cluster, random: Random, healthy: readonly SimulatedNode[]): void {
  const node = pick(
    random,
    running(cluster).filter((candidate) => !healthy.includes(candidate)),
  );
  if (node === undefined) return;
  switch (random.u32() % 9) {
    case 0:
      if (!node.frozen) cluster.freeze(node);
      break;
    case 1:
    case 2:
      if (node.frozen) cluster.thaw(node);
      break;
    case 3:
      if (!node.frozen) cluster.disconnect(node);
      break;
    case 4:
      if (!node.frozen) cluster.reconnect(node, pick(random, ["s1", "s2"]));
      break;
    case 5: {
      const side = new Set(running(cluster).filter(() => fraction(random) < 0.5));
      for (const member of healthy) side.add(member);
      cluster.reportsCuts = fraction(random) < 0.5;
      const oneWay = fraction(random) < 0.3;
      cluster.reaches = (from, to) => side.has(from) === side.has(to) || (oneWay && side.has(from));
      break;
    }
    case 6:
      cluster.reaches = () => true;
      break;
    case 7:
      cluster.kill(node);
      cluster.start(nameOfNode(node.id), { replaces: true, server: node.server });
      break;
    case 8:
      // Starts a second node with the same name, while the first may be hung or still running.
      cluster.start(nameOfNode(node.id), { replaces: fraction(random) < 0.7 });
      break;
  }
}

function heal(cluster: Cluster): void {
  cluster.reaches = () => true;
  cluster.reportsCuts = true;
  cluster.link = { ...cluster.link, loss: 0 };
  for (const node of cluster.nodes.values()) {
    if (!node.alive) continue;
    if (node.frozen) cluster.thaw(node);
    cluster.reconnect(node);
  }
}

// Unlike the simulator, this detects a missing state handover after only one side declared the other down.
test("nodes agree on membership after randomly injected faults heal", () => {
  const reached = { down: 0, rejoined: 0, duplicate: 0, replaced: 0, alive: 0 };
  for (let seed = 0; seed < SEEDS; seed += 1) {
    const random = new SeededRandom(`chaos ${seed}`);
    const cluster = new Cluster(`chaos ${seed}`);
    cluster.link = { delayMs: [1, seed % 3 === 0 ? 120 : 10], loss: seed % 2 === 0 ? 0.3 : 0 };
    const healthy = cluster.startMany(3);
    for (const name of ["a", "m", "x", "z"]) cluster.start(name, { server: seed % 4 === 0 ? "s2" : "s1" });
    cluster.run(3_000);
    for (let fault = 0; fault < 25; fault += 1) {
      breakSomething(cluster, random, healthy);
      cluster.run(fraction(random) * (fault % 3 === 0 ? 6_000 : 900));
    }
    heal(cluster);
    cluster.run(QUIET_MS);
    expect({ seed, wrong: cluster.disagreements() }).toEqual({ seed, wrong: [] });
    const names = running(cluster).map((node) => nameOfNode(node.id));
    expect({ seed, names: names.length }).toEqual({ seed, names: new Set(names).size });
    // Faults on other nodes must never make the healthy nodes declare each other down.
    const ids = new Set(healthy.map((node) => node.id));
    const wrongDowns = cluster.of("down").filter(({ on, effect }) => ids.has(on) && ids.has(effect.node));
    expect({ seed, wrongDowns }).toEqual({ seed, wrongDowns: [] });
    for (const kind of ["down", "rejoined", "alive"] as const) reached[kind] += cluster.of(kind).length;
    reached.duplicate += cluster.errors().filter((error) => error instanceof DuplicateNodeError).length;
    reached.replaced += cluster.of("down").filter(({ effect }) => effect.cause === "replaced").length;
  }
  // The test is meaningful only if each of these events occurred often enough.
  for (const count of Object.values(reached)) expect(count).toBeGreaterThan(SEEDS / 3);
});

test("membership is deterministic: the same inputs produce the same effects", () => {
  const traces = [0, 1].map(() => {
    const cluster = new Cluster("again");
    const random = new SeededRandom("again");
    cluster.link = { delayMs: [1, 30], loss: 0.2 };
    const healthy = cluster.startMany(3);
    cluster.startMany(3);
    for (let fault = 0; fault < 20; fault += 1) {
      breakSomething(cluster, random, healthy);
      cluster.run(1_000);
    }
    return JSON.stringify(cluster.recorded);
  });
  expect(traces[0]).toBe(traces[1]);
  expect(traces[0]?.length).toBeGreaterThan(10_000);
});
