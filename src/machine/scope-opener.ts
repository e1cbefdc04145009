import type { NodeId } from "../kernel/ids.ts";
import { type PeerPaths, type Resendable, takeRetry } from "../monitor/retries.ts";
import type { TableMessage } from "./protocol.ts";

interface ScopeOpenerPort {
  readonly paths: PeerPaths;
  send(to: NodeId, message: TableMessage): void;
  /** True if this node has joined the other nodes that have the scope open. */
  joined(scope: string): boolean;
  joinWaitsFor(scope: string): readonly NodeId[];
  opened(requests: readonly number[]): void;
}

interface PendingOpen {
  readonly requests: number[];
  readonly waiting: Map<NodeId, Resendable>;
}

/**
 * Tracks scopes that are being opened. Two nodes that open a scope at the same time must not both believe that they are alone. So
 * this node announces the scope, then asks every live node whether it has it open. Later openers already know this node.
 */
export class ScopeOpener {
  readonly #port: ScopeOpenerPort;
  readonly #openings = new Map<string, PendingOpen>();

  constructor(port: ScopeOpenerPort) {
    this.#port = port;
  }

  begin(scope: string, request: number, peers: Iterable<NodeId>, nowMs: number): void {
    const opening: PendingOpen = { requests: [request], waiting: new Map() };
    this.#openings.set(scope, opening);
    for (const peer of peers) {
      opening.waiting.set(peer, { sentAtMs: nowMs, retries: 0 });
      this.#port.send(peer, { kind: "scopeAsk", scope });
    }
  }

  isOpening(scope: string): boolean {
    return this.#openings.has(scope);
  }

  /** Adds a request for a scope that is already opening or open. It is answered as soon as the scope is open. */
  addRequest(scope: string, request: number): void {
    const opening = this.#openings.get(scope);
    if (opening === undefined) this.#port.opened([request]);
    else opening.requests.push(request);
  }

  /** Forgets a request whose caller stopped waiting. The scope still opens. */
  abandon(request: number): void {
    for (const opening of this.#openings.values()) {
      const index = opening.requests.indexOf(request);
      if (index >= 0) opening.requests.splice(index, 1);
    }
  }

  answered(from: NodeId, scope: string): void {
    this.#openings.get(scope)?.waiting.delete(from);
  }

  peerDown(node: NodeId): void {
    for (const opening of this.#openings.values()) opening.waiting.delete(node);
  }

  lagging(request: number): readonly NodeId[] {
    for (const [scope, { requests, waiting }] of this.#openings) {
      if (requests.includes(request))
        return [...new Set([...waiting.keys(), ...this.#port.joinWaitsFor(scope)])];
    }
    return [];
  }

  review(): void {
    for (const [scope, opening] of this.#openings) {
      if (opening.waiting.size > 0 || !this.#port.joined(scope)) continue;
      this.#openings.delete(scope);
      this.#port.opened(opening.requests);
    }
  }

  tick(nowMs: number): void {
    for (const [scope, opening] of this.#openings) {
      for (const [peer, ask] of opening.waiting) {
        if (takeRetry(this.#port.paths, peer, ask, nowMs)) this.#port.send(peer, { kind: "scopeAsk", scope });
      }
    }
  }
}
