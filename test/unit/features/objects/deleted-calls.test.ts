import { expect, test } from "vitest";
import { type ClusterNode, defineObject } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

const Cart = defineObject("cart", {
  state: () => ({}),
  calls: {
    checkout: (self) => {
      self.end({ forget: true });
      return "paid";
    },
  },
});

type Checkout = (key: string, id: string, ageMs: number) => Promise<string>;

function withCarts(workload: (checkout: Checkout, sim: Simulation) => Promise<void>) {
  return simulate({
    seeds: 1,
    nodes: 2,
    async workload(sim) {
      const [caller, host] = sim.nodes as [ClusterNode, ClusterNode];
      host.host(Cart, { store: sim.objects });
      const checkout: Checkout = (key, id, ageMs) =>
        caller
          .object(Cart, key, { id, ageMs, timeoutMs: 20_000 })
          .checkout()
          .catch((error) => error.outcome);
      await workload(checkout, sim);
    },
  });
}

test("a new call runs although a deleted one has the same 32-bit hash", () =>
  withCarts(async (checkout) => {
    for (const order of [74626, 89794])
      expect(await checkout(`cart-${order}`, `order-${order}`, 0)).toBe("paid");
  }));

test("a deleted call's id is refused in a retry, and runs in a call that began later", () =>
  withCarts(async (checkout, sim) => {
    expect(await checkout("ann", "order", 0)).toBe("paid");
    await sim.sleep(60_000);
    expect(await checkout("ann", "order", 60_100)).toBe("unknown");
    expect(await checkout("ann", "order", 0)).toBe("paid");
  }));

test("a retry of a deleted call is refused although it waited for a reconnect", () =>
  withCarts(async (checkout, sim) => {
    await sim.sleep(3_000);
    expect(await checkout("ann", "order", 0)).toBe("paid");
    sim.disconnect("n1");
    const retry = checkout("ann", "order", 50);
    await sim.sleep(6_000);
    sim.heal();
    expect(await retry).toBe("unknown");
  }));
