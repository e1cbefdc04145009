import { expect, test } from "vitest";
import { type ClusterNode, defineName, keepBy, keepNewest, NotLocalError } from "../../../../src/index.ts";
import type { Simulation } from "../../../../src/testing.ts";
import { onThreeNodes } from "../three-nodes.ts";

const resolve = keepBy(({ meta }) => Number(meta));

/** The default resolver would keep the older holder. */
async function expectNewerWins(sim: Simulation, rival: ClusterNode): Promise<void> {
  await sim.settle();
  sim.partition(
    [rival],
    sim.nodes.filter((node) => node !== rival),
  );
  const { pid } = await rival.names.register("cart", rival.spawn(), {
    meta: 2,
    wait: true,
    timeoutMs: 20_000,
  });
  sim.heal();
  await sim.settle();
  expect(rival.names.whereis("cart")?.pid).toBe(pid);
}

test("a transfer within a node keeps the resolver", () =>
  onThreeNodes(async ([a, , c], sim) => {
    await a.names.register("cart", a.spawn(), { meta: 1, resolve });
    await a.names.transfer("cart", a.spawn());
    await expectNewerWins(sim, c);
  }));

test("a transfer that would lose the resolver is refused", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    const { pid } = await a.names.register("cart", a.spawn(), { meta: 1, resolve });
    await a.settled();
    for (const { names } of [a, b, c]) {
      const refused = names.transfer("cart", b.spawn().pid);
      await expect(refused).rejects.toThrow(NotLocalError);
      await expect(refused).rejects.toThrow("Pass the resolver to startNode()");
    }
    expect(b.names.whereis("cart")?.pid).toBe(pid);
    await expectNewerWins(sim, c);
  }));

test.each([
  ["a built-in resolver", keepNewest, {}],
  ["a resolver that is also the scope's", resolve, { resolve }],
])("%s follows a name from node to node", (_what, own, options) =>
  onThreeNodes(async ([a, b, c], sim) => {
    await a.names.register("cart", a.spawn(), { meta: 1, resolve: own });
    for (const node of [b, a, b]) await a.names.transfer("cart", node.spawn().pid);
    await expectNewerWins(sim, c);
  }, options),
);

test("a plain transfer keeps a definition's resolver", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    const Cart = defineName<{ meta: number }>("cart", { resolve });
    await a.names.of(Cart).register(a.spawn(), { meta: 1 });
    await expect(a.names.transfer("cart", b.spawn().pid)).rejects.toThrow(NotLocalError);
    b.names.of(Cart);
    await a.names.transfer("cart", b.spawn().pid);
    await expectNewerWins(sim, c);
  }));

test("a standby that waits with a resolver can be given the name", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    await a.names.register("cart", a.spawn(), { meta: 1, resolve });
    const standby = b.spawn();
    const waiting = b.names.register("cart", standby, { wait: true, resolve });
    await sim.sleep(100);
    await a.names.transfer("cart", standby.pid);
    await waiting;
    await expectNewerWins(sim, c);
  }));

test("a singleton's name can be transferred to another node", () =>
  onThreeNodes(async ([a, b]) => {
    await a.singleton("job", () => {}).ready();
    expect((await a.names.transfer("job", b.spawn().pid)).node).toBe(b.id);
  }));
