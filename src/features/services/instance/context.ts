import type { ServiceContext } from "../types.ts";

/** What a run of a method knows about its caller. */
export interface RunLimits {
  readonly signal: AbortSignal;
  /** When the caller times out, on the monotonic clock. `Infinity` if it never does. */
  readonly expiresAtMs: number;
}

export interface ContextHost {
  nowMs(): number;
  /** Returns `node.service` for the calls that a method makes. */
  serviceFor(parent: ServiceContext): ServiceContext["service"];
}

/** Its properties are getters, because most methods use none of them, and functions are bound, because methods destructure it. */
export class MethodContext implements ServiceContext {
  readonly #host: ContextHost;
  readonly #limits: RunLimits;

  constructor(host: ContextHost, limits: RunLimits) {
    this.#host = host;
    this.#limits = limits;
  }

  get signal(): AbortSignal {
    return this.#limits.signal;
  }

  get remainingMs(): () => number {
    return () => Math.max(0, this.#limits.expiresAtMs - this.#host.nowMs());
  }

  get service(): ServiceContext["service"] {
    return this.#host.serviceFor(this);
  }
}
