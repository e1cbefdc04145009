import { expect, test } from "vitest";
import { familiesOf } from "../../../src/api/family-overview.ts";
import { singletonsOf } from "../../../src/api/overview.ts";
import { Shells } from "../../support/clusters/shells.ts";

test("the overview has one entry for each family, and forgets keys that have recovered", async () => {
  const shells = new Shells("families");
  const [a, b, visitor] = await shells.startAll("a", "b", "visitor");
  let isBroken = true;
  const start = ({ key }: { key: string }): undefined => {
    if (isBroken && key !== "k:7") throw new Error("no feed");
  };
  for (const node of [b, a]) node.singletons("feed", start, { keys: [..."01234567"].map((n) => `k:${n}`) });
  b.singletons("feed:idle", start, { keys: [] });
  a.singleton("feed:own", () => undefined);
  for (const group of ["singletons:mine", "singleton:feed:k:0"]) visitor.groups.join(group, visitor.spawn());
  await shells.run(5_000);
  expect(singletonsOf(visitor).map(({ name }) => name)).toEqual(["feed:own"]);
  const failing = [..."01234"].map((n) => ({ key: `k:${n}`, reason: "no feed" }));
  expect(familiesOf(visitor)).toMatchObject([
    { name: "feed", strict: false, jobs: 8, failingCount: 7, failing },
    { name: "feed:idle", jobs: 0, nodes: [{ node: b.id, running: 0 }] },
  ]);
  isBroken = false;
  await shells.run(300_000);
  const nodes = [a, b].map(({ id }) => ({ node: id, running: 4 }));
  expect(familiesOf(visitor)[0]).toMatchObject({ jobs: 8, nodes, failingCount: 0, failing: [] });
});
