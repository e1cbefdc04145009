import { expect } from "vitest";
import type { NodeId } from "../../../src/kernel/ids.ts";
import { type ClusterMessage, clusterMessages } from "../../../src/machine/protocol.ts";
import { retainedBy } from "../retained.ts";
import { nodeNamed } from "./entries.ts";
import { ARBITER_TIMEOUT_MS, NameNode, type NodeOptions } from "./name-node.ts";

export const TICK_MS = 100;

/** State that may remain when no names are registered: peers, the log, and bounded caches. */
const SKIPPED = [
  "Replication",
  "ArbiterMembership.#peers",
  "ArbiterMembership.#unapplied",
  "RecentEnds",
  "SeenClashes",
  "RemoteCommands.#incoming[].withdrawable",
  "AnswerCache",
];
/** State that is kept for a down node, in case it returns. */
const FOR_DOWN_NODES = [
  "LogComparison",
  "RemoteCommands.#incomingFromDown",
  "RemoteCommands.#abandonedAtDown",
];
/** Tables with one row per peer. */
const PER_PEER = [
  "NameTable.#owners",
  "RemoteCommands.#incoming",
  "LocalCommands.remoteWrites",
  "Claimer.#timedOutAtMs",
];

interface Frame {
  readonly from: NameNode;
  readonly to: NameNode;
  readonly message: ClusterMessage;
}

/**
 * Three nodes whose messages arrive at once and in order, unless the test pauses or drops them. Declare it with
 * `using`: at the end of the test it checks that the nodes agree, and that no state is left once all processes have
 * exited.
 */
export class NameCluster implements Disposable {
  readonly a: NameNode;
  readonly b: NameNode;
  readonly c: NameNode;
  nodes: NameNode[];
  nowMs = 1_000;
  /** Every message that was sent, also the lost ones. */
  readonly sent: Frame[] = [];
  loses: (frame: Frame) => boolean = () => false;
  #inFlight: Frame[] = [];
  #paused: { readonly from: NameNode; readonly to: NameNode | undefined }[] = [];

  constructor(options: NodeOptions = {}) {
    this.a = new NameNode(nodeNamed("a"), this, options);
    this.b = new NameNode(nodeNamed("b"), this, options);
    this.c = new NameNode(nodeNamed("c"), this, options);
    this.nodes = [this.a, this.b, this.c];
    this.heal();
    this.sent.length = 0;
  }

  /** Returns a name whose arbiter is this node. */
  nameAt(arbiter: NameNode, prefix = "name"): string {
    for (let number = 0; ; number += 1) {
      const name = `${prefix}${number}`;
      if (arbiter.scope.names.membership.arbitersOf(name, new Set())[0] === arbiter.id) return name;
    }
  }

  holders(name: string) {
    return this.nodes.map((node) => node.holder(name));
  }

  count(kind: ClusterMessage["kind"]): number {
    return this.sent.filter(({ message }) => message.kind === kind).length;
  }

  /** Keeps a node's messages in flight until `resume`: those to one node, or all. */
  pause(from: NameNode, to?: NameNode): void {
    this.#paused.push({ from, to });
  }

  /** Delivers the paused messages of one node, or of all. */
  resume(from?: NameNode): void {
    this.#paused = this.#paused.filter((link) => from !== undefined && link.from !== from);
    this.flow();
  }

  /** Drops the next message of this kind. */
  loseNext(kind: ClusterMessage["kind"]): void {
    this.loses = ({ message }) => {
      if (message.kind === kind) this.loses = () => false;
      return message.kind === kind;
    };
  }

  /** The node and the given peers declare each other down. */
  isolate(node: NameNode, peers = this.nodes.filter((other) => other !== node)): void {
    for (const peer of peers) {
      this.#inFlight = this.#inFlight.filter(
        ({ from, to }) => !(from === node && to === peer) && !(from === peer && to === node),
      );
      for (const [observer, { id }] of [
        [node, peer],
        [peer, node],
      ] as const) {
        observer.gone.add(id);
        observer.step((nowMs) =>
          observer.scope.peerDown(id, { kind: "nodeDown", node: id, cause: "silent" }, nowMs),
        );
      }
    }
    this.flow();
  }

  kill(node: NameNode): void {
    this.nodes = this.nodes.filter((other) => other !== node);
    this.isolate(node);
  }

  /** Connects the given nodes, or all nodes, to each other. */
  heal(nodes = this.nodes): void {
    for (const node of nodes) {
      for (const { id } of nodes) {
        if (id === node.id || node.scope.log.follows(id)) continue;
        node.gone.delete(id);
        node.step((nowMs) => node.scope.peerUp(id, nowMs));
      }
    }
    this.flow();
  }

  /** Advances the time, with a tick and a heartbeat after each step. */
  run(ms: number, stepMs = TICK_MS): void {
    for (let leftMs = ms; leftMs > 0; leftMs -= stepMs) {
      this.nowMs += Math.min(leftMs, stepMs);
      for (const node of this.nodes)
        node.act((nowMs) => {
          node.fetcher.tick(nowMs);
          node.scope.tick(nowMs);
        });
      for (const from of this.nodes) {
        for (const to of this.nodes) {
          if (this.#isPaused(from, to) || !from.scope.log.follows(to.id)) continue;
          to.act((nowMs) =>
            to.scope.log.beat(from.id, from.scope.position, from.scope.digestOf(from.id), nowMs),
          );
        }
      }
    }
  }

  post(from: NameNode, address: NodeId | undefined, message: ClusterMessage): void {
    for (const to of this.nodes) {
      if ((address ?? to.id) !== to.id || !from.scope.log.follows(to.id)) continue;
      const frame = { from, to, message };
      this.sent.push(frame);
      if (!this.loses(frame)) this.#inFlight.push(frame);
    }
  }

  flow(): void {
    for (;;) {
      const index = this.#inFlight.findIndex(({ from, to }) => !this.#isPaused(from, to));
      const [frame] = index < 0 ? [] : this.#inFlight.splice(index, 1);
      if (frame === undefined) return;
      for (const message of clusterMessages.decodeAll(clusterMessages.encode(frame.message)))
        frame.to.receive(frame.from.id, message);
    }
  }

  /** Ends all faults, resolves all name conflicts with the default verdict, and waits for every timeout. */
  settle(): void {
    this.loses = () => false;
    for (const node of this.nodes) node.suspects.clear();
    this.resume();
    this.heal();
    for (let round = 0; round < 12; round += 1) {
      for (const node of this.nodes) while (node.clashes.length > 0) node.resolve({ kind: "failed" });
      this.run(ARBITER_TIMEOUT_MS / 4, ARBITER_TIMEOUT_MS / 4);
    }
  }

  [Symbol.dispose](): void {
    this.settle();
    this.#expectAgreement();
    for (const node of this.nodes) for (const pid of [...node.alive]) node.exit(pid);
    this.run(TICK_MS);
    this.sent.length = 0;
    this.run(2 * ARBITER_TIMEOUT_MS, ARBITER_TIMEOUT_MS);
    expect(
      this.sent.map(({ message }) => message.kind),
      "messages of an idle cluster",
    ).toEqual([]);
    for (const node of this.nodes) this.#expectNothingLeft(node);
  }

  #expectAgreement(): void {
    const [first] = this.nodes;
    for (const node of this.nodes) {
      const listed = [...node.table.list()];
      expect(new Set(listed)).toEqual(new Set(first?.table.list()));
      expect(node.watched).toEqual(new Map(listed.map(({ name, pid, meta }) => [name, { pid, meta }])));
      expect(node.table.count()).toBe(listed.length);
      for (const { id, alive } of this.nodes) {
        const own = listed.filter((registration) => registration.node === id);
        expect([node.table.count(id), node.table.sizeOf(id)]).toEqual([own.length, own.length]);
        expect(own.filter(({ pid }) => !alive.has(pid))).toEqual([]);
      }
      expect(node.requests.filter((each) => each.outcome === "pending" && !each.isAbandoned)).toEqual([]);
    }
  }

  #expectNothingLeft({ budgets, gone, resolvers, scope, table }: NameNode): void {
    const counts = { ...scope.names.sizes, names: table.count(), resolvers: resolvers.size };
    const bytes = { tables: budgets.tables.used, served: budgets.served.used, held: budgets.logs.held.used };
    expect(Object.entries({ ...counts, ...bytes }).filter(([, count]) => count !== 0)).toEqual([]);
    const skipped = gone.size > 0 ? [...SKIPPED, ...FOR_DOWN_NODES] : SKIPPED;
    expect(retainedBy(scope.names, skipped).filter((field) => !PER_PEER.includes(field))).toEqual([]);
  }

  #isPaused(from: NameNode, to: NameNode): boolean {
    return this.#paused.some((link) => link.from === from && (link.to ?? to) === to);
  }
}
