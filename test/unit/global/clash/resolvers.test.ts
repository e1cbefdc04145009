import { expect, test } from "vitest";
import { NameCluster } from "../name-cluster.ts";

const OWN = 7;

/** Causes a conflict over the name "x", and returns the resolver that node a is asked to run. */
function resolverInClash(cluster: NameCluster): number | undefined {
  cluster.isolate(cluster.b);
  cluster.run(1);
  cluster.b.hold("x");
  cluster.heal();
  return cluster.a.clashes[0]?.resolver;
}

test.each([
  ["the holder's node", "a"],
  ["another node", "c"],
] as const)("a name keeps its clash resolver when %s registers it again", (_label, caller) => {
  using cluster = new NameCluster();
  const pid = cluster.a.hold("x", { resolver: OWN });
  expect(cluster[caller].register("x", pid, { meta: "again" }).outcome).toBe("registration");
  expect([...cluster.a.resolvers]).toEqual([OWN]);
  expect(resolverInClash(cluster)).toBe(OWN);
});

test("a metadata update keeps the name's clash resolver", () => {
  using cluster = new NameCluster();
  cluster.a.hold("x", { resolver: OWN });
  cluster.a.update("x", 1);
  expect(resolverInClash(cluster)).toBe(OWN);
});

test("registering a name again with another clash resolver replaces the first", () => {
  using cluster = new NameCluster();
  const { a } = cluster;
  a.register("x", a.hold("x", { resolver: 1 }), { resolver: OWN });
  expect([...a.resolvers]).toEqual([OWN]);
  expect(resolverInClash(cluster)).toBe(OWN);
});

test("a clash resolver set for one name takes priority over the namespace's resolver", () => {
  for (const [resolver, expected] of [
    [OWN, OWN],
    [0, 2],
  ] as const) {
    using cluster = new NameCluster();
    const { a } = cluster;
    a.resolvers.add(1).add(2);
    for (const scopeResolver of [1, 2, 2]) a.scope.names.useResolver(scopeResolver);
    expect([...a.resolvers]).toEqual([2]);
    a.hold("x", { resolver });
    expect(resolverInClash(cluster)).toBe(expected);
    a.scope.names.useResolver(0);
  }
});

test.each<[string, (cluster: NameCluster) => unknown]>([
  ["the name is released", ({ a }) => a.unregister("x")],
  ["the holder exits", ({ a }) => a.exit(a.holder("x") ?? a.spawn())],
  ["a takeover on the same node", ({ a }) => a.hold("x", { takeover: true })],
  ["a takeover by another node", ({ b }) => b.hold("x", { takeover: true })],
  ["a transfer to another node", ({ a, b }) => a.transfer("x", b.spawn())],
])("a clash resolver is removed when its name registration ends: %s", (_how, end) => {
  using cluster = new NameCluster();
  cluster.a.hold("x", { resolver: OWN });
  end(cluster);
  expect([...cluster.a.resolvers]).toEqual([]);
});

test("a refused or cancelled register request leaves the current holder's clash resolver in place", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  a.hold("x", { resolver: OWN });
  expect(a.register("x", a.spawn(), { resolver: 1 }).outcome).toBe("NAME_TAKEN");
  cluster.pause(b);
  const [running, queued] = [2, 3].map((resolver) => a.register(cluster.nameAt(b), a.spawn(), { resolver }));
  queued?.abandon();
  running?.abandon();
  expect([...a.resolvers]).toEqual([OWN]);
});
