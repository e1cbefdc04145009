// These declarations import nothing, so that a page compiles without the types of Node.js.

/** The state of a handle. While `stale`, `value` is the last known value, if there is one. While `refused`, `reason` says why. */
export type Seen<T> =
  | { status: "live"; value: T; reason?: never }
  | { status: "stale" | "refused"; value?: T; reason?: string };

/** The users in a topic, by id. Each has one entry in `metas` per connection, with the metadata given to `track`. */
export type Presences<Meta = Record<string, unknown>> = Record<
  string,
  { metas: ({ phx_ref: string } & Meta)[] }
>;

/** A value that changes. Its functions are stable, work unbound, and fit React's `useSyncExternalStore`. */
export type Store<T> = {
  /** Returns the same object until the state changes. Does not join the topic. */
  get(): Seen<T>;
  /** Calls the listener at each change, and at once unless the state is `stale`. Returns a function that unsubscribes. */
  subscribe(listener: (seen: Seen<T>) => void): () => void;
  /** Always returns the same `stale` state, for rendering on a server and hydration. Every handle has it. */
  initial?(): Seen<T>;
};

export type Handle<T> = Required<Store<T>>;

/** The routes of the union `A` whose pattern matches the topic `T`. */
export type Route<A, T> = A extends { topic: infer P } ? (T extends P ? A : never) : never;

type Args<F> = F extends (...args: infer A) => unknown ? A : never;
type Result<F> = F extends (...args: never) => infer R ? Awaited<R> : never;
type PresencesOf<R> = R extends { presence: infer Meta extends object } ? Presences<Meta> : Presences;
type Reset = { reset: Record<never, never> };

/** The handle of a `channel` route. Its value is the presence list, which is empty without `presence`. */
export type Room<R> = R extends { input: infer I; emits: infer O; on: infer H }
  ? Handle<PresencesOf<R>> & {
      /**
       * Listens to an event, and returns a function that stops listening. With `history: true`, the event `reset` means that
       * earlier messages are not available: load your data now. A `reset` listener that comes later gets a `reset` of its own, within
       * 2 s. The recent messages follow it, but only for the listeners that were added with it, with no `await` in between.
       *
       * Nothing else is replayed, so a listener that comes later misses what `join` pushed. A component without a `reset` listener
       * should pass the same function in every render, because a new one could get another component's replay.
       */
      on<E extends keyof O | "reset">(event: E, listener: (payload: (O & Reset)[E]) => void): () => void;
      /** Sends an event at most once. Resolves with the handler's result, or rejects with a `ChannelError`, within 10 s. */
      push<E extends keyof I & keyof H>(event: E, input: I[E]): Promise<Result<H[E]>>;
    }
  : never;

/** The handle of a `live` route. Its value is the result of the object's read. */
export type Live<R> = R extends { value: infer V; calls: infer C }
  ? Handle<V> & {
      /** Who else shows this topic. The list is empty without `presence`. */
      presence: Handle<PresencesOf<R>>;
      /**
       * The object's calls. Each takes effect at most once, and resolves or rejects with a `ChannelError` within 10 s. After a
       * reconnect they are repeated in order, and a repeat gets the first attempt's error.
       */
      calls: { [K in keyof C]: (input: Args<C[K]>[0]) => Promise<Result<C[K]>> };
    }
  : never;

/** The options of `client.live`. */
export interface HandleOptions {
  /**
   * A joined handle joins again when its parameters change, and a room without history may miss broadcasts meanwhile. Pass
   * false for parameters that only the next join needs, such as a ticket or the time. Default: true.
   */
  rejoin?: boolean | undefined;
}

/** The options of `client.channel`. */
export interface RoomOptions extends HandleOptions {
  /**
   * How many of the last messages follow each `reset`, at most the route's `recent`. The largest number given for a topic
   * holds. Raising it brings `reset` and the messages again, so a listener can get one twice. Default: 0.
   */
  recent?: number | undefined;
}

/** The options of `connect`. */
export interface ConnectOptions {
  /** Called before each connection attempt, and before the login expires. If it throws or hangs, it is called again later. */
  token?(): string | undefined | Promise<string | undefined>;
  /** Sent in the URL. The server's `connect` gets them as `params`, except those that are null or undefined. */
  params?: Record<string, string | null | undefined> | undefined;
  /** The WebSocket class, such as that of `ws`. Default: the global one, or long polling if there is none. */
  transport?: (new (url: string, protocols?: string[]) => object) | undefined;
}

/** The state of a client's connection. It is `idle` while neither it nor a handle is in use. */
export interface ConnectionState {
  readonly status: "idle" | "connecting" | "connected" | "refused" | "closed";
  /** Set while `connected`. */
  readonly transport?: "websocket" | "longpoll";
  /**
   * Set while `refused`: the message of the error that the server's `connect` threw, or a default text. A refused client retries
   * every 15 s, or sooner with a new token.
   */
  readonly reason?: string;
}

/** Its functions are stable, work unbound, and fit React's `useSyncExternalStore`. */
export type ConnectionStore = {
  /** Returns the same object until the state changes. Does not connect. */
  get(): ConnectionState;
  /** Connects, and calls the listener at once and at each change. Returns a function that unsubscribes. */
  subscribe(listener: (state: ConnectionState) => void): () => void;
  /** Always returns the same `idle` state, for rendering on a server and hydration. */
  initial(): ConnectionState;
};

/** One connection to a channels server, shared by all its handles. */
export interface Client<App extends { routes: { topic: string } }> {
  /**
   * Returns the handle of a topic, the same one each time. It joins with its first listener or push, and leaves a second after
   * the last. A refused handle asks again at a new listener or a new connection.
   *
   * @param params given to the server's `join`. If they have changed, the handle joins again. It resends them after a change of login
   * @throws TypeError if `recent` is not a whole number from 0
   */
  channel<T extends App["routes"]["topic"]>(
    topic: T,
    params?: Record<string, unknown>,
    options?: RoomOptions,
  ): Room<Route<App["routes"], T>>;
  /** Like `channel`, for a live object. */
  live<T extends App["routes"]["topic"]>(
    topic: T,
    params?: Record<string, unknown>,
    options?: HandleOptions,
  ): Live<Route<App["routes"], T>>;
  /** The state of the connection, for example for an "offline" banner. */
  readonly connection: ConnectionStore;
  /**
   * Connects anew with a fresh `token()`, also after `close()`. Call it after a login or logout: handles forget their values, and
   * pending pushes and calls reject.
   */
  reconnect(): void;
  /** Disconnects until `reconnect()`. Handles turn `stale`, and pending pushes and calls reject. */
  close(): void;
}

/** The type of the server when `connect` gets no type argument: every topic, event and call is allowed. */
export interface UntypedApp {
  routes: {
    topic: string;
    input: Record<string, unknown>;
    emits: Record<string, Record<string, unknown>>;
    on: Record<string, () => unknown>;
    value: unknown;
    calls: Record<string, (input: unknown) => unknown>;
  };
}
