import { HashTable } from "../../kernel/collections/hash-table.ts";
import type { Pid } from "../../kernel/ids.ts";
import { FOREVER_MS } from "../../kernel/time/clock.ts";
import { inEmptyContext } from "../../kernel/user-code.ts";
import type { PidLike } from "../../runtime/types.ts";
import { Wait, type WaitOptions } from "../../runtime/waiting/waits.ts";
import type { NodeCore } from "../core.ts";
import { NameQueuedError } from "./commands.ts";
import type { Leases } from "./leases.ts";
import { ended, LockRequest } from "./lock-request.ts";
import type { Lease } from "./types.ts";

/** A caller may use the place of its node's previous one only if it asked within this time. It also limits how often that costs a raise. */
const MAX_GAP_MICROS = 100_000;

interface PermitPort {
  readonly core: NodeCore;
  readonly leases: Leases;
  readonly permits: readonly string[];
  readonly probeMs: number;
  /** Without a ticket, it does not wait. */
  register(permit: string, pid: PidLike, wait: WaitOptions, ticket: number | undefined): Promise<Lease>;
  onIdle(): void;
}

class Caller extends Wait<Lease> {
  ticket = 0;
  override onSettled = (): void => {};
}

class PermitRequest extends LockRequest {
  pid: Pid | undefined;
  ticket = 0;
  /** True if it was granted before its ticket could be raised. */
  isOutOfTurn = false;
}

/**
 * One node's callers of a lock with permits, in order. The requests for permits belong to no caller: each grant goes to the oldest.
 * A permit is first probed without waiting, because only a refusal shows that further permits must be requested.
 *
 * A waiting request has the ticket of the oldest caller, so the servers give each permit to the node whose caller asked first.
 */
export class PermitQueue {
  readonly #port: PermitPort;
  readonly #callers = new HashTable<number, Caller>();
  /** The callers with `ifAvailable`. */
  readonly #impatient = new Set<Caller>();
  readonly #probed = new Map<string, PermitRequest>();
  readonly #queued = new Map<string, PermitRequest>();
  /** The permits that callers hold. Each may also be in `#queued`, for its next holder. */
  readonly #held = new Map<string, PermitRequest>();
  /** The permits that this queue neither requests nor holds. */
  readonly #unused: string[];
  /** How many callers were served since all waiting requests had the ticket of the oldest. */
  #servedSinceRaise = 0;

  constructor(port: PermitPort) {
    this.#port = port;
    this.#unused = [...port.permits];
  }

  async take(wait: WaitOptions, isWaiting: boolean, ticket: number): Promise<Lease> {
    const { core, leases, permits } = this.#port;
    try {
      if (!isWaiting && this.#callers.size >= permits.length) throw new NameQueuedError();
      const caller = new Caller(core.waits, wait);
      caller.ticket = ticket;
      caller.expire = () => caller.reject(leases.timeoutError(wait));
      caller.onSettled = () => {
        this.#callers.delete(caller.serial);
        this.#impatient.delete(caller);
        // Any number of other nodes' callers may have asked in a long gap, and the next caller would pass them all.
        if ((this.#oldest?.ticket ?? 0) - ticket > MAX_GAP_MICROS) this.#raiseTickets();
        this.#advance();
      };
      this.#callers.set(caller.serial, caller);
      if (!isWaiting) this.#impatient.add(caller);
      return caller.promise;
    } finally {
      this.#advance();
    }
  }

  get #oldest(): Caller | undefined {
    return this.#callers.get(this.#callers.firstKey() ?? 0);
  }

  #advance(): void {
    const { core, onIdle, permits } = this.#port;
    const callers = this.#callers.size;
    for (const requests of callers === 0 ? [this.#probed, this.#queued] : []) {
      for (const [permit, request] of requests) {
        requests.delete(permit);
        void request.end();
        this.#putBackIfUnused(permit);
      }
    }
    const isPatient = callers > this.#impatient.size;
    // Refusals double the probes. Not for `ifAvailable`, whose spare grants would make other nodes skip a free permit.
    const probes = callers + (isPatient ? this.#queued.size : 0);
    while (this.#probed.size < probes && this.#unused.length > 0) {
      // At random, so that nodes rarely probe the same permit.
      const [permit] = this.#unused.splice(core.random.u32() % this.#unused.length, 1);
      this.#begin(permit as string, false);
    }
    // A request after the release would be too late: the servers would have reserved the permit for a later caller.
    if (isPatient && (this.#queued.size > 0 || this.#probed.size < callers))
      for (const permit of this.#held.keys()) if (!this.#queued.has(permit)) this.#begin(permit, true);
    if (this.#unused.length === permits.length) onIdle();
    if (this.#probed.size === 0) for (const caller of this.#impatient) caller.reject(new NameQueuedError());
  }

  /**
   * Requests keep the ticket of a caller that was served, so this node's next callers can overtake those of other nodes. A raise
   * costs a request for each permit. So it waits until this node has used its share of one round of permits.
   */
  #countServed(): void {
    const { core, permits } = this.#port;
    this.#servedSinceRaise = this.#queued.size === 0 ? 0 : this.#servedSinceRaise + 1;
    if (this.#servedSinceRaise * core.machine.peers().length >= permits.length) this.#raiseTickets();
  }

  #raiseTickets(): void {
    const { leases } = this.#port;
    const oldest = this.#oldest;
    if (oldest === undefined) return;
    this.#servedSinceRaise = 0;
    const requests = [...this.#queued.values()].filter(({ ticket }) => ticket < oldest.ticket);
    if (requests.length === 0) return;
    const raised = leases.raiseTickets(
      requests.flatMap(({ pid }) => pid ?? []),
      oldest.ticket,
    );
    for (const request of requests) {
      request.ticket = oldest.ticket;
      request.isOutOfTurn = request.pid === undefined || !raised.has(request.pid);
    }
  }

  #putBackIfUnused(permit: string): void {
    if (!this.#held.has(permit) && !this.#queued.has(permit)) this.#unused.push(permit);
  }

  #begin(permit: string, isWaiting: boolean): void {
    void inEmptyContext(() => this.#request(permit, isWaiting), this.#port.core.clock);
  }

  async #request(permit: string, isWaiting: boolean): Promise<void> {
    const { core, permits, probeMs, register } = this.#port;
    const wait = { operation: "withLock", subject: permits[0], timeoutMs: isWaiting ? FOREVER_MS : probeMs };
    const requests = isWaiting ? this.#queued : this.#probed;
    const request = new PermitRequest(core);
    request.ticket = this.#oldest?.ticket ?? 0;
    requests.set(permit, request);
    const outcome = await request
      .acquire([permit], wait, (_, { pid }) => {
        request.pid = pid;
        return register(permit, pid, wait, isWaiting ? request.ticket : undefined);
      })
      .catch((error: Error) => error);
    if (requests.get(permit) !== request) return;
    requests.delete(permit);
    if (outcome === true && request.isOutOfTurn) void this.#request(permit, true);
    else if (outcome === true) await this.#hold(permit, request);
    else if (isWaiting) {
      this.#putBackIfUnused(permit);
      // It failed at a limit, or for good. That costs the newest caller, so it cannot repeat without end.
      this.#callers.values().at(-1)?.reject(outcome);
    } else {
      void this.#request(permit, true);
      if (outcome !== false) for (const caller of [...this.#impatient].reverse()) caller.reject(outcome);
    }
    void request.end();
    this.#advance();
  }

  /** Gives a permit to the oldest caller, and resolves when that has released or lost it. */
  async #hold(permit: string, request: PermitRequest): Promise<void> {
    this.#held.set(permit, request);
    this.#oldest?.resolve(request.first);
    this.#countServed();
    await ended(request.first);
    // The permit's next grant can come before this news.
    if (this.#held.get(permit) !== request) return;
    this.#held.delete(permit);
    this.#putBackIfUnused(permit);
  }
}
