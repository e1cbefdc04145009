import { AsyncLocalStorage, AsyncResource, executionAsyncId } from "node:async_hooks";
import { InvalidArgumentError } from "./errors/errors.ts";
import { simulation } from "./simulation.ts";
import type { Clock } from "./time/clock.ts";

/** A resource inherits the context that it is created in, and a program may import this module lazily, inside a request. */
function emptyResource(): AsyncResource {
  const resource = new AsyncResource("Rollcall");
  // Node.js has no public way to drop a context.
  for (const symbol of Object.getOwnPropertySymbols(resource)) {
    // Up to Node.js 22. The property must go, so that the proxy below sees a write.
    if (symbol.description === "kResourceStore") Reflect.deleteProperty(resource, symbol);
    // From 24 on. This one must stay: each entry into the scope reads it, which is several times slower through the proxy.
    if (symbol.description === "context_frame") Reflect.set(resource, symbol, undefined);
  }
  return resource;
}

const { runInAsyncScope } = AsyncResource.prototype;
const EMPTY = emptyResource();

/**
 * Up to Node.js 22, `enterWith()` writes to the current resource, so callbacks that use it cannot share a resource. But a
 * resource per message adds a tenth to the cost of a delivery. So callbacks share this resource until its proxy prototype detects
 * a write.
 */
let shared: AsyncResource | undefined = Object.setPrototypeOf(
  emptyResource(),
  new Proxy(AsyncResource.prototype, {
    set(...write) {
      shared = undefined;
      return Reflect.set(...write);
    },
  }),
);

/** Async id of the shared resource, if contexts are stored on resources. Code running in it need not re-enter it. Bun has no ids. */
const SHARED_ID = "_propagate" in AsyncLocalStorage.prototype ? shared?.asyncId() || undefined : undefined;

/** True if a callback can be called directly: it would see no async context, and leave none behind for the next callback. */
function isInEmptyContext(): boolean {
  return shared !== undefined && executionAsyncId() === SHARED_ID;
}

/**
 * Runs a function in a new, empty async context: every `AsyncLocalStorage` has no value there. A thenable result becomes a `Promise` in
 * that context, because query builders start their work in `then`. Simulated code stays in its simulation, on the node with `clock`.
 */
export function inEmptyContext<T>(run: () => T, clock?: Clock): T | Promise<Awaited<T>> {
  const simulated = simulation.caller?.(clock)?.wrap(runToPromise.bind(run));
  if (simulated !== undefined) return EMPTY.runInAsyncScope(inOwnResource, undefined, simulated) as T;
  if (shared === undefined) return EMPTY.runInAsyncScope(inOwnResource, undefined, run) as T;
  if (isInEmptyContext()) return runToPromise.call(run) as T;
  return runInAsyncScope.call(shared, runToPromise as () => unknown, run) as T;
}

/** Like `inEmptyContext`, but passes two arguments. It needs no closure, which matters at millions of messages a second. */
export function callInEmptyContext<A, B>(run: (a: A, b: B) => unknown, a: A, b: B, clock: Clock): unknown {
  if (isInEmptyContext()) return run(a, b);
  if (shared === undefined || simulation.caller !== undefined)
    return inEmptyContext(run.bind(undefined, a, b), clock);
  return runInAsyncScope.call(shared, callToPromise as () => unknown, run, a, b);
}

function callToPromise<A, B>(this: (a: A, b: B) => unknown, a: A, b: B): unknown {
  return toPromise(this(a, b));
}

function inOwnResource(run: () => unknown): unknown {
  return new AsyncResource("Rollcall", 0).runInAsyncScope(runToPromise, run);
}

/** Like `storage.run`, but it does not write to the shared resource, which would end the sharing for good. */
export function withStore<T>(storage: AsyncLocalStorage<T>, store: T, run: () => unknown): unknown {
  return inOwnResource(() => storage.run(store, () => runToPromise.call(run)));
}

/** Takes the function as `this`, because passing it as an argument makes `runInAsyncScope` allocate an array. */
function runToPromise(this: () => unknown): unknown {
  return toPromise(this());
}

function toPromise(result: unknown): unknown {
  return isThenable(result) ? Promise.resolve(result) : result;
}

/** Aborts a signal that users listen to, so that their listeners do not run in the context of the code that caused the abort. */
export function abortInEmptyContext(controller: AbortController, reason?: unknown): void {
  inEmptyContext(() => controller.abort(reason));
}

export function isThenable(value: unknown): value is PromiseLike<unknown> {
  return (
    typeof value === "object" && value !== null && typeof (value as { then?: unknown }).then === "function"
  );
}

/**
 * Runs a callback and discards its result. Passes any exception or rejection to `onError`.
 *
 * @returns for an async callback, a promise that resolves when the callback has settled and never rejects
 */
export function runCaught(
  run: () => unknown,
  onError: (error: unknown) => void,
): Promise<unknown> | undefined {
  try {
    const result = run();
    return isThenable(result) ? Promise.resolve(result).catch(onError) : undefined;
  } catch (error) {
    onError(error);
    return undefined;
  }
}

/**
 * Returns the result of a callback that must be synchronous.
 *
 * @throws InvalidArgumentError if it is a promise. A rejection of that promise is ignored.
 */
export function syncResult<T>(name: string, result: T): T {
  if (!isThenable(result)) return result;
  Promise.resolve(result).catch(() => undefined);
  const message = `${name} returned a promise. It must be synchronous.`;
  throw new InvalidArgumentError(name, result, "a synchronous function", message);
}
