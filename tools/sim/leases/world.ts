import { fraction, type Random, SeededRandom } from "../../../src/kernel/random.ts";
import type { LeaseEffect } from "../../../src/lease/quorum/types.ts";
import type { LeaseReply } from "../../../src/lease/requests.ts";
import { DEFAULT_LEASE_SETTINGS, type LeaseSettings } from "../../../src/lease/settings.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import { SimLeaseNode } from "./node.ts";
import type { LeaseFault } from "./plan.ts";
import { SimLeaseServer } from "./server.ts";
import type { LeaseTraceWriter } from "./trace-lines.ts";

export interface LeaseClusterOptions {
  readonly servers?: number | undefined;
  readonly nodes?: number | undefined;
  readonly settings?: Partial<LeaseSettings> | undefined;
  readonly seed?: string | undefined;
  /** The minimum and maximum network delay of a message, in milliseconds. Default 0.2 to 2. */
  readonly delayMs?: readonly [number, number] | undefined;
}

/** A node's connection to a server. */
interface ServerLink {
  isUp: boolean;
  /** All packets are dropped. Neither side is notified until it detects the failure. */
  isCut: boolean;
  /** Requests held back by `delayRequestsToServer`. They arrive when released, even if the connection has closed since. */
  heldRequests: (() => void)[] | undefined;
  /** The server's replies are dropped, but the connection stays open. */
  isDroppingReplies: boolean;
  extraDelayMs: number;
  connection: number;
  requestsUntilMs: number;
  repliesUntilMs: number;
}

const RECONNECT_DELAY_MS = 20;
const SERVER_CONFIGURATION_ID = "simulated";

/** Simulates lease servers, nodes and the network between them in virtual time. The caller injects all faults. */
export class SimulatedLeaseCluster {
  readonly clock = new VirtualClock();
  readonly settings: LeaseSettings;
  readonly servers: readonly SimLeaseServer[];
  readonly nodes: SimLeaseNode[] = [];
  /** Called after each effect of a node's state machine has been executed. */
  onEffect: ((node: SimLeaseNode, effect: LeaseEffect) => void) | undefined;
  onStep: ((node: SimLeaseNode) => void) | undefined;
  /** Called with every server reply, whether or not it is delivered. */
  onReply: ((reply: LeaseReply) => void) | undefined;
  /** A filter for outgoing requests. Returning false drops the request. */
  requestFilter: (node: SimLeaseNode, server: number, effect: LeaseEffect & { kind: "send" }) => boolean =
    () => true;
  /** The fault kinds that have actually affected a node or a server. */
  readonly faultsThatHadEffect = new Set<LeaseFault["kind"]>();
  traceWriter: LeaseTraceWriter | undefined;
  readonly #networkDelayRangeMs: readonly [number, number];
  readonly #random: Random;
  readonly #serverLinksByNode = new Map<SimLeaseNode, ServerLink[]>();
  /** Pairs of nodes whose messages to each other are dropped. */
  readonly #blockedNodePairs = new Set<string>();

  readonly #onFaultTookEffect = (kind: LeaseFault["kind"]): void => void this.faultsThatHadEffect.add(kind);

  constructor(options: LeaseClusterOptions = {}) {
    this.settings = { ...DEFAULT_LEASE_SETTINGS, ...options.settings };
    this.#networkDelayRangeMs = options.delayMs ?? [0.2, 2];
    this.#random = new SeededRandom(options.seed ?? "leases");
    this.servers = Array.from(
      { length: options.servers ?? 3 },
      (_, index) =>
        new SimLeaseServer({
          index,
          clock: this.clock,
          settings: this.settings,
          onFaultEffect: this.#onFaultTookEffect,
        }),
    );
    for (let node = 0; node < (options.nodes ?? 2); node += 1) this.start();
  }

  get nowMs(): number {
    return this.clock.now().monotonicMs;
  }

  /** Returns the live node with this index. */
  nodeAt(nodeIndex: number): SimLeaseNode | undefined {
    return this.nodes.find((node) => node.nodeIndex === nodeIndex && node.isAlive);
  }

  /**
   * Starts a node, which connects to all reachable servers. @param nodeIndex a crashed node's index; a new one by
   * default
   */
  start(nodeIndex = Math.max(-1, ...this.nodes.map((node) => node.nodeIndex)) + 1): SimLeaseNode {
    const { clock, settings } = this;
    const earlier = this.nodes.filter((node) => node.nodeIndex === nodeIndex).length;
    const node = new SimLeaseNode({
      ...{
        owner: `n${nodeIndex}${"′".repeat(earlier)}`,
        nodeIndex,
        clock,
        settings,
        servers: this.servers.length,
      },
      onFaultEffect: this.#onFaultTookEffect,
      executeEffect: (from, effect) => this.#executeSideEffect(from, effect),
      onStepped: (stepped) => this.onStep?.(stepped),
    });
    this.nodes.push(node);
    this.#serverLinksByNode.set(
      node,
      this.servers.map(() => ({
        ...{ isUp: false, isCut: false, isDroppingReplies: false, heldRequests: undefined, extraDelayMs: 0 },
        ...{ connection: 0, requestsUntilMs: 0, repliesUntilMs: 0 },
      })),
    );
    for (const server of this.servers.keys()) this.#reconnect(node, server);
    return node;
  }

  /** Advances virtual time by `ms`. @param until stops early when it returns true */
  run(ms: number, until: () => boolean = () => false): void {
    const endMs = this.nowMs + ms;
    while (!until()) {
      const nextMs = this.clock.nextAtMs;
      if (nextMs === undefined || nextMs > endMs) {
        this.clock.runUntil(endMs);
        return;
      }
      this.clock.runNext();
    }
  }

  linkBetween(node: SimLeaseNode, server: number): ServerLink {
    const link = this.#serverLinksByNode.get(node)?.[server];
    if (link === undefined) throw new Error(`there is no server ${server}`);
    return link;
  }

  /** Drops all traffic between the node and the server. The node detects it after `noticeMs`, unless it heals first. */
  cutLink(node: SimLeaseNode, server: number, noticeMs = 0): void {
    const link = this.linkBetween(node, server);
    link.isCut = true;
    const { connection } = link;
    this.clock.after(noticeMs, () => {
      if (link.isCut && link.connection === connection) this.breakConnection(node, server);
    });
  }

  healLink(node: SimLeaseNode, server: number): void {
    this.linkBetween(node, server).isCut = false;
    this.#reconnect(node, server);
  }

  /** Closes the connection and notifies the node. The node reconnects unless the link is cut. */
  breakConnection(node: SimLeaseNode, server: number): void {
    const link = this.linkBetween(node, server);
    if (!link.isUp) return;
    link.isUp = false;
    this.traceWriter?.traceConnection(node, server, false);
    node.feedInput({ kind: "disconnected", server });
    this.#reconnect(node, server);
  }

  /** Holds back the node's requests to the server from now on. @returns a function that delivers them */
  delayRequestsToServer(node: SimLeaseNode, server: number): () => void {
    const heldRequests: (() => void)[] = [];
    const link = this.linkBetween(node, server);
    link.heldRequests = heldRequests;
    return () => {
      if (link.heldRequests === heldRequests) link.heldRequests = undefined;
      for (const arrive of heldRequests.splice(0)) arrive();
    };
  }

  /** Restarts the server, which breaks all connections to it. */
  restartServer(server: number, data: "kept" | "older" | "lost"): void {
    this.servers[server]?.restart(data);
    for (const node of this.nodes) this.breakConnection(node, server);
  }

  /** Blocks or unblocks messages between two nodes, in both directions. */
  setPeersBlocked(one: SimLeaseNode, other: SimLeaseNode, isBlocked: boolean): void {
    for (const pair of [`${one.owner} ${other.owner}`, `${other.owner} ${one.owner}`]) {
      if (isBlocked) this.#blockedNodePairs.add(pair);
      else this.#blockedNodePairs.delete(pair);
    }
  }

  randomDelayMs(): number {
    const [least, most] = this.#networkDelayRangeMs;
    return least + fraction(this.#random) * (most - least);
  }

  #reconnect(node: SimLeaseNode, server: number): void {
    this.clock.after(RECONNECT_DELAY_MS + this.randomDelayMs(), () => {
      const link = this.linkBetween(node, server);
      if (link.isUp || !node.isAlive) return;
      if (link.isCut) {
        this.#onFaultTookEffect("cut");
        return;
      }
      link.isUp = true;
      link.connection += 1;
      link.requestsUntilMs = 0;
      link.repliesUntilMs = 0;
      this.traceWriter?.traceConnection(node, server, true);
      node.feedInput({ kind: "connected", server });
    });
  }

  #executeSideEffect(node: SimLeaseNode, effect: LeaseEffect): void {
    switch (effect.kind) {
      case "send":
        this.#sendToServer(node, effect);
        break;
      case "ask":
        this.#sendToPeer(node, effect.owner, [`who holds ${effect.name}?`, effect.name], (other) => {
          const holds = other.stateMachine.holds(effect, other.now());
          const { question } = effect;
          const answer = `${holds ? "holds" : "does not hold"} ${effect.name}`;
          this.#sendToPeer(other, node.owner, [answer, effect.name], () =>
            node.feedInput({ kind: "answer", question, holds }),
          );
        });
        break;
      case "passOn":
        this.#sendToPeer(node, effect.owner, [`your turn: ${effect.name}`, effect.name], (other) =>
          other.feedInput({ kind: "yourTurn", name: effect.name }),
        );
        break;
    }
    this.onEffect?.(node, effect);
  }

  #sendToServer(node: SimLeaseNode, effect: LeaseEffect & { kind: "send" }): void {
    const { id, request, server } = effect;
    const link = this.linkBetween(node, server);
    if (!link.isUp || !this.requestFilter(node, server, effect)) return;
    if (link.isCut) {
      this.#onFaultTookEffect("cut");
      this.traceWriter?.traceRequest(node, server, request, "lost");
      return;
    }
    const { connection, heldRequests } = link;
    const arrive = (): void => {
      this.traceWriter?.traceRequest(
        node,
        server,
        request,
        link.connection === connection ? "arrives" : "late",
      );
      this.servers[server]?.receive(request, SERVER_CONFIGURATION_ID, (reply) =>
        this.#sendReply(node, server, { id, request, reply, connection }),
      );
    };
    if (heldRequests !== undefined) {
      this.#onFaultTookEffect("late");
      heldRequests.push(arrive);
      return;
    }
    if (link.extraDelayMs > 0) this.#onFaultTookEffect("slow");
    link.requestsUntilMs = Math.max(
      link.requestsUntilMs,
      this.nowMs + this.randomDelayMs() + link.extraDelayMs,
    );
    this.clock.after(link.requestsUntilMs - this.nowMs, arrive);
  }

  #sendReply(
    node: SimLeaseNode,
    server: number,
    {
      id,
      request,
      reply,
      connection,
    }: Pick<LeaseEffect & { kind: "send" }, "id" | "request"> & {
      readonly reply: LeaseReply;
      readonly connection: number;
    },
  ): void {
    const link = this.linkBetween(node, server);
    this.onReply?.(reply);
    this.traceWriter?.traceServerState(server, this.servers[server]?.isReady === true);
    if (link.isCut || link.isDroppingReplies) {
      this.#onFaultTookEffect(link.isCut ? "cut" : "mute");
      this.traceWriter?.traceReply(node, server, request, reply, "lost");
      return;
    }
    if (link.extraDelayMs > 0) this.#onFaultTookEffect("slow");
    link.repliesUntilMs = Math.max(
      link.repliesUntilMs,
      this.nowMs + this.randomDelayMs() + link.extraDelayMs,
    );
    this.clock.after(link.repliesUntilMs - this.nowMs, () => {
      const isDelivered = link.isUp && link.connection === connection;
      this.traceWriter?.traceReply(node, server, request, reply, isDelivered ? "arrives" : "lost");
      if (isDelivered) node.feedInput({ kind: "reply", server, id, reply });
    });
  }

  #sendToPeer(
    from: SimLeaseNode,
    to: string,
    [text, about]: readonly [string, string],
    arrive: (other: SimLeaseNode) => void,
  ): void {
    const other = this.nodes.find(({ owner }) => owner === to);
    if (other === undefined) return;
    this.clock.after(this.randomDelayMs(), () => {
      const isBlocked = this.#blockedNodePairs.has(`${from.owner} ${to}`);
      const isDelivered = other.isAlive && !other.isPaused && !isBlocked;
      if (isBlocked) this.#onFaultTookEffect("deaf");
      this.traceWriter?.tracePeerMessage(from, other, text, about, isDelivered);
      if (isDelivered) arrive(other);
    });
  }
}
