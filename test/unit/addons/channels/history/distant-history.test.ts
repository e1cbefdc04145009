import { expect, test } from "vitest";
import { History } from "../../../../../src/addons/channels/history/history.ts";
import type { ClusterNode } from "../../../../../src/api/cluster-node.ts";
import { partsOf } from "../../../../../src/api/running-node.ts";
import { exposeGauges } from "../../../../../src/kernel/telemetry/gauges.ts";
import { times } from "../../../../support/clusters/distant-nodes.ts";
import { Shells } from "../../../../support/clusters/shells.ts";
import { feedParts, owner } from "../feed-parts.ts";

const limits = { historyBytes: 262_144, historyMs: 600_000, historyQueueBytes: 16_777_216 };

test("a node reads a full channel history over a slow link without transferring it many times", async () => {
  const shells = new Shells("slow history");
  const link = shells.network.linkServers("east", "west", { delayMs: 250, bytesPerSecond: 64_000 });
  const start = (name: string) => shells.start(name, { bus: shells.network.bus(name, { serverId: name }) });
  const open = (node: ClusterNode): History => {
    const history = new History({
      ...feedParts(node, shells.clock),
      name: "test",
      store: undefined,
      limits,
      random: () => node.name,
    });
    exposeGauges(partsOf(node).core, (gauges) => history.appender.readGauges(gauges));
    return history;
  };
  const [east, west] = [await start("east"), await start("west")];
  const writer = open(east);
  const text = JSON.stringify({ text: "x".repeat(10_000) });
  await shells.until(Promise.all(times(24, () => writer.append("room 0", "said", text))));
  const reader = open(west);
  await shells.run(30_000);
  const before = link.sentBytes;
  const events: string[] = [];
  const subscription = reader.subscribe("room 0", "unknown", {
    owner,
    push: (event) => void events.push(event),
  });
  await shells.until(Promise.resolve(subscription.ready));
  subscription.start();
  await shells.run(40_000);
  subscription.leave();
  expect(events).toEqual(["reset"]);
  // The log of 240 KB crosses the link, but only a few times.
  expect(link.sentBytes - before).toSatisfy((bytes: number) => bytes > 240_000 && bytes < 1_000_000);
});
