import { expect, test } from "vitest";
import type { ClusterNode } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

type Nodes = [ClusterNode, ClusterNode, ClusterNode];

const messageOf = (result: Promise<unknown>) => result.then(String, ({ message }) => message);
const heldOn = ({ id }: ClusterNode) => `The name was last seen held on the node ${id}.`;

async function run(workload: (sim: Simulation, nodes: Nodes, warnings: object[]) => Promise<void>) {
  const warnings: object[] = [];
  const logger = {
    debug() {},
    info() {},
    warn: (details: object) => void warnings.push(details),
    error() {},
  };
  await simulate({
    seeds: 1,
    options: { logger },
    workload: (sim) => workload(sim, sim.nodes as Nodes, warnings),
  });
}

test.each([
  ["promise", "x"],
  ["thenable", ["x", "y"]],
])("a lock whose %s hangs causes one warning, and is listed until it ends", (kind, name) =>
  run(async (sim, [a, b], warnings) => {
    const { strictNames } = await a.scope("bank");
    const resolvers: ((value: number) => void)[] = [];
    const then = (resolve: (value: number) => void) => void resolvers.push(resolve);
    const result = strictNames.withLock(name, () => (kind === "promise" ? new Promise(then) : { then }));
    await sim.sleep(120_000);
    expect(warnings.filter((details) => "callback" in details)).toMatchObject([
      { callback: "withLock", strictName: name, scope: "bank" },
    ]);
    expect((await b.inspect()).running).toMatchObject([
      { callback: "withLock", node: a.id, names: [name].flat() },
    ]);
    expect(resolvers).toHaveLength(1);
    resolvers[0]?.(7);
    expect(await result).toBe(7);
    expect((await b.inspect()).running).toEqual([]);
  }),
);

test.each([300, 600_000])("waiters that time out after %i ms name the holder's node", (timeoutMs) =>
  run(async (sim, [a, b, c]) => {
    await a.strictNames.register("x", a.spawn());
    await (await c.scope("bank")).strictNames.register("x", c.spawn());
    const inScope = messageOf((await b.scope("bank")).strictNames.withLock("x", () => {}, { timeoutMs }));
    const waiters = [a, b].flatMap((node) => [
      messageOf(node.strictNames.withLock([`a${node.id}`, "x"], () => {}, { timeoutMs })),
      messageOf(node.strictNames.register("x", node.spawn(), { wait: true, timeoutMs })),
    ]);
    await sim.sleep(timeoutMs);
    for (const waiter of waiters) expect(await waiter).toContain(heldOn(a));
    expect(await inScope).toContain(heldOn(c));
  }),
);

test("a timeout names the new holder after a handover", () =>
  run(async (sim, nodes) => {
    const [a, b] = nodes;
    const lease = await a.strictNames.register("x", a.spawn());
    const next = b.strictNames.register("x", b.spawn(), { wait: true });
    await sim.sleep(500);
    const waiters = nodes.map((node) =>
      messageOf(node.strictNames.withLock("x", () => {}, { timeoutMs: 4_000 })),
    );
    await sim.sleep(500);
    await Promise.all([lease.release(), next]);
    for (const waiter of waiters) expect(await waiter).toContain(heldOn(b));
  }));
