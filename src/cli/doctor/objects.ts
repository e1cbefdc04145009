import type { ObjectTypeView } from "../../api/inside.ts";
import { nameOfNode } from "../../kernel/ids.ts";
import { type Finding, fail, warn } from "./finding.ts";

type HostView = ObjectTypeView["hosts"][number];

/** After this many consecutive failed starts, an object is not expected to recover by itself. */
const MAX_FAILED_STARTS = 3;
/** Time allowed for a shard handover, in addition to the time for a killed node's lease to expire. */
const HAND_OVER_MS = 5_000;

/**
 * Checks the object types of the cluster.
 *
 * @param ttlMs the TTL of leases
 */
export function checkObjects(types: readonly ObjectTypeView[], ttlMs: number): readonly Finding[] {
  return types.flatMap((view) => {
    const { hosts, missedBy, strict } = view;
    const type = JSON.stringify(view.type);
    if (hosts.length === 0)
      return warn(
        "objects",
        `No node hosts objects of type ${type}. They were called by ${missedBy.map(nameOfNode).join(", ")}.`,
        "Call node.host() with this type on some nodes, or correct its name where it is called.",
      );
    if (!hosts.some(({ ready }) => ready))
      return fail(
        "objects",
        `No node accepts objects of type ${type}.`,
        strict
          ? "Its nodes are leaving, or reach no majority of the lease servers."
          : "Its nodes are leaving. Start others.",
      );
    const longestMs = HAND_OVER_MS + (strict ? ttlMs : 0);
    return [
      ...checkStore(type, hosts),
      ...hosts.flatMap((host) => [...checkAwaited(type, host, longestMs), ...checkStarts(type, host)]),
    ];
  });
}

/** Reports each kind of failure once, because all hosts of a type share its store. */
function checkStore(type: string, hosts: readonly HostView[]): readonly Finding[] {
  return (["check", "load", "save"] as const).flatMap((request) => {
    const affected = hosts.filter(({ storeFailure }) => storeFailure?.request === request);
    const reason = affected[0]?.storeFailure?.reason;
    if (reason === undefined) return [];
    const nodes = affected.map(({ node }) => nameOfNode(node)).join(", ");
    if (request === "check")
      return fail(
        "objects",
        `The store of type ${type} cannot be used by ${nodes}: ${reason}`,
        "Correct what that error names. If the store does not answer, start it, or check its address and the network.",
      );
    return fail(
      "objects",
      `The store of type ${type} fails every ${request} of ${nodes}: ${reason}`,
      "Check whether the store is unreachable, full or read-only, and see its log.",
    );
  });
}

function checkAwaited(type: string, { awaited, node }: HostView, longestMs: number): readonly Finding[] {
  if (awaited.forMs <= longestMs) return [];
  return [
    fail(
      "objects",
      `Calls to type ${type} have waited ${Math.round(awaited.forMs / 1_000)} s for ${nameOfNode(node)} to own their objects (${awaited.shards} shards).`,
      "See the log of this node. If the previous owner hangs, stop it.",
    ),
  ];
}

function checkStarts(type: string, { failing, storeFailure }: HostView): readonly Finding[] {
  return failing.flatMap(({ byStore, key, reason, times }) => {
    if (times < MAX_FAILED_STARTS) return [];
    const object = `object ${JSON.stringify(key)} of type ${type}`;
    if (byStore !== true)
      return fail(
        "objects",
        `The ${object} could not start ${times} times in a row: ${reason}`,
        "Correct its state, or the code that loads it. The next call retries the start.",
      );
    // The finding about the store already explains these.
    if (storeFailure !== undefined) return [];
    return warn(
      "objects",
      `The store could not load the ${object} ${times} times in a row: ${reason}`,
      "The store answers now, and the next call retries the load. If that fails too, see the store's log.",
    );
  });
}
