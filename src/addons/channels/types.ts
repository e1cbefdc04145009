import type { IncomingHttpHeaders } from "node:http";
import type { Server } from "node:net";
import type {
  AnyObjectType,
  Args,
  Logger,
  ObjectStore,
  Read,
  Remote,
  Result,
  Routing,
  StandardSchema,
} from "../../index.ts";
import type { ChannelLimits } from "./limits/limits.ts";
import type { ChannelStats } from "./stats.ts";

/** A value, or a promise of it. */
export type Maybe<T> = T | Promise<T>;

/** Finds the route of topic `T` among the routes `A` of an application. */
export type Route<A, T> = A extends { topic: infer P } ? (T extends P ? A : never) : never;

type Schemas = Record<string, StandardSchema<object>>;
/** The input or output type of each schema, by event. */
type Side<S extends Schemas, W extends "input" | "output"> = {
  [E in keyof S]: NonNullable<S[E]["~standard"]["types"]>[W];
};
/** The topics that a pattern matches. */
type Topic<P> = P extends `${infer Start}*` ? `${Start}${string}` : P;
type Send<O> = <E extends keyof O>(event: E, payload: O[E]) => Promise<void>;
/** Like the built-in `NoInfer`, which TypeScript 5.2 lacks. */
type Uninferred<T> = [T][T extends unknown ? 0 : never];
type NoEvents = Record<never, never>;
type Handlers<U, I extends Schemas, O extends Schemas, M> = {
  [E in keyof I]: (
    input: Side<I, "output">[E],
    context: Context<U, Side<O, "input">, Meta<M, "input">>,
  ) => unknown;
};
type PresenceOption = boolean | StandardSchema<object>;
/** The metadata for an option `presence`: what `track` takes, or what clients get. */
type Meta<M, W extends "input" | "output"> = M extends StandardSchema
  ? NonNullable<M["~standard"]["types"]>[W]
  : W extends "input"
    ? object
    : Record<string, unknown>;
/** The calls that accept the user as their third argument. */
type Safe<C, U> = {
  [K in keyof C]: C[K] extends (self: never, input: never, user: U) => unknown ? K : never;
}[keyof C];

/** The fields that every user has. `connect` may add others. */
export type User = {
  /** Identifies the user for `disconnect` and for presence. Not empty. */
  id: string;
  /** When the connection is closed unless the client has renewed its token, in milliseconds since 1970. */
  expiresMs?: number;
};

/** The argument of `connect`. */
export type ConnectRequest = {
  /** The client's `authToken`, or else `params.token`. */
  token?: string;
  /** The query parameters. Nested ones keep their brackets, as in `a[b]`. */
  params: Record<string, string>;
  /** The headers of the HTTP request. */
  headers: IncomingHttpHeaders;
  /** The remote address of the socket, which behind a proxy is the proxy's. It is never taken from a header. */
  address: string;
};

/** One client's join of one topic. */
export type Visit<U> = {
  /** The value that `connect` returned. */
  user: U;
  /** The part of the topic that `*` matched. Empty if the pattern has no `*`. */
  key: string;
  /** The client's join parameters. They are not validated. */
  params: Record<string, unknown>;
  /** Aborted when the client leaves, is refused or loses its connection. That of `join` also before `join` runs for a renewed token. */
  signal: AbortSignal;
};

type Track<M> = {
  /**
   * Replaces the metadata of this client's presence, until it joins again.
   *
   * @throws InvalidArgumentError if `meta` is not a plain JSON object that fits the schema, or the route has no `presence`;
   * LimitExceededError
   */
  track(meta: M): void;
};

/** The argument of a channel's `join`, and the second argument of its handlers. */
export type Context<U, O, M = object> = Visit<U> &
  Track<M> & {
    /**
     * Sends an event to this client, and resolves when the client has room for more. During `join`, it is held until the client is
     * admitted. Failures reject and are logged.
     */
    push: Send<O>;
    /**
     * Sends an event to all clients in the topic, on all nodes. With `history`, it resolves when saved, or rejects after 10 s.
     * Failures reject and are logged.
     */
    broadcast: Send<O>;
    /** Like `broadcast`, but it skips this client. The user's other clients get the event. */
    broadcastFrom: Send<O>;
  };

type Removal = {
  /**
   * Ends this user's channels in the topic as refused, on all nodes, also while their `join` is running. Make `join` refuse the
   * user first, or the client can return.
   *
   * @param message the reason that the clients get
   */
  remove(userId: string, message?: string): void;
};

/** What `to` returns for the route `R`. */
type Audience<R> = [R] extends [never]
  ? { broadcast: Send<unknown> }
  : [R] extends [{ emits: infer O }]
    ? Removal & {
        /** Sends an event to all clients in the topic, on all nodes, like `broadcast` in a handler. */
        broadcast: Send<O>;
        /** Sends an event to this user's clients in the topic, on all nodes, at most once. It is not recorded in the history. */
        send<E extends keyof O>(userId: string, event: E, payload: O[E]): Promise<void>;
      }
    : Removal;

/** The options of `createChannels`. */
export interface ChannelsOptions<U> {
  /**
   * Authenticates a client. To refuse it, return undefined, or throw an error with the `code` `REFUSED`, whose message reaches the
   * page. Other errors are logged, and the client gets HTTP 503.
   *
   * It runs again when the client renews its token, with the headers, `params` and address of the original request. Those cannot
   * show a logout. So if it reads a cookie or the `Authorization` header, the server warns once, and clients reconnect at
   * `expiresMs` instead. If a renewal changes the user, those channels restart whose handlers have taken `signal` or still `push`
   * for the former user. The fields `expiresMs`, `iat`, `exp`, `nbf` and `jti` do not count as a change. A change in
   * place counts, up to four levels deep in plain objects, arrays, sets and maps.
   *
   * It also runs again for each connection when the server may have missed a `disconnect`, at most 400 times a second. If the user
   * has changed, `join` runs again. If it refuses, or returns another `id`, Rollcall's client has 5 s to send a new token, and other
   * clients are disconnected. A guest stays despite a new `id`, if it has no token or `params`, and `connect` reads none of its
   * headers. If it throws, the client stays, and the check is repeated. After ten minutes, an error counts as a refusal if other
   * clients pass.
   */
  connect(
    request: ConnectRequest & {
      /** Aborted if the result is no longer needed: the client has gone, `connectMs` has passed, or the server is draining. */
      signal: AbortSignal;
    },
  ): Maybe<U | undefined>;
  /**
   * Saves the messages of channels with `history`. A crash then delays them by about a second. Without a store, clients get a `reset`
   * when a topic's owner is killed, and after a network split on the side whose history is discarded. Without a store, a broadcast
   * does not get slower as its history fills, unless objects without a store take a quarter of the node's `objectBytes`.
   */
  store?: ObjectStore | undefined;
  /** The path that clients connect to. Default: `/socket`. */
  path?: string | undefined;
  /**
   * The pages that may connect: `https://example.com`, `//example.com` (any scheme), `//*.example.com` (subdomains) or `*` (all).
   * A list replaces the default, so include the server's own origin. Default: pages of the host that they connect to, and over TLS
   * only those with TLS. Requests without an `Origin` header pass. Long polling sends cookies to another origin only if the page
   * is listed.
   */
  origins?: readonly string[] | undefined;
  /** Overrides single limits. `ChannelLimits` gives the defaults. */
  limits?:
    | ({ [L in keyof ChannelLimits]?: number | undefined } & Record<string, number | undefined>)
    | undefined;
  /**
   * Applications with the same name share their topics in the cluster. It is also the name of the pub-sub that holds their
   * presences, which `createPresence(createPubSub(node, { name }))` lists. Default: `channels` for the default path, else a
   * name derived from `path`.
   */
  name?: string | undefined;
  /** The `routing` of that pub-sub. Must be the same on all nodes. Default: `"table"`. */
  routing?: Routing | undefined;
  /** Default: warnings and errors go to standard error. */
  logger?: Logger | undefined;
}

/** An application's channels on one node. `U` is its user, and `A` the union of its routes. */
export interface Channels<U, A> extends AsyncDisposable {
  /**
   * Adds a channel. The handlers of one client in one topic run one at a time, in order.
   *
   * @param pattern a topic, or a prefix followed by `*`. The longest match wins
   * @throws InvalidArgumentError
   */
  channel<
    P extends string,
    I extends Schemas = NoEvents,
    O extends Schemas = NoEvents,
    H = NoEvents,
    M extends PresenceOption = boolean,
  >(
    pattern: P,
    options: {
      /** The events that clients may push, each with the schema of its input. Default: none. */
      accepts?: I;
      /** The events that the server sends. Clients get the output of the schema. */
      emits?: O;
      /**
       * Keeps recent broadcasts, so that a client that reconnects gets those it missed, or a `reset`. A burst over `historyBytes`
       * can also cause a `reset` on nodes that lag. Payloads must be objects, not arrays. Default: false.
       */
      history?: boolean;
      /** With `history`, a client may ask for up to this many of the last messages after each `reset`. Default: 0. */
      recent?: number;
      /**
       * Tracks each client under `user.id`, and sends the topic's presences to all of them. A synchronous schema describes the
       * metadata. If it refuses `{}`, a client is listed from its first `track`. Default: false.
       */
      presence?: M;
      /**
       * Collects presence changes for this long, and sends them as one diff. Lists lag by up to this time, including a client's
       * first one. A user who comes and goes within one batch is not shown, and `phx_ref_prev` can name a skipped update. Batching
       * saves most frames, but few bytes. 0 to 60,000; needs `presence`. Default: 0, which sends each change at once.
       */
      presenceBatchMs?: number;
      /** Runs at every join, rejoin and renewal of the token. Only `true` admits the client. */
      join(context: Context<U, Side<O, "input">, Meta<M, "input">>): Maybe<boolean>;
      /** A handler for each accepted event. Its result is the reply, and must be plain JSON. */
      on?: H & Uninferred<Handlers<U, I, O, M>>;
    } & ([keyof I] extends [never] ? unknown : { on: unknown }) &
      ({ history: true } | { recent?: never }),
  ): Channels<
    U,
    | A
    | {
        topic: Topic<P>;
        input: Side<I, "input">;
        emits: Side<O, "output">;
        on: H;
        presence: Meta<M, "output">;
      }
  >;

  /**
   * Shows clients the current value of an object's read. The object's key is what `*` matched, or the pattern if it has no `*`.
   * A value that is not plain JSON shows as `stale`. With a store, clients go back to an older state only if you restore it.
   *
   * @throws InvalidArgumentError, also if a listed call is not `checked`
   */
  live<
    P extends string,
    D extends AnyObjectType,
    R extends Read<D>,
    C extends Safe<D["definition"]["calls"], U> & keyof Remote<D> = never,
    M extends PresenceOption = false,
  >(
    pattern: P,
    type: D,
    options: {
      /** Runs at every join, rejoin and renewal of the token. Only `true` admits the client. */
      join(visit: Visit<U> & Track<M extends false ? never : Meta<M, "input">>): Maybe<boolean>;
      /** The name of the read whose value clients see. */
      read: R;
      /** The arguments of the read. Each distinct list costs one watch per node. Default: no arguments. */
      args?(visit: Visit<U>): [...Args<Remote<D>[R]>];
      /** The calls that clients may make. They get `(self, input, user)`. Default: none. */
      calls?: C[];
      /** As for `channel`. */
      presence?: M;
      /** As for `channel`. */
      presenceBatchMs?: number;
    },
  ): Channels<
    U,
    | A
    | { topic: Topic<P>; value: Result<Remote<D>[R]>; calls: Pick<Remote<D>, C>; presence: Meta<M, "output"> }
  >;

  /**
   * Addresses a topic from outside its handlers. This node needs no clients and no `attach`, but the same `path` and routes.
   *
   * @throws InvalidArgumentError if no route matches the topic
   */
  to<T extends string>(topic: T): Audience<Route<A, T>>;

  /**
   * Serves `path` on a `node:http` or `node:https` server: Express's `listen()`, `fastify.server` or Hono's `serve()`. The
   * server's own listeners get all other requests and upgrades.
   *
   * @throws InvalidArgumentError
   */
  attach(server: Server): this;

  /** Closes this user's connections on all nodes, and refuses those whose `connect` is running. Clients then reconnect. */
  disconnect(userId: string): void;

  /**
   * Refuses new connections and closes the present ones in batches, each after its running calls have replied. Resolves when they
   * are closed and this node's broadcasts are saved. `node.drain()` calls it.
   *
   * A connection waits at most `limits.closeMs`, and starts no new push meanwhile. Rollcall's client takes those to the next server,
   * and those of `phoenix` time out. A push that crosses the close has the outcome `unknown`.
   */
  drain(): Promise<void>;

  /**
   * Closes all connections at once, detaches from the servers and stops hosting histories. Idempotent. Stopping the node calls it.
   * Close the HTTP server too, or long-polling Phoenix clients may stop retrying.
   */
  close(): Promise<void>;

  /** Returns the current sizes and the counters of this node. */
  stats(): ChannelStats;

  /** Only a type, for `connect<typeof app>()` in the client. */
  readonly routes: A;
}
