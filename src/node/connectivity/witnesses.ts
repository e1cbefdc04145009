import { hashText } from "../../kernel/hash.ts";
import { type NodeId, nameOfNode } from "../../kernel/ids.ts";
import type { WaitOptions } from "../../runtime/waiting/waits.ts";
import { nameToken, Subjects } from "../../wire/subjects.ts";
import type { NodeCore } from "../core.ts";

/**
 * Pings one peer on each bus server.
 * @returns the subjects on which they have replied, or undefined if a reply is missing
 */
export async function pingWitnesses(
  core: NodeCore,
  wait: WaitOptions,
): Promise<readonly string[] | undefined> {
  const only = chooseWitnesses(core);
  try {
    await core.requests.submit(wait, (request) => ({ kind: "settle", request, only }));
  } catch {
    return undefined;
  }
  // The request does not wait for a peer that goes down.
  if (!only.every((node) => core.machine.isUp(node))) return undefined;
  const own = core.subjects.node(core.self);
  return only.map((node) => Subjects.withSender(own, nameToken(nameOfNode(node))));
}

/** Prefers peers that are not suspected. The choice is stable, and differs between nodes, so that no peer is pinged by all. */
function chooseWitnesses({ machine, self }: NodeCore): readonly NodeId[] {
  const best = new Map<string, { readonly id: NodeId; readonly rank: number }>();
  for (const { id, isDisconnected, serverId, state } of machine.peers()) {
    // No frame is on its way to or from a peer that the bus does not find.
    if (isDisconnected) continue;
    const rank = hashText(`${self} ${id}`) + (state === "suspect" ? 2 ** 32 : 0);
    if (rank < (best.get(serverId)?.rank ?? Number.POSITIVE_INFINITY)) best.set(serverId, { id, rank });
  }
  return [...best.values()].map(({ id }) => id);
}
