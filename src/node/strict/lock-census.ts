import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import type { Pid } from "../../kernel/ids.ts";
import type { Demand, LeaseFigures } from "../../kernel/telemetry/lock-figures.ts";
import { monotonicNow } from "../../kernel/time/clock.ts";
import type { NodeCore } from "../core.ts";
import { keyOf } from "./key.ts";
import type { Leases } from "./leases.ts";
import { LockRequest } from "./lock-request.ts";

/** Counts one node's callers of the locks in a scope. It is made for a listing, so that locks need not keep count. */
export class LockCensus {
  /** By the name of the lock. */
  readonly demand = new Map<string, Demand>();
  readonly #core: NodeCore;
  readonly #leases: Leases;
  readonly #scope: string;
  /** The callers with `take: "all"`, by the strict name of each permit that they have. */
  readonly #writers = new Map<string, LockRequest>();

  constructor(core: NodeCore, leases: Leases, scope: string, prefix: string) {
    this.#core = core;
    this.#leases = leases;
    this.#scope = scope;
    const isListed = (of: { readonly scope: string; readonly name: string }) =>
      of.scope === scope && of.name.startsWith(prefix);
    // One caller of permits may have no request at the lease servers, or several, so the callers are counted instead.
    for (const request of core.work.all()) {
      if (!(request instanceof LockRequest) || request.permitCall === undefined) continue;
      const call = request.permitCall;
      if (!isListed(call)) continue;
      const demand = this.#demandOf(call.name);
      demand.permits = Math.max(demand.permits, call.permits);
      if (call.isWaiting) demand.waiting += 1;
      if (call.takesAll) for (const { name } of request.leases.values()) this.#writers.set(name, request);
    }
    for (const request of leases.requests())
      if (request.isWaiting && !request.isPermit && isListed(request))
        this.#demandOf(request.name).waiting += 1;
  }

  /** @param name a strict name that this node holds */
  figuresOf(name: string): LeaseFigures {
    const nowMs = monotonicNow(this.#core.clock);
    const grantedAtMs = (each: string) => this.#leases.known.get(keyOf(this.#scope, each))?.atMs ?? nowMs;
    const request = this.#writers.get(name);
    const leases = [...(request?.leases.values() ?? [])];
    if (!leases.some((lease) => lease.name === name && lease.isHeld()))
      return { heldMs: Math.round(nowMs - grantedAtMs(name)), writer: undefined };
    // A writer has the lock since it got its last permit.
    const heldMs = Math.round(nowMs - Math.max(...leases.map((lease) => grantedAtMs(lease.name))));
    const writer = { pid: leases[0]?.pid as Pid, isWaiting: request?.permitCall?.isWaiting === true };
    return { heldMs, writer };
  }

  #demandOf(name: string): Demand {
    return getOrCreate(this.demand, name, () => ({ waiting: 0, permits: 0 }));
  }
}
