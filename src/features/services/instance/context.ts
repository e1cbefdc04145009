import type { AnyServiceType, ServiceCallOptions, ServiceContext, ServiceHandle } from "../types.ts";

/** What a run of a method knows about its caller. */
export interface RunLimits {
  readonly signal: AbortSignal;
  /** When the caller times out, on the monotonic clock. `Infinity` if it never does. */
  readonly expiresAtMs: number;
}

export interface ContextHost {
  nowMs(): number;
  service<D extends AnyServiceType>(
    type: D,
    options: ServiceCallOptions | undefined,
    parent: ServiceContext,
  ): ServiceHandle<D>;
}

/** Not a private field, which a proxy or a derived object around the context could not read. */
const LIMITS = Symbol("limits");

/** Has only own properties and bound functions, because methods destructure it and wrappers spread it. */
export class MethodContext implements ServiceContext {
  /** A getter, because creating a signal costs more than a call, and most methods need none. */
  static readonly #SIGNAL: PropertyDescriptor = {
    enumerable: true,
    configurable: true,
    get(this: MethodContext) {
      return this[LIMITS].signal;
    },
  };

  declare readonly signal: AbortSignal;
  readonly remainingMs: () => number;
  readonly service: ServiceContext["service"];
  readonly [LIMITS]: RunLimits;

  constructor(host: ContextHost, limits: RunLimits) {
    this[LIMITS] = limits;
    this.remainingMs = () => Math.max(0, limits.expiresAtMs - host.nowMs());
    this.service = (type, options) => host.service(type, options, this);
    Object.defineProperty(this, "signal", MethodContext.#SIGNAL);
  }
}
