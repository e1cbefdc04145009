import type { NodeId } from "../kernel/ids.ts";

/** Failure-detection state of a peer that is up or suspected. Times are on the observed clock. */
export interface Peer {
  readonly id: NodeId;
  readonly name: string;
  /** The protocol version agreed with the peer. */
  readonly version: number;
  scopes: readonly string[];
  scopesRevision: number;
  /** The peer's bus server at its last hello, or "" if unknown. */
  serverId: string;
  /** True if the peer checked before starting that no other node with its name was alive. */
  replaces: boolean;
  /** An earlier incarnation that this peer replaced and blocks, but that has been heard since and so is still alive. */
  blockedPredecessor: NodeId | undefined;
  /** The peer's advertised heartbeat interval. */
  beatMs: number;
  heardAtMs: number;
  /** Number of this node's bus connection on which the peer was last heard. */
  heardOnConnection: number;
  suspect: boolean;
  /** When the suspected peer was last asked to respond. */
  askedAtMs: number;
  /** Consecutive "no responders" replies since the peer was last heard. */
  failedProbes: number;
  evidence: DisconnectEvidence | undefined;
  /** True if a new node with the same name claims to have replaced this peer, which has not been heard since. */
  maybeReplaced: boolean;
  /** When the peer was last probed because of `evidence` or `maybeReplaced`. */
  probedAtMs: number;
}

/** Evidence that a peer is disconnected. Created by two "no responders" replies or an advisory, and cleared by any frame. */
export interface DisconnectEvidence {
  readonly sinceMs: number;
  probeFailedAtMs: number;
  /** True if peers on other bus servers than this node's disconnected together, so the bus may be at fault. */
  busFault: boolean;
  /** True if the grace period has ended, and only a fresh "no responders" is needed to declare the peer down. */
  graceExpired: boolean;
  /** True if a bus advisory reported the disconnect. */
  hasAdvisory: boolean;
  rumoursLeft: number;
  rumourAtMs: number;
}
