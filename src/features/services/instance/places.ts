import type { NodeId } from "../../../kernel/ids.ts";

/** A node that waits for places. */
export interface Waiter {
  readonly wanted: number;
  isAbandoned(nowMs: number): boolean;
  grant(places: number): void;
}

/**
 * The semaphore behind `concurrency`. Calls never queue at an instance, because another one may have room first. Instead the nodes
 * with waiting calls take turns, and a freed place is reserved for the next of them.
 */
export class Places {
  #free: number;
  /** In the order of their turns. */
  readonly #waiters = new Map<NodeId, Waiter>();
  readonly #reserved = new Map<NodeId, number>();

  constructor(concurrency: number) {
    this.#free = concurrency;
  }

  /** Takes a place for a call from this node. Returns false if there is none. */
  take(node: NodeId): boolean {
    if (this.#reserved.size > 0) this.#unreserve(node, 1);
    if (this.#free === 0) return false;
    this.#free -= 1;
    return true;
  }

  give(nowMs: number): void {
    this.#free += 1;
    this.#grant(nowMs);
  }

  /** A node that asks again keeps its turn. */
  wait(node: NodeId, waiter: Waiter, nowMs: number): void {
    this.#waiters.get(node)?.grant(0);
    this.#waiters.set(node, waiter);
    this.#grant(nowMs);
  }

  /** Frees up to this many places that are reserved for a node. */
  release(node: NodeId, places: number, nowMs: number): void {
    this.#unreserve(node, places);
    this.#grant(nowMs);
  }

  /** Gives this answer to the waiting nodes, and ends their reservations. */
  dismiss(answer: number, nowMs: number, except?: NodeId): void {
    for (const [node, waiter] of this.#waiters) {
      if (node === except) continue;
      this.#waiters.delete(node);
      waiter.grant(answer);
    }
    for (const [node, places] of this.#reserved) if (node !== except) this.#unreserve(node, places);
    this.#grant(nowMs);
  }

  #unreserve(node: NodeId, places: number): void {
    const reserved = this.#reserved.get(node) ?? 0;
    this.#free += Math.min(places, reserved);
    if (reserved > places) this.#reserved.set(node, reserved - places);
    else this.#reserved.delete(node);
  }

  #grant(nowMs: number): void {
    if (this.#waiters.size === 0) return;
    for (const [node, waiter] of this.#waiters) {
      if (this.#free === 0) return;
      this.#waiters.delete(node);
      const places = waiter.isAbandoned(nowMs) ? 0 : Math.min(waiter.wanted, this.#free);
      this.#free -= places;
      if (places > 0) this.#reserved.set(node, (this.#reserved.get(node) ?? 0) + places);
      waiter.grant(places);
    }
  }
}
