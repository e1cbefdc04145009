import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { HashTable } from "../../kernel/collections/hash-table.ts";
import { lowerBound } from "../../kernel/collections/lower-bound.ts";
import { OVERLOAD } from "../limits.ts";

export interface LocalWaiter {
  readonly name: string;
  readonly claim: number;
  /** 0 until a server has given it one, unless it has brought its own. Only `LocalWaiters` changes it. */
  ticket: number;
  readonly timeoutMs: number;
  readonly isGranted: boolean;
  /** By server, the owner of the vote in its last reply. This node's waiters for a name share it, because most rarely poll. */
  readonly owners?: (string | undefined)[] | undefined;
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

/** The waiters of an overloaded name. Each set is in the order of arrival. */
interface Overload {
  /** Waiters with at least this timeout may well outlast the queue, and stay in it as usual. */
  readonly patientMs: number;
  /** The only other waiters in the servers' queues. */
  readonly admitted: Set<LocalWaiter>;
  readonly deferred: Set<LocalWaiter>;
  /** They were about to time out when it was their turn to be admitted. */
  readonly skipped: Set<LocalWaiter>;
  /** The claim of the newest waiter that got the name. Skipped waiters before it do not return, so grants stay in order. */
  grantedClaim: number;
}

/**
 * This node's waiters for each name, in the order of the servers' queues. Only the first can be next, so only it is woken.
 *
 * In strict order, an overloaded name would stay free: 1. the queue grows until its first waiter is about to time out; 2. that
 * waiter times out during the handover; 3. by then, the next one is about to time out. So once waiters keep missing their turns, such
 * waiters are skipped. The others go to the servers a few at a time, because the requests of those that time out would use up the CPU.
 */
export class LocalWaiters {
  size = 0;
  readonly #byName = new HashTable<string, LocalWaiter[]>();
  readonly #overloads = new Map<string, Overload>();
  /** By name, since this node's last grant. */
  readonly #missedTurns = new Map<string, number>();

  /** The number of names that have waiters. */
  get names(): number {
    return this.#byName.size;
  }

  first(name: string): LocalWaiter | undefined {
    return this.#byName.get(name)?.[0];
  }

  /** Adds a new waiter, which has the highest claim. */
  add(waiter: LocalWaiter): void {
    const overload = this.#overloads.get(waiter.name);
    if (overload === undefined || waiter.timeoutMs >= overload.patientMs) this.#insert(waiter);
    else {
      overload.deferred.add(waiter);
      waiter.suspend();
    }
  }

  delete(waiter: LocalWaiter): void {
    const { name } = waiter;
    const overload = this.#overloads.get(name);
    if (overload?.deferred.delete(waiter) || overload?.skipped.delete(waiter)) return;
    const queue = this.#byName.get(name) ?? [];
    const index = indexIn(queue, waiter);
    if (queue[index] !== waiter) return;
    queue.splice(index, 1);
    this.size -= 1;
    if (overload !== undefined && waiter.isGranted)
      overload.grantedClaim = Math.max(overload.grantedClaim, waiter.claim);
    if (overload?.admitted.delete(waiter) === true) this.#admitNext(name, overload);
    else if (waiter.hasMissedTurn) this.#onMissedTurn(waiter, queue);
    if (waiter.isGranted || queue.length === 0) this.#missedTurns.delete(name);
    if (queue.length === 0) this.#byName.delete(name);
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

  #onMissedTurn(waiter: LocalWaiter, queue: LocalWaiter[]): void {
    const missed = (this.#missedTurns.get(waiter.name) ?? 0) + 1;
    this.#missedTurns.set(waiter.name, missed);
    if (missed >= OVERLOAD.missedTurns) this.#beginOverload(waiter, queue);
  }

  /** It lasts while some waiters are skipped in favor of others. */
  #beginOverload({ name, timeoutMs }: LocalWaiter, queue: LocalWaiter[]): void {
    if (queue[0]?.isAboutToTimeOut !== true || queue.at(-1)?.isAboutToTimeOut !== false) return;
    const former = this.#overloads.get(name);
    const patientMs = Math.max(OVERLOAD.patientTimeouts * timeoutMs, former?.patientMs ?? 0);
    const admitted = new Set(queue.filter((waiter) => !waiter.isAboutToTimeOut).slice(0, OVERLOAD.batch));
    const skipped = former?.skipped ?? new Set();
    const deferred: LocalWaiter[] = [];
    for (const waiter of queue.splice(0)) {
      if (admitted.has(waiter) || waiter.timeoutMs >= patientMs) {
        queue.push(waiter);
        continue;
      }
      if (waiter.isAboutToTimeOut) skipped.add(waiter);
      else deferred.push(waiter);
      this.size -= 1;
      waiter.suspend();
    }
    this.#overloads.set(name, {
      patientMs,
      admitted,
      skipped,
      grantedClaim: former?.grantedClaim ?? 0,
      deferred: new Set([...deferred, ...(former?.deferred ?? [])]),
    });
  }

  #admitNext(name: string, overload: Overload): void {
    const { admitted, deferred, skipped } = overload;
    if (admitted.size > 0) return;
    for (const waiter of deferred) {
      deferred.delete(waiter);
      (waiter.isAboutToTimeOut ? skipped : admitted).add(waiter);
      if (admitted.size === OVERLOAD.batch) break;
    }
    const goesOn = admitted.size > 0 && skipped.size > 0;
    if (!goesOn) this.#overloads.delete(name);
    for (const waiter of goesOn ? [...admitted] : [...skipped, ...admitted, ...deferred]) {
      if (skipped.has(waiter) && waiter.claim < overload.grantedClaim) continue;
      this.#insert(waiter);
      waiter.resume();
    }
  }

  #insert(waiter: LocalWaiter): void {
    const queue = getOrCreate(this.#byName, waiter.name, () => []);
    queue.splice(indexIn(queue, waiter), 0, waiter);
    this.size += 1;
  }
}

function indexIn(queue: readonly LocalWaiter[], waiter: LocalWaiter): number {
  return lowerBound(queue, (other) => (rankOf(other) - rankOf(waiter) || other.claim - waiter.claim) < 0);
}

/** Waiters without a ticket go last. */
function rankOf({ ticket }: LocalWaiter): number {
  return ticket === 0 ? Number.MAX_SAFE_INTEGER : ticket;
}
