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
  #waiters: Waiter[] = [];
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
      reservation:
        reservation === undefined
          ? undefined
          : { index: this.#waiters.indexOf(reservation.waiter), untilMs: reservation.untilMs },
    };
  }

  load({ reservation, waiters }: QueueDump, offsetMs: number): void {
    this.#waiters = waiters.map((waiter) => ({ ...waiter }));
    const waiter = reservation === undefined ? undefined : this.#waiters[reservation.index];
    this.#reservation =
      reservation === undefined || waiter === undefined
        ? undefined
        : { waiter, untilMs: reservation.untilMs + offsetMs };
  }

  /** Adds the waiter, or raises its ticket if it is already queued. */
  enter(session: SessionId, claim: number, ticket: number): void {
    this.dropDead();
    const known = this.#find(session, claim);
    if (known !== undefined) {
      known.ticket = Math.max(known.ticket, ticket);
    } else {
      if (this.#waiters.length >= WAITERS_PER_NAME) return;
      const next = (this.#waiters.at(-1)?.ticket ?? 0) + 1;
      this.#waiters.push({ session, claim, ticket: ticket > 0 ? ticket : next });
    }
    this.#waiters.sort(compareWaiters);
  }

  /** Removes waiters whose session has ended. */
  dropDead(): void {
    this.#remove((waiter) => !this.#isLive(waiter.session));
  }

  leave(session: SessionId, claim: number): void {
    this.#remove((waiter) => waiter.session === session && waiter.claim === claim);
  }

  position(session: SessionId, claim: number): QueuePosition {
    const index = this.#waiters.findIndex((waiter) => waiter.session === session && waiter.claim === claim);
    const waiter = this.#waiters[index];
    return waiter === undefined
      ? { ticket: undefined, ahead: this.#waiters.length }
      : { ticket: waiter.ticket, ahead: index };
  }

  /** Returns the waiter that the free name is reserved for, and the time left on the reservation. */
  reserve(nowMs: number): { readonly waiter: Waiter; readonly leftMs: number } | undefined {
    this.dropDead();
    for (;;) {
      const waiter = this.#waiters[0];
      if (waiter === undefined) return undefined;
      if (this.#reservation?.waiter !== waiter)
        this.#reservation = { waiter, untilMs: nowMs + RESERVATION_MS };
      const leftMs = this.#reservation.untilMs - nowMs;
      if (leftMs > 0) return { waiter, leftMs };
      this.#skipSession(waiter.session);
    }
  }

  /**
   * Removes a waiter that missed its reservation, and the waiters of the same session directly behind it. Their node has usually
   * died, and the others would otherwise wait for each of them in turn. A waiter that is still alive returns with its ticket.
   */
  #skipSession(session: SessionId): void {
    for (let first = this.#waiters[0]; first?.session === session; first = this.#waiters[0]) {
      this.leave(session, first.claim);
    }
  }

  #remove(isGone: (waiter: Waiter) => boolean): void {
    if (!this.#waiters.some(isGone)) return;
    this.#waiters = this.#waiters.filter((waiter) => !isGone(waiter));
    if (this.#reservation !== undefined && isGone(this.#reservation.waiter)) this.#reservation = undefined;
  }

  #find(session: SessionId, claim: number): Waiter | undefined {
    return this.#waiters.find((waiter) => waiter.session === session && waiter.claim === claim);
  }
}

function compareWaiters(left: Waiter, right: Waiter): number {
  return left.ticket - right.ticket || compareText(left.session, right.session) || left.claim - right.claim;
}
