import type { AnyServiceType, Logger, NatsBusOptions, WaitingOptions } from "../../index.ts";

/** The options of `createBridge`. */
export interface BridgeOptions {
  /** A connection of `nats` or `@nats-io/transport-node`, made with `maxReconnectAttempts: -1`. The bridge never closes it. */
  readonly connection: NonNullable<NatsBusOptions["connection"]>;
  /** Default: warnings and errors go to standard error. */
  readonly logger?: Logger | undefined;
  /** Overrides single limits. `BridgeLimits` gives the defaults. */
  readonly limits?: BridgeLimits | undefined;
}

/**
 * Limits for each `expose` and each `feed`. Past one, a request is refused with 429, and a feed's message is dropped.
 * In a burst, a feed also queues up to this much for its listener.
 */
export interface BridgeLimits {
  /** Requests under way, or messages whose listener's promise is pending. Default 100,000. */
  readonly pendingMessages?: number | undefined;
  /** The total size of their bodies. Default 64 MiB. */
  readonly pendingBytes?: number | undefined;
}

/** Connects a cluster with programs that use a plain NATS client. Only NATS permissions guard it, not the cluster's `secret`. */
export interface Bridge {
  /**
   * Offers methods as a NATS service (ADR-32), each on the subject `<name>.<method>`. This node needs no instance.
   *
   * @throws InvalidArgumentError, BusClosedError; UnauthorizedError if NATS refuses a subscription; TimeoutError after 30 s
   */
  expose<D extends AnyServiceType>(type: D, options: ExposeOptions<D>): Promise<Intake>;
  /**
   * Returns a handle whose methods each send one request to `<prefix>.<method>`. The default timeout is `limits.callMs`.
   *
   * @throws InvalidArgumentError
   */
  service<T = Record<string, (input?: unknown) => unknown>>(
    prefix: string,
    options?: WaitingOptions,
  ): NatsHandle<T>;
  /**
   * Passes each message of a subject to one listener among the cluster's feeds with this name and subject, in its publisher's
   * order. Resolves once some node listens.
   *
   * @throws like `expose`
   */
  feed(name: string, subject: string, listener: FeedListener): Promise<Intake>;
}

/** Gets the parsed JSON, or undefined for an empty body. A returned promise does not delay the next message. */
export type FeedListener = (message: unknown, context: { readonly subject: string }) => unknown;

/** The options of `bridge.expose`. */
export interface ExposeOptions<D extends AnyServiceType> {
  /** Calls and reads that need at most one argument. No other method is reachable. */
  readonly methods: readonly (Unary<D["definition"]["calls"]> | Unary<D["definition"]["reads"]>)[];
  /** Letters, digits, `_` and `-`. Default: the service's name. */
  readonly name?: string | undefined;
  /** A SemVer version, which discovery reports. Default `0.0.0`. */
  readonly version?: string | undefined;
  /** The timeout of each call, in milliseconds. Default: `limits.callMs`. */
  readonly timeoutMs?: number | undefined;
}

/** An exposed service or a feed. It drains and stops with its node. */
export interface Intake extends AsyncDisposable {
  /** Unsubscribes, finishes what was received, and flushes the replies. It can be repeated, and never rejects. */
  close(): Promise<void>;
}

/** The methods of a NATS service. `T` is an interface of functions with at most one argument. */
export type NatsHandle<T> = {
  readonly [K in keyof T]: T[K] extends (...args: infer A extends [unknown?]) => infer R
    ? (...args: A) => Promise<Awaited<R>>
    : never;
};

type Unary<T> = keyof {
  [K in keyof T as string extends K
    ? never
    : T[K] extends (context: never, input: never) => unknown
      ? K
      : never]: true;
};
