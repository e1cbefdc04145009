import type { Pid } from "../../kernel/ids.ts";
import { monotonicNow } from "../../kernel/time/clock.ts";
import type { WaitOptions } from "../../runtime/waiting/waits.ts";
import type { NodeCore } from "../core.ts";
import type { Leases } from "../strict/leases.ts";
import type { JobView } from "./types.ts";

/** A holder on a suspect node may lose its lease at any time, and cannot say so. It is looked up this often. */
const SUSPECT_CACHE_MS = 250;

/** Finds the holder of one strict name: in this node's cache while that can be trusted, otherwise on the lease servers. */
export class HolderFinder {
  readonly #core: NodeCore;
  readonly #leases: Leases;
  readonly #key: string;
  #isStale = false;
  /** The singleton's candidates when the last lookup began. */
  #job: JobView | undefined;
  #lookup: AbortController | undefined;

  constructor(core: NodeCore, leases: Leases, key: string) {
    this.#core = core;
    this.#leases = leases;
    this.#key = key;
  }

  /** Distrusts the cache until the next lookup. */
  invalidate(): void {
    this.#isStale = true;
  }

  cached(job: JobView | undefined): Pid | undefined {
    const { clock, machine, self } = this.#core;
    const known = this.#leases.known.get(this.#key);
    if (known === undefined) return undefined;
    const { node, pid } = known.holder;
    if (node === self) return this.#leases.isHeldHere(this.#key) ? pid : undefined;
    if (this.#isStale) return undefined;
    // A node that leaves, or has given up the job, may stop before it could return a message.
    if (job?.runsOn.includes(node) !== true && (job !== this.#job || machine.isLeaving(node)))
      return undefined;
    const ageMs = monotonicNow(clock) - known.atMs;
    if (ageMs >= SUSPECT_CACHE_MS && machine.isSuspect(node)) return undefined;
    return ageMs < this.#leases.settings.ttlMs && machine.isUp(node) ? pid : undefined;
  }

  async lookUp(job: JobView | undefined, wait: WaitOptions): Promise<Pid | undefined> {
    this.#isStale = false;
    this.#job = job;
    this.#lookup = new AbortController();
    try {
      return (await this.#leases.lookup(this.#key, { ...wait, signal: this.#lookup.signal }))?.pid;
    } catch (error) {
      this.#isStale = true;
      throw error;
    } finally {
      this.#lookup = undefined;
    }
  }

  cancelLookup(): void {
    this.#lookup?.abort();
  }

  /** Returns the error for a call that times out during a lookup. Undefined if there is no lookup. */
  timeoutError(wait: WaitOptions): Error | undefined {
    return this.#lookup && this.#leases.timeoutError(wait);
  }
}
