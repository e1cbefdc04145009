import { expect, test } from "vitest";
import { openApplicationOverview } from "../../../src/api/application-overview.ts";
import { partsOf } from "../../../src/api/running-node.ts";
import { defineObject, defineService } from "../../../src/index.ts";
import { Shells } from "../../support/clusters/shells.ts";

const calls = {
  work(_: unknown, fails: boolean) {
    if (fails) throw new Error("refused");
  },
};
const Mail = defineService("mail", { calls });
const Cart = defineObject("cart", { state: () => 0, calls });

test("the application overview sums the call and error rates of all nodes", async () => {
  const shells = new Shells("application overview");
  const nodes = await shells.startAll("a", "b");
  for (const node of nodes) {
    node.serve(Mail);
    node.host(Cart);
  }
  const overview = openApplicationOverview(nodes[0], partsOf(nodes[0]).core.clock);
  const afterTenSeconds = async () => {
    for (const node of nodes)
      for (let key = 0; key < 20; key += 1)
        for (const callee of [node.service(Mail), node.object(Cart, `${key}`)])
          callee.work(key < 5).catch(() => {});
    await shells.run(10_000);
    const { objects, services } = await shells.until(overview());
    return [...services, ...objects];
  };
  const first = { calls: { total: 40, perSecond: null }, errors: { total: 10, perSecond: null } };
  expect(await afterTenSeconds()).toMatchObject([first, first]);
  const second = {
    calls: { total: 80, perSecond: expect.closeTo(4, 1) },
    errors: { total: 20, perSecond: expect.closeTo(1, 1) },
  };
  expect(await afterTenSeconds()).toMatchObject([second, second]);
});
