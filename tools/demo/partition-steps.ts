import {
  CAIRO_NODE_NAME,
  callServiceAndCheckReply,
  DELHI_NODE_NAME,
  DEMO_STEP_TIMEOUT_MS,
  FAILURE_DETECTION_TIMEOUT_MS,
  NODES_ALIVE_AFTER_CRASH,
  OSLO_NODE_NAME,
  PARTITION_SIDE_A_NODES,
  PARTITION_SIDE_B_NODES,
  PERTH_NODE_NAME,
} from "./cluster-layout.ts";
import type { DemoCluster, EventSeenByNode } from "./demo-cluster.ts";
import {
  checkGroupMembers,
  checkNodesUp,
  checkWhichNodeOwnsName,
  formatConflictingServices,
  formatElapsed,
  selectStatesOfNodes,
} from "./view-checks.ts";

export async function partitionNetwork(demo: DemoCluster): Promise<void> {
  const { printer } = demo;
  printer.printSection("The network is partitioned: oslo, cairo | delhi, perth.");
  printer.printInfo("All nodes share one bus, so the demo tells them to drop messages from the other side.");
  printer.printInfo("Each side only notices that the other one does not answer any more.");
  const cutAtMs = demo.now();
  await setNetworkPartition(demo, PARTITION_SIDE_A_NODES, PARTITION_SIDE_B_NODES);
  printer.printInjectedFault("cut. The other side counts as down after 8 s (deadAfterMs)");
  await demo.waitUntilCheckPasses(
    "each side sees only its own nodes, names and members",
    FAILURE_DETECTION_TIMEOUT_MS,
    (views) => [
      ...checkNodesUp(selectStatesOfNodes(views, PARTITION_SIDE_A_NODES), PARTITION_SIDE_A_NODES),
      ...checkNodesUp(selectStatesOfNodes(views, PARTITION_SIDE_B_NODES), PARTITION_SIDE_B_NODES),
      ...checkGroupMembers(selectStatesOfNodes(views, PARTITION_SIDE_A_NODES), [CAIRO_NODE_NAME]),
      ...checkGroupMembers(selectStatesOfNodes(views, PARTITION_SIDE_B_NODES), [
        DELHI_NODE_NAME,
        PERTH_NODE_NAME,
        PERTH_NODE_NAME,
      ]),
      ...checkWhichNodeOwnsName(selectStatesOfNodes(views, PARTITION_SIDE_A_NODES), "billing", undefined),
      ...checkWhichNodeOwnsName(selectStatesOfNodes(views, PARTITION_SIDE_B_NODES), "search", undefined),
    ],
    () => {
      for (const { nodeName, atMs, event } of demo.getObservedEventsOfKind("nodeDown", cutAtMs)) {
        printer.printEvent(
          atMs,
          `${nodeName}: ${event.node} is down (${event.reason}), ${formatElapsed(cutAtMs, atMs, "cut")}`,
        );
      }
    },
  );
  await serveBillingOnBothSides(demo);
}

async function serveBillingOnBothSides(demo: DemoCluster): Promise<void> {
  const { printer } = demo;
  printer.printInfo('both sides continue. In the north, "billing" is free, so cairo registers it too');
  await demo.getNodeByName(CAIRO_NODE_NAME).request("serve", { name: "billing" });
  await demo.waitUntilCheckPasses(
    '"billing" is held twice: by cairo in the north, by delhi in the south',
    DEMO_STEP_TIMEOUT_MS,
    (views) => [
      ...checkWhichNodeOwnsName(
        selectStatesOfNodes(views, PARTITION_SIDE_A_NODES),
        "billing",
        CAIRO_NODE_NAME,
      ),
      ...checkWhichNodeOwnsName(
        selectStatesOfNodes(views, PARTITION_SIDE_B_NODES),
        "billing",
        DELHI_NODE_NAME,
      ),
    ],
  );
  for (let order = 0; order < 3; order += 1)
    await demo.getNodeByName(OSLO_NODE_NAME).request("call", { name: "billing" });
  await demo.getNodeByName(PERTH_NODE_NAME).request("call", { name: "billing" });
  printer.printInfo("oslo calls cairo's three times, perth calls delhi's once");
  await demo.waitUntilCheckPasses(
    "each service counts its own orders: 3 for cairo, 2 for delhi",
    DEMO_STEP_TIMEOUT_MS,
    (views) => [
      ...checkWhichNodeOwnsName(
        selectStatesOfNodes(views, PARTITION_SIDE_A_NODES),
        "billing",
        CAIRO_NODE_NAME,
        3,
      ),
      ...checkWhichNodeOwnsName(
        selectStatesOfNodes(views, PARTITION_SIDE_B_NODES),
        "billing",
        DELHI_NODE_NAME,
        2,
      ),
    ],
  );
}

export async function healPartition(demo: DemoCluster): Promise<void> {
  const { printer } = demo;
  printer.printSection("The network heals, and a resolver decides the name clash.");
  printer.printInfo("In this demo, the service with more orders keeps the name, and gets all orders.");
  const healedAtMs = demo.now();
  await setNetworkPartition(demo, [], []);
  printer.printInfo("healed");
  await demo.waitUntilCheckPasses(
    "all four see each other again, and all members of the group",
    FAILURE_DETECTION_TIMEOUT_MS,
    (views) => [
      ...checkNodesUp(views, NODES_ALIVE_AFTER_CRASH),
      ...checkGroupMembers(views, [CAIRO_NODE_NAME, DELHI_NODE_NAME, PERTH_NODE_NAME, PERTH_NODE_NAME]),
      ...checkWhichNodeOwnsName(views, "search", CAIRO_NODE_NAME),
    ],
  );
  await demo.waitUntilCheckPasses(
    "the resolver ran once, in the whole cluster",
    DEMO_STEP_TIMEOUT_MS,
    () => {
      const runs = demo.getObservedEventsOfKind("resolving", healedAtMs).map(({ nodeName }) => nodeName);
      return runs.length === 1 ? [] : [`one run, but it ran ${runs.length} times: ${runs.join(", ")}`];
    },
    () => {
      for (const { nodeName, atMs, event } of demo.getObservedEventsOfKind("resolving", healedAtMs)) {
        const clash = `${formatConflictingServices(event.contenders)}: it kept ${event.kept}'s`;
        printer.printEvent(atMs, `${nodeName} ran it, ${formatElapsed(healedAtMs, atMs, "heal")}. ${clash}`);
      }
    },
  );
  await demo.waitUntilCheckPasses(
    "delhi's service lost, and was told why. No other service ended",
    DEMO_STEP_TIMEOUT_MS,
    () => {
      const losers = findNameConflictLosers(demo, healedAtMs)
        .map(({ nodeName, event }) => `${nodeName} to ${event.winner}`)
        .join(", ");
      return losers === "delhi to cairo" ? [] : [`delhi to lose to cairo, but these lost: ${losers}`];
    },
    () => {
      for (const { nodeName, atMs, event } of findNameConflictLosers(demo, healedAtMs)) {
        printer.printEvent(
          atMs,
          `${nodeName}: its service ended, reason ${event.reason}, winner ${event.winner}`,
        );
      }
    },
  );
  await demo.waitUntilCheckPasses(
    'all four agree: "billing" is cairo\'s, with 5 orders',
    DEMO_STEP_TIMEOUT_MS,
    (views) => checkWhichNodeOwnsName(views, "billing", CAIRO_NODE_NAME, 5),
  );
  await callServiceAndCheckReply(demo, PERTH_NODE_NAME, "billing", CAIRO_NODE_NAME);
}

function findNameConflictLosers(
  demo: DemoCluster,
  sinceMs: number,
): readonly EventSeenByNode<"serviceEnded">[] {
  return demo
    .getObservedEventsOfKind("serviceEnded", sinceMs)
    .filter(({ event }) => event.reason === "nameClash");
}

async function setNetworkPartition(
  demo: DemoCluster,
  left: readonly string[],
  right: readonly string[],
): Promise<void> {
  await Promise.all(
    demo.runningNodes.map((child) => {
      const nodes = left.includes(child.name) ? right : right.includes(child.name) ? left : [];
      return child.request("blockNodes", { nodes });
    }),
  );
}
