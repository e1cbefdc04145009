import { expect, test } from "vitest";
import { MachineCluster } from "../../support/clusters/machine-cluster.ts";

/** The test's running time grows with the square of the node count. */
const NODES = 40;
const NAMES_EACH = 5;

const nodeNames = Array.from({ length: NODES }, (_, index) => `n${index}`);
const namesOf = (node: number) => Array.from({ length: NAMES_EACH }, (_, index) => `name-${node}-${index}`);

test(`${NODES} nodes with ${NAMES_EACH} names each agree on every name`, () => {
  const cluster = new MachineCluster({ seed: "many nodes" });
  const nodes = cluster.startMany(nodeNames);
  const asked = nodes.flatMap((node, index) => {
    const pid = node.spawn();
    return namesOf(index).map((name) => ({ node, name, pid, request: node.register(name, pid) }));
  });
  cluster.runUntil(() => asked.every(({ node, request }) => node.answers.has(request)), 60_000);
  cluster.run(1_000);
  expect(new Set(asked.map(({ node, request }) => node.answers.get(request)?.kind))).toEqual(
    new Set(["registration"]),
  );
  for (const node of nodes) {
    expect(node.machine.names("default")?.count()).toBe(asked.length);
    expect(asked.filter(({ name, pid }) => node.holder(name) !== pid)).toEqual([]);
  }
  expect(cluster.clashes).toEqual([]);
});
