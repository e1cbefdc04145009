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
   * It takes nine subscriptions, plus one for each method, in the queue group `q`. If NATS refuses one, none stays open, and
   * concurrent calls of `expose` and `feed` may reject too. `$SRV.INFO` has a `checked` method's JSON Schema in
   * `metadata.request_schema`. Discovery never shows the cluster's name, and `$SRV.STATS` counts time in nanoseconds.
   *
   * A body that is an array is still one argument. A method without a result replies `null`. A request without a reply subject
   * still runs, and its failures are logged at most once a minute. The header `Nats-Service-Error` has an error's `detail`, cut to
   * 200 printable ASCII characters. The `outcome` is `none` for bad input and overload, and `unknown` for a result that is too large.
   *
   * @throws InvalidArgumentError, BusClosedError; UnauthorizedError if NATS refuses a subscription; TimeoutError after 30 s
   */
  expose<D extends AnyServiceType>(type: D, options: ExposeOptions<D>): Promise<Intake>;
  /**
   * Returns a handle whose methods each send one request to `<prefix>.<method>`. The default timeout is `limits.callMs`.
   * An empty body stands for `undefined`. Awaiting or printing the handle sends nothing.
   *
   * A call has the outcome `none` with `INVALID_ARGUMENT` (a value that JSON lacks, such as a `Date`), `LIMIT_EXCEEDED` (over
   * `max_payload`), `NO_SUCH_NAME` and `UNAUTHORIZED`. It is `unknown` with `TIMEOUT` and `CALL_FAILED`, and either with `BUS_CLOSED`.
   * If the reply has error headers, the error's `cause` has the strings `code`, `message` and `body`.
   *
   * @throws InvalidArgumentError
   */
  service<T = Record<string, (input?: unknown) => unknown>>(
    prefix: string,
    options?: WaitingOptions,
  ): NatsHandle<T>;
  /**
   * Passes each message of a subject to one listener among the cluster's feeds with this name and subject, in its publisher's
   * order. Resolves once some node listens. The subject can contain `*` and `>`, and has at most 512 bytes, like the name.
   * Drops are logged at most once a minute for each cause, without the body. `dropped` is their total on this node.
   *
   * If the reader freezes, another node takes over after `deadAfterMs` and 3.5 s without an answer. A reader that has had no round
   * trip to NATS for 3 s holds up to 64 MiB or 1,000,000 messages, and later drops those that a successor may have delivered.
   * Without permission for `_INBOX.rollcall-feed.*`, a frozen reader keeps its share until NATS disconnects it. A reader takes up
   * to three subscriptions.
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
  /**
   * Unsubscribes, finishes what was received, and flushes the replies. It can be repeated, never rejects, and stops no instance.
   * A feed's reader first waits up to 5 s for a successor, and then up to 30 s for its listener's promises. `node.stop()` waits
   * for nothing: a feed drops its queue, and logs the number as `discarded`. `connection.drain()` does not wait for that queue either.
   */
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
