import type { DemoCluster } from "./demo-cluster.ts";

/** Timeout for a demo step that normally takes milliseconds. */
export const STEP_TIMEOUT_MS = 5_000;
/** Timeout for a demo step that waits for failure detection: `deadAfterMs` is 8,000 by default. */
export const FAILURE_DETECTION_TIMEOUT_MS = 20_000;

// oslo hosts the embedded bus, so the demo kills another node first.
export const OSLO_NODE = "oslo";
export const LIMA_NODE = "lima";
export const CAIRO_NODE = "cairo";
export const DELHI_NODE = "delhi";
export const PERTH_NODE = "perth";
export const ALL_NODES = [OSLO_NODE, LIMA_NODE, CAIRO_NODE, DELHI_NODE, PERTH_NODE];
/** The nodes on each side of the network partition. */
export const NORTH_PARTITION_NODES = [OSLO_NODE, CAIRO_NODE];
export const SOUTH_PARTITION_NODES = [DELHI_NODE, PERTH_NODE];
/** All nodes except lima, which the demo kills. */
export const SURVIVING_NODES = [...NORTH_PARTITION_NODES, ...SOUTH_PARTITION_NODES];

/** Calls a named service from one node, and checks that the expected node replies. */
export async function callService(
  demo: DemoCluster,
  from: string,
  name: string,
  expected: string,
): Promise<void> {
  const { nodeName, orders } = await demo.node(from).request("call", { name });
  await demo.verify(`${from} calls "${name}": ${nodeName} answers, order ${orders}`, 0, () =>
    nodeName === expected ? [] : [`an answer by ${expected}`],
  );
}
