import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { lowerBound } from "../../kernel/collections/lower-bound.ts";
import { compareText } from "../../kernel/ids.ts";
import { RESERVATION_MS, WAITERS_PER_NAME } from "../limits.ts";
import type { QueuePosition, SessionId } from "../requests.ts";

interface Waiter {
  readonly session: SessionId;
  readonly claim: number;
  ticket: number;
}

export interface QueueDump {
  /** In queue order. */
  readonly waiters: readonly Waiter[];
  /** The index of the waiter that the name is reserved for, and when the reservation ends. */
  readonly reservation: { readonly index: number; readonly untilMs: number } | undefined;
}

/** The waiters for one name on one server. */
export class WaiterQueue {
  readonly #isLive: (session: SessionId) => boolean;
  /** In queue order. */
  #waiters: Waiter[] = [];
  /** The same waiters, by session and claim. */
  readonly #bySession = new Map<SessionId, Map<number, Waiter>>();
  #reservation: { readonly waiter: Waiter; readonly untilMs: number } | undefined;

  constructor(isLive: (session: SessionId) => boolean) {
    this.#isLive = isLive;
  }

  get size(): number {
    return this.#waiters.length;
  }

  dump(): QueueDump {
    const reservation = this.#reservation;
    return {
      waiters: this.#waiters.map((waiter) => ({ ...waiter })),
      reservation: reservation && {
        index: this.#waiters.indexOf(reservation.waiter),
        untilMs: reservation.untilMs,
      },
    };
  }

  load({ reservation, waiters }: QueueDump, offsetMs: number): void {
    this.#waiters = [];
    this.#bySession.clear();
    for (const waiter of waiters) this.#insert({ ...waiter });
    const waiter = reservation && this.#waiters[reservation.index];
    this.#reservation = reservation && waiter && { waiter, untilMs: reservation.untilMs + offsetMs };
  }

  /** Adds the waiter, or raises its ticket if it is already queued. */
  enter(session: SessionId, claim: number, ticket: number): void {
    this.dropDead();
    const known = this.#find(session, claim);
    if (known !== undefined) {
      if (ticket <= known.ticket) return;
      this.#waiters.splice(this.#indexOf(known), 1);
      known.ticket = ticket;
      this.#insert(known);
    } else {
      if (this.#waiters.length >= WAITERS_PER_NAME) return;
      const next = (this.#waiters.at(-1)?.ticket ?? 0) + 1;
      this.#insert({ session, claim, ticket: ticket > 0 ? ticket : next });
    }
  }

  /** Puts a claim before all waiters, and reserves the name for it. */
  putFirst(session: SessionId, claim: number, untilMs: number): void {
    this.leave(session, claim);
    this.#reservation = { waiter: { session, claim, ticket: 0 }, untilMs };
    this.#insert(this.#reservation.waiter);
  }

  endReservationOfOthers(session: SessionId, claim: number): void {
    if (this.#reservation?.waiter !== this.#find(session, claim)) this.#reservation = undefined;
  }

  /** Removes waiters whose session has ended. */
  dropDead(): void {
    for (const [session, claims] of this.#bySession) {
      if (this.#isLive(session)) continue;
      this.#waiters = this.#waiters.filter((waiter) => waiter.session !== session);
      for (const waiter of claims.values()) this.#forget(waiter);
    }
  }

  leave(session: SessionId, claim: number): void {
    const waiter = this.#find(session, claim);
    if (waiter === undefined) return;
    this.#waiters.splice(this.#indexOf(waiter), 1);
    this.#forget(waiter);
  }

  position(session: SessionId, claim: number): QueuePosition {
    const waiter = this.#find(session, claim);
    if (waiter !== undefined) return { ticket: waiter.ticket || undefined, ahead: this.#indexOf(waiter) };
    let ahead = 0;
    for (const [other, claims] of this.#bySession) if (this.#isLive(other)) ahead += claims.size;
    return { ticket: undefined, ahead };
  }

  /** Returns the waiter that the free name is reserved for, and the time left on the reservation. */
  reserve(nowMs: number): { readonly waiter: Waiter; readonly leftMs: number } | undefined {
    this.dropDead();
    for (;;) {
      const waiter = this.#waiters[0];
      if (waiter === undefined) return undefined;
      if (this.#reservation?.waiter !== waiter)
        this.#reservation = { waiter, untilMs: nowMs + RESERVATION_MS };
      const leftMs = Math.min(this.#reservation.untilMs - nowMs, RESERVATION_MS);
      if (leftMs > 0) return { waiter, leftMs };
      this.#skipSession(waiter.session);
    }
  }

  /**
   * Removes a waiter that missed its reservation, and the waiters of the same session directly behind it. Their node has usually
   * died, and the others would otherwise wait for each of them in turn. A waiter that is still alive returns with its ticket.
   */
  #skipSession(session: SessionId): void {
    let count = 0;
    while (this.#waiters[count]?.session === session) count += 1;
    for (const waiter of this.#waiters.splice(0, count)) this.#forget(waiter);
  }

  #insert(waiter: Waiter): void {
    this.#waiters.splice(this.#indexOf(waiter), 0, waiter);
    getOrCreate(this.#bySession, waiter.session, () => new Map()).set(waiter.claim, waiter);
  }

  /** Drops the index entry and the reservation of a waiter that has left the queue. */
  #forget(waiter: Waiter): void {
    const claims = this.#bySession.get(waiter.session);
    claims?.delete(waiter.claim);
    if (claims?.size === 0) this.#bySession.delete(waiter.session);
    if (this.#reservation?.waiter === waiter) this.#reservation = undefined;
  }

  #indexOf(waiter: Waiter): number {
    return lowerBound(this.#waiters, (other) => compareWaiters(other, waiter) < 0);
  }

  #find(session: SessionId, claim: number): Waiter | undefined {
    return this.#bySession.get(session)?.get(claim);
  }
}

function compareWaiters(left: Waiter, right: Waiter): number {
  return left.ticket - right.ticket || compareText(left.session, right.session) || left.claim - right.claim;
}
