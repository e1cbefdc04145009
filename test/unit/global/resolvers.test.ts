import { expect, test } from "vitest";
import { NameCluster } from "./name-cluster.ts";

const OWN = 7;

/** Makes "x" clash, and returns the resolver that node a is asked to run. */
function resolverInClash(cluster: NameCluster): number | undefined {
  cluster.isolate(cluster.b);
  cluster.run(1);
  cluster.b.hold("x");
  cluster.heal();
  return cluster.a.clashes[0]?.resolver;
}

test.each(["a", "c"] as const)("registering a name again from node %s keeps its resolver", (caller) => {
  using cluster = new NameCluster();
  const pid = cluster.a.hold("x", { resolver: OWN });
  expect(cluster[caller].register("x", pid, { meta: "again" }).outcome).toBe("registration");
  expect([...cluster.a.resolvers]).toEqual([OWN]);
  expect(resolverInClash(cluster)).toBe(OWN);
});

test("an update keeps the resolver", () => {
  using cluster = new NameCluster();
  cluster.a.hold("x", { resolver: OWN });
  cluster.a.update("x", 1);
  expect(resolverInClash(cluster)).toBe(OWN);
});

test("registering again with another resolver replaces the first", () => {
  using cluster = new NameCluster();
  const { a } = cluster;
  a.register("x", a.hold("x", { resolver: 1 }), { resolver: OWN });
  expect([...a.resolvers]).toEqual([OWN]);
  expect(resolverInClash(cluster)).toBe(OWN);
});

test("a name's resolver precedes the scope's, which replaces an earlier one", () => {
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
  ["a release", ({ a }) => a.unregister("x")],
  ["an exit", ({ a }) => a.exit(a.holder("x") ?? a.spawn())],
  ["a local takeover", ({ a }) => a.hold("x", { takeover: true })],
  ["a remote takeover", ({ b }) => b.hold("x", { takeover: true })],
  ["a local transfer", ({ a }) => a.transfer("x", a.spawn())],
  ["a remote transfer", ({ a, b }) => a.transfer("x", b.spawn())],
])("%s ends the resolver with its registration", (_how, end) => {
  using cluster = new NameCluster();
  cluster.a.hold("x", { resolver: OWN });
  end(cluster);
  expect([...cluster.a.resolvers]).toEqual([]);
});

test("a refused or abandoned registration forgets its resolver, and not the holder's", () => {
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
