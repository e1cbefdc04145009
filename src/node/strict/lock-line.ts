import { HashTable } from "../../kernel/collections/hash-table.ts";
import { LimitExceededError } from "../../kernel/errors/errors.ts";
import { ALWAYS_IDLE } from "../../kernel/time/clock.ts";
import { microsOf } from "../../kernel/time/hybrid-logical-clock.ts";
import { MAX_TOKEN } from "../../lease/limits.ts";
import { Deadline } from "../../runtime/scheduling/deadlines.ts";
import { stepOf, Wait, type WaitOptions } from "../../runtime/waiting/waits.ts";
import type { NodeCore } from "../core.ts";
import { NameQueuedError } from "./commands.ts";
import type { Leases } from "./leases.ts";
import { LINE } from "./limits.ts";
import { type LineFront, LineGroup, type LineGroupPort } from "./line-group.ts";

interface LinePort extends LineGroupPort {
  readonly core: NodeCore;
  readonly leases: Leases;
  onIdle(): void;
}

/** A caller's place, from its call until it has its permits or gives up. */
export interface Place {
  /** When it asked, in microseconds on the cluster's hybrid clock. */
  readonly ticket: number;
  /** Its ticket on the lease servers. Readers that ask at once share the first one's, so that a burst needs no raises. */
  readonly serverTicket: number;
  readonly isWriter: boolean;
}

/**
 * One node's callers of a lock with permits, in the order of asking. A reader may request a permit once no earlier writer waits
 * on any node, and a writer once no earlier caller does. The earliest caller of all waits for no other, so this cannot deadlock.
 *
 * Only the order depends on this. The leases alone keep a writer apart from other holders.
 */
export class LockLine {
  readonly #port: LinePort;
  readonly #group: LineGroup;
  /** Each of these tables is by ticket, oldest first. */
  readonly #places = new HashTable<number, Place>();
  readonly #writers = new HashTable<number, Place>();
  readonly #heldBack = new HashTable<number, Wait<void>>();
  #lastTicket = 0;
  /** The ticket of the first caller since the last microtask. */
  #burstTicket: number | undefined;
  /** Set while callers wait. */
  readonly #lateCheck: Deadline;
  /** The newest ticket when `#lateCheck` was set. */
  #checkedTicket = 0;
  /** The front at the last check, if a caller had waited since the check before. */
  #lateFront: LineFront | undefined;

  constructor(port: LinePort) {
    this.#port = port;
    this.#group = new LineGroup(port, () => this.#advance());
    this.#lateCheck = new Deadline(port.core.deadlines, () => this.#checkLate(), ALWAYS_IDLE);
  }

  /** The number of callers that wait on this node. */
  get size(): number {
    return this.#places.size;
  }

  enter(isWriter: boolean): Place {
    const { clock, machine } = this.#port.core;
    // A caller comes after all that this node has heard of, however far ahead their clocks are.
    const known = this.#group.others().map(({ last }) => last);
    // Half the range is left for the tickets that servers give to later waiters.
    const askedAt = Math.min(microsOf(machine.stamp(clock.now())), MAX_TOKEN / 2);
    const ticket = Math.max(Math.floor(askedAt), Math.max(this.#lastTicket, ...known) + 1);
    if (this.#burstTicket === undefined)
      void Promise.resolve().then(() => {
        this.#burstTicket = undefined;
      });
    this.#burstTicket ??= ticket;
    const place = { ticket, serverTicket: isWriter ? ticket : this.#burstTicket, isWriter };
    this.#lastTicket = ticket;
    this.#places.set(ticket, place);
    if (isWriter) this.#writers.set(ticket, place);
    if (!this.#lateCheck.isSet) this.#setLateCheck();
    return place;
  }

  /**
   * Resolves when the caller may request permits.
   *
   * @throws NameQueuedError if it would have to wait, and `isWaiting` is false
   * @throws LimitExceededError, and the errors of a `Wait`
   */
  awaitTurn(place: Place, wait: WaitOptions, isWaiting: boolean): Promise<void> {
    const { core, leases } = this.#port;
    const { leaseWaiters } = core.limits;
    if (!isWaiting && follows(place, this.#front())) throw new NameQueuedError();
    if (isWaiting && this.size > leaseWaiters)
      throw new LimitExceededError("leaseWaiters", leaseWaiters, "Too many callers are waiting");
    if (this.#heldBack.size === 0 && !this.#mustWait(place)) {
      this.#advance();
      return Promise.resolve();
    }
    const step = isWaiting ? wait : stepOf(wait, Math.min(LINE.newsMs, wait.timeoutMs / 2));
    const turn = new Wait<void>(core.waits, step);
    turn.expire = () => turn.reject(isWaiting ? leases.timeoutError(wait) : new NameQueuedError());
    this.#heldBack.set(place.ticket, turn);
    this.#advance();
    return turn.promise;
  }

  leave({ ticket }: Place): void {
    for (const table of [this.#places, this.#writers, this.#heldBack]) table.delete(ticket);
    if (this.size === 0) {
      this.#lateCheck.cancel();
      this.#lateFront = undefined;
      this.#port.onIdle();
    }
    this.#advance();
  }

  #setLateCheck(): void {
    this.#checkedTicket = this.#lastTicket;
    this.#lateCheck.set(LINE.lateMs);
  }

  /**
   * The hybrid clock does not follow a node that is far ahead, so that node's callers would starve behind lower tickets. Once they
   * are shown, new callers on other nodes take higher ones.
   */
  #checkLate(): void {
    const front = this.#front();
    const isLate = front !== undefined && front.first <= this.#checkedTicket;
    this.#lateFront = isLate ? { ...front, writer: undefined } : undefined;
    this.#setLateCheck();
    this.#advance();
  }

  #advance(): void {
    for (let ticket = this.#heldBack.firstKey(); ticket !== undefined; ticket = this.#heldBack.firstKey()) {
      if (this.#mustWait(this.#places.get(ticket) as Place)) break;
      this.#heldBack.get(ticket)?.resolve();
      this.#heldBack.delete(ticket);
    }
    // Among readers alone, the tickets on the lease servers keep the order, so a grant needs no broadcast.
    const hasWriter = this.#fronts().some(({ writer }) => writer !== undefined);
    this.#group.show(hasWriter || this.#heldBack.size > 0 ? this.#front() : this.#lateFront);
  }

  #mustWait(place: Place): boolean {
    return this.#fronts().some((front) => follows(place, front));
  }

  #fronts(): LineFront[] {
    const own = this.#front();
    return own === undefined ? [] : [own, ...this.#group.others()];
  }

  #front(): LineFront | undefined {
    const first = this.#places.firstKey();
    return first === undefined
      ? undefined
      : { first, writer: this.#writers.firstKey(), last: this.#lastTicket };
  }
}

/** True if the caller must let a caller of this node's line go first. */
function follows({ isWriter, ticket }: Place, front: LineFront | undefined): boolean {
  return ((isWriter ? front?.first : front?.writer) ?? ticket) < ticket;
}
