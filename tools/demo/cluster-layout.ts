import type { DemoCluster } from "./demo-cluster.ts";

/** Timeout for a demo step that normally takes milliseconds. */
export const DEMO_STEP_TIMEOUT_MS = 5_000;
/** Timeout for a demo step that waits for failure detection: `deadAfterMs` is 8,000 by default. */
export const FAILURE_DETECTION_TIMEOUT_MS = 20_000;

// oslo hosts the embedded bus, so the demo kills another node first.
export const OSLO_NODE_NAME = "oslo";
export const LIMA_NODE_NAME = "lima";
export const CAIRO_NODE_NAME = "cairo";
export const DELHI_NODE_NAME = "delhi";
export const PERTH_NODE_NAME = "perth";
export const ALL_NODES = [OSLO_NODE_NAME, LIMA_NODE_NAME, CAIRO_NODE_NAME, DELHI_NODE_NAME, PERTH_NODE_NAME];
/** The nodes on each side of the network partition. */
export const PARTITION_SIDE_A_NODES = [OSLO_NODE_NAME, CAIRO_NODE_NAME];
export const PARTITION_SIDE_B_NODES = [DELHI_NODE_NAME, PERTH_NODE_NAME];
/** All nodes except lima, which the demo kills. */
export const NODES_ALIVE_AFTER_CRASH = [...PARTITION_SIDE_A_NODES, ...PARTITION_SIDE_B_NODES];

/** Calls a named service from one node, and checks that the expected node replies. */
export async function callServiceAndCheckReply(
  demo: DemoCluster,
  from: string,
  name: string,
  expected: string,
): Promise<void> {
  const { nodeName, orders } = await demo.getNodeByName(from).request("call", { name });
  await demo.waitUntilCheckPasses(`${from} calls "${name}": ${nodeName} answers, order ${orders}`, 0, () =>
    nodeName === expected ? [] : [`an answer by ${expected}`],
  );
}
