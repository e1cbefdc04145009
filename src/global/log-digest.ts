import { hashNumber, rendezvousWeight } from "../kernel/hash.ts";
import type { NodeId } from "../kernel/ids.ts";
import type { NameContext } from "./context.ts";

export interface LogPosition {
  readonly node: NodeId;
  readonly position: number;
}

/** How far a node has applied the logs: some are listed, and the digest stands for those of all other nodes that stay. */
export interface AppliedLogs {
  readonly positions: readonly LogPosition[];
  readonly digest: number;
}

export interface LogOwner {
  readonly id: NodeId;
  readonly hash: number;
  readonly status: "joining" | "active" | "leaving";
}

/** A digest is the sum of these terms, modulo 2³². Empty logs and leaving nodes add nothing, because not every node knows them. */
export function digestTerm({ hash, status }: Omit<LogOwner, "id">, position: number): number {
  return position === 0 || status === "leaving" ? 0 : rendezvousWeight(hashNumber(position), hash);
}

export function digestOfLogs(log: NameContext["log"], owners: Iterable<LogOwner>): number {
  let digest = 0;
  for (const owner of owners) digest = (digest + digestTerm(owner, log.positionOf(owner.id))) >>> 0;
  return digest;
}

/**
 * Describes this node's logs to a leaving node. It lists those on which the two may disagree: this node's own, those that have
 * changed since `sinceMs`, and those of suspected nodes, which may not have answered the leaving node.
 */
export function describeLogs(
  { log, node }: NameContext,
  peers: readonly (LogOwner & { readonly changedAtMs: number })[],
  sinceMs: number,
): AppliedLogs {
  const listed = [node.self];
  const quiet: LogOwner[] = [];
  for (const peer of peers) {
    if (peer.changedAtMs < sinceMs && !node.isSuspect(peer.id)) quiet.push(peer);
    else listed.push(peer.id);
  }
  const positions = listed.map((id) => ({ node: id, position: log.positionOf(id) }));
  return { positions, digest: digestOfLogs(log, quiet) };
}
