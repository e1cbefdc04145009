import assert from "node:assert/strict";
import { test } from "vitest";
import type { ClusterNode, Resolver } from "../../../src/index.ts";
import { Cluster, failureDetection, type Model } from "./cluster.ts";
import { GroupModel } from "./groups.ts";
import { NameModel } from "./names.ts";
import { Scopes } from "./scopes.ts";
import { runSequences } from "./sequence.ts";
import { Watches } from "./watches.ts";

const keepLowestPid: Resolver = ({ contenders }) => ({
  keep: contenders.map(({ pid }) => pid).reduce((lowest, pid) => (pid < lowest ? pid : lowest)),
  losers: "notify",
});

/** Names and groups run together, because they share the log of their scope. */
function replicationModel(cluster: Cluster, onVerified: (node: ClusterNode) => void): Model {
  const scopes = new Scopes(cluster);
  const watches = new Watches(cluster);
  const names = new NameModel(cluster, scopes, watches);
  const groups = new GroupModel(cluster, scopes, watches);
  return {
    operations: [
      ...names.operations,
      ...groups.operations,
      [3, () => watches.closeOne()],
      [1, () => cluster.abort()],
      [2, () => cluster.exit()],
    ],
    onStart: (node) => scopes.open(node),
    onChange: () => names.onChange(),
    verify(node) {
      for (const model of [names, groups, watches]) model.verify(node);
      // The checksum in heartbeats would repair a wrongly applied operation, and so hide it.
      assert.equal(node.stats().cluster["tables.digestMismatches"], 0);
      onVerified(node);
    },
  };
}

test.each([
  { counter: "repairs", limits: {}, repairMs: undefined },
  // A lost chunk is requested again only after the time that a slow link would need for it.
  { counter: "snapshots", limits: { logBytes: 1_024, watchQueue: 2 }, repairMs: 4_000 },
])("names and groups match their models, with repeated $counter", async ({ counter, limits, repairMs }) => {
  let most = 0;
  const count = (node: ClusterNode): void => {
    most = Math.max(most, node.stats().cluster[`tables.${counter}`] ?? 0);
  };
  await runSequences(
    Cluster,
    { seeds: 3, options: { failureDetection, limits, resolve: keepLowestPid } },
    (cluster) => cluster.run({ ...replicationModel(cluster, count), repairMs }),
  );
  assert(most >= 2, `No node had two ${counter}`);
});
