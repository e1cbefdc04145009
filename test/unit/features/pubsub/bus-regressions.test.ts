import { expect, test } from "vitest";
import { type ClusterNode, createPresence, createPubSub, type Presence } from "../../../../src/index.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const presenceOf = (node: ClusterNode): Presence => createPresence(createPubSub(node, { routing: "bus" }));

/** Two nodes, of which `a` has tracked "ann" in "room" for so long that it no longer repeats that. */
async function setUp(seed: string) {
  const shells = new Shells(seed);
  const [a, b] = await shells.startAll("a", "b");
  const [onA, onB] = [presenceOf(a), presenceOf(b)];
  onA.track(a.spawn(), "room", "ann");
  await shells.run(7_000);
  return { shells, a, b, onA, onB };
}

test("fetch() asks again after its own node has reconnected", async () => {
  const { shells, onB } = await setUp("reader reconnects");
  shells.network.disconnectUnnoticed("b");
  const fetched = onB.fetch("room");
  await shells.run(50);
  shells.network.reconnect("b");
  expect(Object.keys(await shells.until(fetched))).toEqual(["ann"]);
});

test("fetch() asks again a node that was still restoring its subscriptions", async () => {
  const { shells, onB } = await setUp("owner reconnects");
  shells.network.disconnect("a");
  await shells.run(50);
  shells.network.reconnect("a");
  expect(Object.keys(await shells.until(onB.fetch("room")))).toEqual(["ann"]);
});

test("the sweep returns to old topics while new ones keep coming", async () => {
  const { shells, a, b, onA, onB } = await setUp("churn");
  onB.watch("room");
  let visitors = [a.spawn(), b.spawn()] as const;
  const churn = async (seconds: number): Promise<void> => {
    for (let second = 0; second < seconds; second += 1) {
      for (const visitor of visitors) visitor.exit();
      visitors = [a.spawn(), b.spawn()];
      onA.track(visitors[0], visitors[0].pid, "visitor");
      onB.track(visitors[1], visitors[1].pid, "visitor");
      await shells.run(1_000);
    }
  };
  await churn(30);
  // The change and both its repeats are lost, but too few heartbeats for a suspicion.
  onA.track(a.spawn(), "room", "bob");
  for (const [lostMs, healedMs] of [
    [100, 850],
    [1_100, 1_900],
    [1_100, 0],
  ] as const) {
    const heal = shells.network.deafen("a", "b");
    await shells.run(lostMs);
    heal();
    await shells.run(healedMs);
  }
  expect(Object.keys(onB.list("room"))).toEqual(["ann"]);
  await churn(30);
  expect(Object.keys(onB.list("room")).sort()).toEqual(["ann", "bob"]);
});
