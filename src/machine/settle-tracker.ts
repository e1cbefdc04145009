import type { NodeId } from "../kernel/ids.ts";
import { type PeerPaths, type Resendable, takeRetry } from "../monitor/retries.ts";
import type { TableMessage } from "./protocol.ts";

type RequiredPosition = Extract<TableMessage, { kind: "settleAsk" }>["wants"][number];

interface SettleTrackerPort {
  readonly paths: PeerPaths;
  send(to: NodeId, message: TableMessage): void;
  /** Returns the log positions that cover all writes made so far by this node or on its behalf. */
  requiredPositions(): readonly RequiredPosition[];
  /** True if the peer is known to have the scope open. */
  hasOpen(peer: NodeId, scope: string): boolean;
  /** True if a command submitted before this request is still running, so its writes are not known yet. */
  hasPendingBefore(request: number): boolean;
  peers(): Iterable<NodeId>;
  settled(request: number): void;
}

interface SettleRequest {
  /** The log positions that peers must reach. Undefined until earlier commands have finished. */
  wants: readonly RequiredPosition[] | undefined;
  readonly waiting: Map<NodeId, Resendable>;
  /** Set for a ping, which asks only these peers, and for no position. */
  readonly only: readonly NodeId[] | undefined;
}

/**
 * Implements `settled()`, which waits until every live node has applied this node's writes. Each peer is asked until it confirms
 * or goes down. A peer that comes up meanwhile is asked too, since it may have been disconnected and dropped the entries.
 */
export class SettleTracker {
  readonly #port: SettleTrackerPort;
  readonly #requests = new Map<number, SettleRequest>();

  constructor(port: SettleTrackerPort) {
    this.#port = port;
  }

  begin(request: number, only?: readonly NodeId[]): void {
    this.#requests.set(request, { wants: undefined, waiting: new Map(), only });
  }

  abandon(request: number): void {
    this.#requests.delete(request);
  }

  answered(from: NodeId, request: number): void {
    this.#requests.get(request)?.waiting.delete(from);
  }

  peerUp(node: NodeId, nowMs: number): void {
    for (const [request, settling] of this.#requests) {
      if (settling.wants === undefined || settling.only?.includes(node) === false) continue;
      settling.waiting.set(node, { sentAtMs: nowMs, retries: 0 });
      this.#ask(request, settling, node);
    }
  }

  /**
   * Stops waiting for a down node, and for other nodes to apply its log, which they may never do:
   *
   * 1. n1 asks n2 to register a process of n2. 2. n2 is killed. 3. n3 has just started, and never meets n2. 4. n1, unaware of
   * this, asks n3 whether it has applied n2's write.
   */
  peerDown(node: NodeId): void {
    for (const settling of this.#requests.values()) {
      settling.waiting.delete(node);
      if (!settling.wants?.some((want) => want.owner === node)) continue;
      settling.wants = settling.wants.filter((want) => want.owner !== node);
      // The question has changed, so ask again at the next tick.
      for (const ask of settling.waiting.values()) ask.sentAtMs = Number.NEGATIVE_INFINITY;
    }
  }

  lagging(request: number): readonly NodeId[] {
    return [...(this.#requests.get(request)?.waiting.keys() ?? [])];
  }

  review(nowMs: number): void {
    for (const [request, settling] of this.#requests) {
      const { only } = settling;
      if (settling.wants === undefined && (only !== undefined || !this.#port.hasPendingBefore(request))) {
        settling.wants = only === undefined ? this.#port.requiredPositions() : [];
        for (const peer of only ?? this.#port.peers()) {
          settling.waiting.set(peer, { sentAtMs: nowMs, retries: 0 });
          this.#ask(request, settling, peer);
        }
      }
      if (settling.wants === undefined || settling.waiting.size > 0) continue;
      this.#requests.delete(request);
      this.#port.settled(request);
    }
  }

  tick(nowMs: number): void {
    for (const [request, settling] of this.#requests) {
      for (const [peer, ask] of settling.waiting) {
        if (takeRetry(this.#port.paths, peer, ask, nowMs)) this.#ask(request, settling, peer);
      }
    }
  }

  #ask(request: number, { only, wants = [], waiting }: SettleRequest, peer: NodeId): void {
    const relevant = wants.filter((want) => this.#port.hasOpen(peer, want.scope));
    if (relevant.length === 0 && only === undefined) waiting.delete(peer);
    else this.#port.send(peer, { kind: "settleAsk", request, wants: relevant });
  }
}
