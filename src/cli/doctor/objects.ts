import { nameOfNode } from "../../kernel/ids.ts";
import type { ObjectTypeView } from "../../node/overview.ts";
import { type Finding, fail, warn } from "./finding.ts";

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
    return hosts.flatMap(({ awaited, failing, node }) => [
      ...(awaited.forMs <= longestMs
        ? []
        : [
            fail(
              "objects",
              `Calls to type ${type} have waited ${Math.round(awaited.forMs / 1_000)} s for ${nameOfNode(node)} to own their objects (${awaited.shards} shards).`,
              "See the log of this node. If the previous owner hangs, stop it.",
            ),
          ]),
      ...failing
        .filter(({ times }) => times >= MAX_FAILED_STARTS)
        .map(({ key, reason, times }) =>
          fail(
            "objects",
            `The object ${JSON.stringify(key)} of type ${type} could not start ${times} times in a row: ${reason}`,
            "Correct its state, or the code that loads it. The next call retries the start.",
          ),
        ),
    ]);
  });
}
