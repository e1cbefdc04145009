import {
  ALL_NODES,
  CAIRO_NODE_NAME,
  callServiceAndCheckReply,
  DELHI_NODE_NAME,
  DEMO_STEP_TIMEOUT_MS,
  LIMA_NODE_NAME,
  OSLO_NODE_NAME,
  PERTH_NODE_NAME,
} from "./cluster-layout.ts";
import { killNodeRunningBroker, killOneNode } from "./crash-steps.ts";
import type { DemoCluster } from "./demo-cluster.ts";
import { RequestError } from "./node-process.ts";
import { healPartition, partitionNetwork } from "./partition-steps.ts";
import type { NodeStartupConfig } from "./protocol.ts";
import { checkGroupMembers, checkNodesUp, checkWhichNodeOwnsName } from "./view-checks.ts";

/** Runs all steps of the demo. Rejects with `DemoStepError` at the first step that fails. */
export async function runDemoSteps(demo: DemoCluster, setup: Omit<NodeStartupConfig, "name">): Promise<void> {
  await startNodes(demo, setup);
  await registerServiceNames(demo);
  await joinGroups(demo);
  await killOneNode(demo);
  await partitionNetwork(demo);
  await healPartition(demo);
  if ("port" in setup.bus) await killNodeRunningBroker(demo);
}

async function startNodes(demo: DemoCluster, setup: Omit<NodeStartupConfig, "name">): Promise<void> {
  const { printer } = demo;
  printer.printSection("Five nodes start, each in its own OS process.");
  const start = async (name: string): Promise<void> => {
    const { osPid } = await demo.startNode({ ...setup, name });
    printer.printInfo(
      `${name} is up: OS process ${osPid}${name === OSLO_NODE_NAME && "port" in setup.bus ? ", which hosts the bus for all" : ""}`,
    );
  };
  await start(OSLO_NODE_NAME);
  await Promise.all([LIMA_NODE_NAME, CAIRO_NODE_NAME, DELHI_NODE_NAME, PERTH_NODE_NAME].map(start));
  await demo.waitUntilCheckPasses("each of the five sees all five", DEMO_STEP_TIMEOUT_MS, (views) =>
    checkNodesUp(views, ALL_NODES),
  );
}

async function registerServiceNames(demo: DemoCluster): Promise<void> {
  const { printer } = demo;
  printer.printSection("They register names, and call each other by name.");
  await demo.getNodeByName(LIMA_NODE_NAME).request("serve", { name: "billing" });
  printer.printInfo('lima registers "billing"');
  await demo.getNodeByName(CAIRO_NODE_NAME).request("serve", { name: "search" });
  printer.printInfo('cairo registers "search"');
  printer.printInfo('delhi and perth both register "leader", at the same time');
  const leader = await raceToRegisterName(demo, "leader", [DELHI_NODE_NAME, PERTH_NODE_NAME]);
  await demo.waitUntilCheckPasses(
    "all five agree who holds the three names",
    DEMO_STEP_TIMEOUT_MS,
    (views) => [
      ...checkWhichNodeOwnsName(views, "billing", LIMA_NODE_NAME),
      ...checkWhichNodeOwnsName(views, "search", CAIRO_NODE_NAME),
      ...checkWhichNodeOwnsName(views, "leader", leader),
    ],
  );
  await callServiceAndCheckReply(demo, OSLO_NODE_NAME, "billing", LIMA_NODE_NAME);
  await demo.getNodeByName(DELHI_NODE_NAME).request("standBy", { name: "billing" });
  printer.printInfo('delhi waits until "billing" is free, to register it then');
}

/** Registers one name on several nodes at once, and checks that one succeeds and the others get NameTakenError. */
async function raceToRegisterName(
  demo: DemoCluster,
  name: string,
  nodeNames: readonly string[],
): Promise<string> {
  const results = await Promise.allSettled(
    nodeNames.map((nodeName) => demo.getNodeByName(nodeName).request("serve", { name })),
  );
  const winners = nodeNames.filter((_, index) => results[index]?.status === "fulfilled");
  const refused = results.filter(
    (each) =>
      each.status === "rejected" && each.reason instanceof RequestError && each.reason.code === "NAME_TAKEN",
  );
  const claim = `${winners.join(", ")} got it; the other was told NameTakenError`;
  const hasOneWinner = winners.length === 1 && refused.length === nodeNames.length - 1;
  await demo.waitUntilCheckPasses(claim, 0, () =>
    hasOneWinner ? [] : [`one winner among ${JSON.stringify(results)}`],
  );
  return winners[0] ?? "nobody";
}

async function joinGroups(demo: DemoCluster): Promise<void> {
  const { printer } = demo;
  printer.printSection("Processes join a group, and one message reaches all of them.");
  const memberNodes = [LIMA_NODE_NAME, CAIRO_NODE_NAME, DELHI_NODE_NAME, PERTH_NODE_NAME, PERTH_NODE_NAME];
  const pids = await Promise.all(
    memberNodes.map((nodeName) => demo.getNodeByName(nodeName).request("join", { group: "workers" })),
  );
  printer.printInfo('five processes join "workers": one each on lima, cairo and delhi, two on perth');
  await demo.waitUntilCheckPasses("all five see the same five members", DEMO_STEP_TIMEOUT_MS, (views) =>
    checkGroupMembers(views, memberNodes),
  );
  const message = "prices have changed";
  const count = await demo.getNodeByName(OSLO_NODE_NAME).request("publish", { group: "workers", message });
  printer.printInfo(`oslo publishes ${JSON.stringify(message)} to ${count} members`);
  await demo.waitUntilCheckPasses("each of the five members got it, once", DEMO_STEP_TIMEOUT_MS, () => {
    const receivers = demo.getObservedEventsOfKind("received").map(({ event }) => event.pid);
    return pids.flatMap((pid) => {
      const times = receivers.filter((receiver) => receiver === pid).length;
      return times === 1 ? [] : [`${pid} got it ${times} times`];
    });
  });
}
