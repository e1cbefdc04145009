import type { NameContext, NameEffect } from "../../../src/global/context.ts";
import type { NameMessage } from "../../../src/global/messages.ts";
import type { NodeId } from "../../../src/kernel/ids.ts";
import { nodeNamed, RecordedTable, stampAt } from "./entries.ts";

/** A fake context for testing one name component alone: a name table, live peers, and a record of sent messages. */
export class FakeNameContext implements NameContext {
  readonly recorded = new RecordedTable();
  readonly sent: [NodeId, NameMessage][] = [];
  readonly effects: NameEffect[] = [];
  readonly suspects = new Set<NodeId>();
  readonly gone = new Set<NodeId>();
  readonly table = this.recorded.table;
  nowMs = 0;
  readonly limits = { arbiterTimeoutMs: 3_000, resolverMs: 1_000, namesPerNode: 1_000 };
  readonly counts = {
    ...{ clashes: 0, resolverRuns: 0, resolverFailures: 0, resolverTimeouts: 0 },
    ...{ pins: 0, purged: 0, refused: 0, granted: 0 },
  };
  readonly node: NameContext["node"];
  readonly log: NameContext["log"];

  constructor(self: NodeId = nodeNamed("s")) {
    this.node = {
      self,
      isAlive: () => true,
      isSuspect: (node) => this.suspects.has(node),
      isGone: (node) => this.gone.has(node),
      roundTripMs: () => 0,
      resumedAtMs: () => 0,
      isStarting: () => false,
      busConnected: () => true,
      nextStamp: () => stampAt(1),
    };
    this.log = {
      scope: "default",
      positionOf: (owner) => this.recorded.positions.get(owner) ?? 0,
      isSynced: () => true,
      follows: (node) => node !== self,
      write: () => 0,
    };
  }

  emit(effect: NameEffect): void {
    this.effects.push(effect);
  }

  send(to: NodeId, message: NameMessage): void {
    this.sent.push([to, message]);
  }

  /** Returns the messages sent to a node. */
  sentTo(node: NodeId): NameMessage[] {
    return this.sent.filter(([to]) => to === node).map(([, message]) => message);
  }
}

/** A stub claimer for arbiter tests. It reports every claim as open and never waits for an unknown holder. */
export const OPEN_CLAIMS = { isOpen: () => true, hasUnknownHolder: () => false };
