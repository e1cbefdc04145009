import type { WaitingOptions } from "../../runtime/types.ts";
import type { MethodStats } from "../methods/metrics.ts";

/** The first argument of every method of a service. */
export interface ServiceContext {
  /** Aborted when no caller waits for this run of the method any more, but not after it has answered. */
  readonly signal: AbortSignal;
  /** Returns the milliseconds until the caller times out. `Infinity` in a stream, and for a one-way message. */
  readonly remainingMs: () => number;
  /** Returns a handle whose calls are aborted with `signal`. Their default timeout is the remaining time, or else `limits.callMs`. */
  readonly service: <D extends AnyServiceType>(type: D, options?: ServiceCallOptions) => ServiceHandle<D>;
}

/** The `calls` or `reads` of a definition. */
export type ServiceMethods = Record<string, (context: ServiceContext, ...args: never[]) => unknown>;

/** The `streams` of a definition. */
export type ServiceStreams = Record<
  string,
  (context: ServiceContext, ...args: never[]) => AnyIterable<unknown> | PromiseLike<AnyIterable<unknown>>
>;

type AnyIterable<T> = AsyncIterable<T> | Iterable<T>;

export interface ServiceDefinition<
  C extends ServiceMethods,
  R extends ServiceMethods,
  S extends ServiceStreams,
> {
  /** Methods that may have side effects. A call goes to another instance only if it is known not to have begun. */
  readonly calls?: C;
  /** Methods that are safe to run twice. A read is repeated elsewhere if its instance dies, hangs or is unusually slow. */
  readonly reads?: R;
  /** Generators, or other functions that return an iterable. The caller reads the values with `for await`. */
  readonly streams?: S;
}

/** A service, as returned by `defineService`. */
export interface ServiceType<
  C extends ServiceMethods = ServiceMethods,
  R extends ServiceMethods = ServiceMethods,
  S extends ServiceStreams = ServiceStreams,
> {
  readonly name: string;
  readonly definition: { readonly calls: C; readonly reads: R; readonly streams: S };
}

/** Any service, whatever its methods. */
export type AnyServiceType = ServiceType;

/** A service whose methods are not known. Its handle accepts any method and arguments. */
export interface UntypedService extends AnyServiceType {
  readonly isNameOnly: true;
}

type Methods<T> = {
  readonly [K in keyof T as string extends K ? never : K]: T[K] extends (
    first: never,
    ...args: infer Args
  ) => infer Out
    ? (...args: Args) => Promise<Awaited<Out>>
    : never;
};

type Streams<T> = {
  readonly [K in keyof T as string extends K ? never : K]: T[K] extends (
    first: never,
    ...args: infer Args
  ) => infer Out
    ? (...args: Args) => AsyncIterable<Awaited<Out> extends AnyIterable<infer Item> ? Awaited<Item> : never>
    : never;
};

/** A handle to a service: its methods without their first parameter. Calls and reads return promises, and streams async iterables. */
export type ServiceHandle<D extends AnyServiceType> = D extends UntypedService
  ? { readonly [method: string]: (...args: unknown[]) => Promise<unknown> & AsyncIterable<unknown> }
  : Methods<D["definition"]["calls"]> &
      Methods<D["definition"]["reads"]> &
      Streams<D["definition"]["streams"]>;

/** For a stream, `timeoutMs` limits only the wait for an instance. */
export interface ServiceCallOptions extends WaitingOptions {
  /** Calls with the same key go to the same instance while it is up, from any node. They wait for it if it is busy. */
  readonly key?: string | undefined;
}

export interface ServeOptions {
  /** How many methods the instance runs at once, 1 to 1,000,000. An open stream counts as one. Default: 1,000. */
  readonly concurrency?: number | undefined;
}

export interface CloseOptions {
  /** Methods and streams that still run after this many milliseconds are aborted. Default: `limits.drainMs`. */
  readonly deadlineMs?: number | undefined;
}

/** One instance of a service. Returned by `node.serve()`. */
export interface ServiceInstance extends AsyncDisposable {
  /** Sends new calls to other instances. Resolves when the running methods and open streams have ended, or at the deadline. */
  close(options?: CloseOptions): Promise<void>;
}

/** What this node's instances of one service have done, since the node started. */
export interface ServiceStats {
  /** The instances that have not closed. */
  readonly instances: number;
  /** The methods and streams that run now. */
  readonly running: number;
  /** Calls that arrived while `concurrency` methods were running. They waited, or went to another instance. */
  readonly busy: number;
  /** The methods that have been used. */
  readonly methods: Readonly<Record<string, MethodStats>>;
}
