import { HashTable } from "../../kernel/collections/hash-table.ts";
import { LimitExceededError } from "../../kernel/errors/errors.ts";
import { FOREVER_MS } from "../../kernel/time/clock.ts";
import { inEmptyContext } from "../../kernel/user-code.ts";
import type { PidLike } from "../../runtime/types.ts";
import { Wait, type WaitOptions } from "../../runtime/waiting/waits.ts";
import type { NodeCore } from "../core.ts";
import { NameQueuedError } from "./commands.ts";
import type { Leases } from "./leases.ts";
import { ended, LockRequest } from "./lock-request.ts";
import type { Lease } from "./types.ts";

interface PermitPort {
  readonly core: NodeCore;
  readonly leases: Leases;
  readonly permits: readonly string[];
  readonly probeMs: number;
  register(permit: string, pid: PidLike, wait: WaitOptions, isWaiting: boolean): Promise<Lease>;
  onIdle(): void;
}

class Caller extends Wait<Lease> {
  override onSettled = (): void => {};
}

/**
 * One node's callers of a lock with permits, in order. The requests for permits belong to no caller: each grant goes to the oldest.
 * A permit is first probed without waiting, because only a refusal shows that further permits must be requested.
 */
export class PermitQueue {
  readonly #port: PermitPort;
  readonly #callers = new HashTable<number, Caller>();
  /** The callers with `ifAvailable`. */
  readonly #impatient = new Set<Caller>();
  readonly #probed = new Map<string, LockRequest>();
  readonly #queued = new Map<string, LockRequest>();
  /** The permits that this queue neither requests nor holds. */
  readonly #unused: string[];

  constructor(port: PermitPort) {
    this.#port = port;
    this.#unused = [...port.permits];
  }

  async take(wait: WaitOptions, isWaiting: boolean): Promise<Lease> {
    const { core, leases, permits } = this.#port;
    try {
      if (!isWaiting && this.#callers.size >= permits.length) throw new NameQueuedError();
      if (isWaiting && this.#callers.size >= core.limits.leaseWaiters)
        throw new LimitExceededError(
          "leaseWaiters",
          core.limits.leaseWaiters,
          "Too many callers are waiting",
        );
      const caller = new Caller(core.waits, wait);
      caller.expire = () => caller.reject(leases.timeoutError(wait));
      caller.onSettled = () => {
        this.#callers.delete(caller.serial);
        this.#impatient.delete(caller);
        this.#advance();
      };
      this.#callers.set(caller.serial, caller);
      if (!isWaiting) this.#impatient.add(caller);
      return caller.promise;
    } finally {
      this.#advance();
    }
  }

  #advance(): void {
    const { core, onIdle, permits } = this.#port;
    const callers = this.#callers.size;
    for (const requests of callers === 0 ? [this.#probed, this.#queued] : []) {
      for (const request of requests.values()) void request.end();
      this.#unused.push(...requests.keys());
      requests.clear();
    }
    // Refusals double the probes. Not for `ifAvailable`, whose spare grants would make other nodes skip a free permit.
    const probes = callers + (callers > this.#impatient.size ? this.#queued.size : 0);
    while (this.#probed.size < probes && this.#unused.length > 0) {
      // At random, so that nodes rarely probe the same permit.
      const [permit] = this.#unused.splice(core.random.u32() % this.#unused.length, 1);
      void inEmptyContext(() => this.#request(permit as string, false), core.clock);
    }
    if (this.#unused.length === permits.length) onIdle();
    if (this.#probed.size === 0) for (const caller of this.#impatient) caller.reject(new NameQueuedError());
  }

  async #request(permit: string, isWaiting: boolean): Promise<void> {
    const { core, permits, probeMs, register } = this.#port;
    const wait = { operation: "withLock", subject: permits[0], timeoutMs: isWaiting ? FOREVER_MS : probeMs };
    const requests = isWaiting ? this.#queued : this.#probed;
    const request = new LockRequest(core);
    requests.set(permit, request);
    const outcome = await request
      .acquire([permit], wait, (_, process) => register(permit, process, wait, isWaiting))
      .catch((error: Error) => error);
    if (requests.get(permit) !== request) return;
    requests.delete(permit);
    if (outcome === true) {
      this.#callers.get(this.#callers.firstKey() ?? 0)?.resolve(request.first);
      await ended(request.first);
      this.#unused.push(permit);
    } else if (isWaiting) {
      // It failed at a limit, or for good. That costs the newest caller, so it cannot repeat without end.
      this.#callers.values().at(-1)?.reject(outcome);
      this.#unused.push(permit);
    } else {
      void this.#request(permit, true);
      if (outcome !== false) for (const caller of [...this.#impatient].reverse()) caller.reject(outcome);
    }
    void request.end();
    this.#advance();
  }
}
