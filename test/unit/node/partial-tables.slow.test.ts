import { expect, test } from "vitest";
import { type ClusterNode, defineService, NameTakenError } from "../../../src/index.ts";
import { TARGET } from "../../../src/kernel/internal-symbols.ts";
import { type Simulation, simulate } from "../../../src/testing.ts";

type Nodes = [ClusterNode, ClusterNode, ClusterNode];

const range = (length: number) => Array.from({ length }, (_, index) => index);

/** A simulation reads these whenever it starts a node. */
const options = {};

async function run(workload: (sim: Simulation, nodes: Nodes) => Promise<void>) {
  await simulate({ seed: "1", options, workload: (sim) => workload(sim, [...sim.nodes] as Nodes) });
}

async function startFor(sim: Simulation, target: string) {
  Reflect.set(options, TARGET, target);
  return sim.start("command").finally(() => Reflect.deleteProperty(options, TARGET));
}

/** Gives the node 40 names and 40 members. */
async function fill(node: Pick<ClusterNode, "names" | "groups">, spawner: ClusterNode) {
  for (const index of range(40)) {
    const process = spawner.spawn();
    await node.names.register(`${spawner.name}:${index}`, process);
    node.groups.join("room", process);
  }
}

function entriesOf(node: ClusterNode) {
  const { cluster } = node.stats();
  return { names: cluster["tables.names"], members: cluster["tables.members"] };
}

test("a node with a target fetches only its entries, once, in each scope", () =>
  run(async (sim, [a, b]) => {
    const other = await b.scope("other");
    await Promise.all([fill(a, a), fill(b, b), fill(other, b)]);
    await sim.settle();
    const command = await startFor(sim, "n2:7");
    const scope = await command.scope("other");
    expect(command.names.whereis("n2:7")).toEqual(b.names.whereis("n2:7"));
    expect(scope.names.whereis("n2:7")).toEqual(other.names.whereis("n2:7"));
    const snapshots = command.stats().cluster["tables.snapshots"];
    await sim.sleep(10_000);
    expect(entriesOf(command)).toEqual({ names: 2, members: 0 });
    expect(command.stats().cluster["tables.snapshots"]).toBe(snapshots);
  }));

test("a node with a target still fetches only its entries after it was declared down", () =>
  run(async (sim, [a, b, c]) => {
    await fill(a, a);
    const command = await startFor(sim, "job");
    sim.partition([command], [a, b, c]);
    await sim.eventually(() => a.nodes().length === 3 && command.nodes().length === 1);
    const holder = a.spawn();
    await a.names.register("job", holder);
    sim.heal();
    await sim.eventually(() => command.names.whereis("job")?.pid === holder.pid);
    expect(entriesOf(command)).toEqual({ names: 1, members: 0 });
  }));

test("a node with a target shows the same holder as others during a clash", () =>
  run(async (sim, [a, b, c]) => {
    for (const node of [a, b, c]) await node.scope("slow", { resolve: () => new Promise(() => {}) });
    const [left, right] = await Promise.all([a.scope("slow"), b.scope("slow")]);
    sim.partition([a], [b, c]);
    const [older, newer] = [b.spawn(), a.spawn()];
    await right.names.register("job", older, { timeoutMs: 60_000 });
    await sim.sleep(100);
    await left.names.register("job", newer, { timeoutMs: 60_000 });
    sim.heal();
    await sim.eventually(() => left.names.whereis("job")?.pid === older.pid);
    const scope = await (await startFor(sim, "job")).scope("slow");
    expect(scope.names.whereis("job")?.pid).toBe(older.pid);
    expect(b.stats().cluster).toMatchObject({ "tables.resolverRuns": 1, "tables.resolverTimeouts": 0 });
  }));

test("a node with a target never decides who gets a name", () =>
  run(async (sim, [a, b, c]) => {
    await fill(a, a);
    const command = await startFor(sim, "job");
    await sim.sleep(10_000);
    for (const index of range(40)) {
      const racers = [b, c, command];
      const results = await Promise.allSettled(
        racers.map((node) => node.names.register(`free:${index}`, node.spawn())),
      );
      expect(results.filter(({ status }) => status === "fulfilled")).toHaveLength(1);
      // This node does not know that the name is taken.
      await expect(command.names.register(`n1:${index}`, command.spawn())).rejects.toThrow(NameTakenError);
      const heir = b.spawn();
      await c.names.transfer(`n1:${index}`, heir);
      expect(c.names.whereis(`n1:${index}`)?.pid).toBe(heir.pid);
    }
    await c.settled();
    for (const node of [a, b, c]) expect(node.stats().cluster["tables.clashes"]).toBe(0);
  }));

test("nodes join and drain beside a node with a target, whose calls follow a singleton", () =>
  run(async (sim, [a]) => {
    await fill(a, a);
    const offer = (node: ClusterNode) => node.singleton("job", () => ({ handle: () => node.name }));
    await offer(a).ready();
    const command = await startFor(sim, "job");
    expect(entriesOf(command)).toEqual({ names: 1, members: 1 });
    const late = await sim.start("late");
    expect(late.names.count()).toBe(41);
    offer(late);
    await late.settled();
    const drained = a.drain();
    const answers = new Set<unknown>();
    while (!answers.has("late")) answers.add(await command.call({ name: "job" }, "who"));
    await drained;
  }));

test("a node with a target knows the instances of a service that are not ready", () =>
  run(async (sim, [a, b]) => {
    const calls = { ping: () => "pong" };
    a.serve(defineService("shop", { calls }), { ready: () => false });
    b.serve(defineService("shop", { calls }));
    b.serve(defineService("other", { calls }));
    await sim.settle();
    const command = await startFor(sim, "shop");
    expect(command.groups.list().toSorted()).toEqual(["rollcall.unready:shop", "services:shop"]);
  }));

test.each(["", "x".repeat(510), "x".repeat(600)])(
  "a node with a target of an odd length starts: %#",
  (target) =>
    run(async (sim, [a]) => {
      await fill(a, a);
      expect(entriesOf(await startFor(sim, target))).toEqual({ names: 0, members: 0 });
    }),
);
