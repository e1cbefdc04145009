import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { HashTable } from "../../kernel/collections/hash-table.ts";
import { lowerBound } from "../../kernel/collections/lower-bound.ts";

export interface LocalWaiter {
  readonly name: string;
  readonly claim: number;
  /** 0 until a server has given it one. Only `LocalWaiters` writes it. */
  ticket: number;
  /** Asks the servers for the name now. */
  yourTurn(): void;
  /** Called when the last of this node's waiters ahead of it has ended. */
  becameFirst(): void;
}

/** This node's waiters for each name, in the order of the servers' queues. Only the first can be next, so only it is woken. */
export class LocalWaiters {
  readonly #byName = new HashTable<string, LocalWaiter[]>();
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
    const queue = this.#byName.get(waiter.name) ?? [];
    const index = indexIn(queue, waiter);
    if (queue[index] !== waiter) return;
    queue.splice(index, 1);
    this.#size -= 1;
    if (queue.length === 0) this.#byName.delete(waiter.name);
    else if (index === 0) queue[0]?.becameFirst();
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
}

function indexIn(queue: readonly LocalWaiter[], waiter: LocalWaiter): number {
  return lowerBound(queue, (other) => (rankOf(other) - rankOf(waiter) || other.claim - waiter.claim) < 0);
}

/** Waiters without a ticket go last. */
function rankOf({ ticket }: LocalWaiter): number {
  return ticket === 0 ? Number.MAX_SAFE_INTEGER : ticket;
}
