import type { ClusterStateByNode } from "./demo-cluster.ts";
import type { ServiceReply } from "./protocol.ts";

/* Each check returns its unmet expectations as text, one per node whose view of the cluster differs. */

export function selectStatesOfNodes(views: ClusterStateByNode, names: readonly string[]): ClusterStateByNode {
  return new Map([...views].filter(([name]) => names.includes(name)));
}

/** Checks that every node sees exactly the expected nodes, all of them up. */
export function checkNodesUp(views: ClusterStateByNode, expected: readonly string[]): string[] {
  const wanted = [...expected].sort().join(" up, ");
  return [...views].flatMap(([nodeName, view]) => {
    const seen = Object.entries(view.nodes).map(([node, state]) => `${node} ${state}`);
    const shown = seen.sort().join(", ");
    return shown === `${wanted} up` ? [] : [`${nodeName} to see ${wanted} up, but it sees ${shown}`];
  });
}

/** @param node the node that should hold the name, or undefined if the name should be free */
export function checkWhichNodeOwnsName(
  views: ClusterStateByNode,
  name: string,
  node: string | undefined,
  orders?: number,
): string[] {
  return [...views].flatMap(([nodeName, view]) => {
    const holder = view.names[name];
    if (holder?.node === node && (orders === undefined || holder?.orders === orders)) return [];
    return [
      `${nodeName} to see ${name} on ${node ?? "no node"}${orders === undefined ? "" : ` with ${orders} orders`}, but it sees ${JSON.stringify(holder)}`,
    ];
  });
}

export function checkGroupMembers(views: ClusterStateByNode, nodes: readonly string[]): string[] {
  const wanted = [...nodes].sort().join(", ");
  return [...views].flatMap(([nodeName, view]) => {
    const { workers = [] } = view.groups;
    const members = workers.join(", ");
    return members === wanted ? [] : [`${nodeName} to see members on ${wanted}, but it sees ${members}`];
  });
}

/** Checks that each of the nodes observed a matching event exactly once. */
export function checkEachNodeSawEventOnce<S>(
  seen: readonly { readonly nodeName: string; readonly event: S }[],
  what: string,
  nodes: readonly string[],
  matches: (event: S) => boolean,
): string[] {
  return nodes.flatMap((node) => {
    const times = seen.filter(({ nodeName, event }) => nodeName === node && matches(event)).length;
    return times === 1 ? [] : [`${node} to see ${what} once, but it did so ${times} times`];
  });
}

export function formatConflictingServices(replies: readonly ServiceReply[]): string {
  return replies.map(({ nodeName, orders }) => `${nodeName}'s with ${orders}`).join(" against ");
}

export function formatElapsed(fromMs: number, atMs: number, what: string): string {
  return `${Math.round(atMs - fromMs)} ms after the ${what}`;
}
