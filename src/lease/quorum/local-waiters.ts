import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { HashTable } from "../../kernel/collections/hash-table.ts";
import { lowerBound } from "../../kernel/collections/lower-bound.ts";

export interface LocalWaiter {
  readonly name: string;
  readonly claim: number;
  /** 0 until a server has given it one. Only `LocalWaiters` writes it. */
  ticket: number;
  /** True if it timed out while the name was being handed over. */
  readonly hasMissedTurn: boolean;
  /** True if a handover might not finish before its timeout. */
  readonly isAboutToTimeOut: boolean;
  /** Leaves the servers' queues, but keeps its ticket and its timeout. */
  suspend(): void;
  /** Returns to the servers' queues. */
  resume(): void;
  /** Asks the servers for the name now. */
  yourTurn(): void;
  /** Called when the last of this node's waiters ahead of it has ended. */
  becameFirst(): void;
}

/**
 * This node's waiters for each name, in the order of the servers' queues. Only the first can be next, so only it is woken.
 *
 * In strict order, an overloaded name would stay free: 1. the queue grows until its first waiter is about to time out; 2. that
 * waiter times out during the handover; 3. by then, the next one is about to time out. So once a waiter has missed its turn, such
 * waiters are suspended in favor of later ones. A waiter that is already first never is, or that would break handovers in turn.
 */
export class LocalWaiters {
  readonly #byName = new HashTable<string, LocalWaiter[]>();
  /** The suspended waiters of each overloaded name. A name is overloaded from a missed turn until its queue is empty. */
  readonly #suspended = new Map<string, Set<LocalWaiter>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The number of names that have waiters. */
  get names(): number {
    return this.#byName.size;
  }

  first(name: string): LocalWaiter | undefined {
    return this.#byName.get(name)?.[0];
  }

  /** Adds a new waiter, which has no ticket and the highest claim. */
  add(waiter: LocalWaiter): void {
    getOrCreate(this.#byName, waiter.name, () => []).push(waiter);
    this.#size += 1;
  }

  delete(waiter: LocalWaiter): void {
    if (this.#suspended.get(waiter.name)?.delete(waiter) === true) return;
    const queue = this.#byName.get(waiter.name) ?? [];
    const index = indexIn(queue, waiter);
    if (queue[index] !== waiter) return;
    queue.splice(index, 1);
    this.#size -= 1;
    if (waiter.hasMissedTurn) getOrCreate(this.#suspended, waiter.name, () => new Set());
    if (queue.length === 0) this.#resumeAll(waiter.name, queue);
    else if (index === 0) this.#chooseFirst(waiter.name, queue);
    if (queue.length === 0) this.#byName.delete(waiter.name);
  }

  raiseTicket(waiter: LocalWaiter, ticket: number): void {
    if (ticket <= waiter.ticket) return;
    const queue = this.#byName.get(waiter.name) ?? [];
    const index = indexIn(queue, waiter);
    queue.splice(index, 1);
    waiter.ticket = ticket;
    queue.splice(indexIn(queue, waiter), 0, waiter);
    // The former first waiter may have been woken in place of the new one.
    if (index === 0 && queue[0] !== waiter) queue[0]?.yourTurn();
  }

  #chooseFirst(name: string, queue: LocalWaiter[]): void {
    const suspended = this.#suspended.get(name);
    if (suspended !== undefined && queue.at(-1)?.isAboutToTimeOut === false) {
      const count = queue.findIndex((waiter) => !waiter.isAboutToTimeOut);
      this.#size -= count;
      for (const waiter of queue.splice(0, count)) {
        suspended.add(waiter);
        waiter.suspend();
      }
    }
    queue[0]?.becameFirst();
  }

  #resumeAll(name: string, queue: LocalWaiter[]): void {
    for (const waiter of this.#suspended.get(name) ?? []) {
      queue.splice(indexIn(queue, waiter), 0, waiter);
      this.#size += 1;
      waiter.resume();
    }
    this.#suspended.delete(name);
  }
}

function indexIn(queue: readonly LocalWaiter[], waiter: LocalWaiter): number {
  return lowerBound(queue, (other) => (rankOf(other) - rankOf(waiter) || other.claim - waiter.claim) < 0);
}

/** Waiters without a ticket go last. */
function rankOf({ ticket }: LocalWaiter): number {
  return ticket === 0 ? Number.MAX_SAFE_INTEGER : ticket;
}
