import { inspect } from "node:util";

/**
 * Properties that test runners and loggers probe on any value. pino treats a value with `socket` or `setHeader` as an HTTP
 * request or response.
 */
const PROBED_PROPERTIES = new Set(["asymmetricMatch", "toISOString", "getMonth", "socket", "setHeader"]);

/**
 * Probed properties that stay remote calls without the type's definition, because they could be its methods. Fastify treats a
 * decorator with `getter` or `setter` as an accessor, and NestJS calls the lifecycle hooks of each provider.
 */
const PROBED_METHODS = new Set([
  "inspect",
  "getter",
  "setter",
  "onModuleInit",
  "onApplicationBootstrap",
  "onModuleDestroy",
  "beforeApplicationShutdown",
  "onApplicationShutdown",
]);

/** What a handle refers to. */
export interface HandleTarget {
  /** False if the program has only the name of the type. */
  readonly hasDefinition: boolean;
  defines(method: string): boolean;
  call(method: string, args: unknown[]): unknown;
  /** The handle's JSON. */
  address(): object;
  /** The handle as text, such as `cart("ann")`. */
  describe(): string;
}

/**
 * Creates the proxy for an object or a service. Every property is a remote call, because the program may not have the type's
 * code. Properties used for awaiting, printing and serialising are exempt, unless the type defines them.
 *
 * @param label precedes the description when the handle is printed
 */
export function makeHandle(label: string, remote: HandleTarget): object {
  return new Proxy(new Handle(label, remote), Handle.traps);
}

function isReserved(method: string, { hasDefinition }: HandleTarget): boolean {
  return (
    method in Handle.prototype ||
    PROBED_PROPERTIES.has(method) ||
    (hasDefinition && PROBED_METHODS.has(method))
  );
}

const PRINT = Symbol("print");

class Handle {
  /** Programs make a handle for each request, so all share their traps. Refusing writes is also cheaper than freezing each. */
  static readonly traps: ProxyHandler<Handle> = {
    set: () => false,
    defineProperty: () => false,
    get(target, method) {
      if (method === "then") return undefined;
      const remote = target.#remote;
      const isDefined = typeof method === "string" && remote.defines(method);
      if (typeof method === "string" && (isDefined || !isReserved(method, remote)))
        return (...args: unknown[]) => {
          const answer = remote.call(method, args);
          // Another library may be probing the handle, and would leave the rejection unhandled.
          if (remote.hasDefinition && !isDefined && answer instanceof Promise) answer.catch(() => undefined);
          return answer;
        };
      const own: unknown = Reflect.get(target, method);
      return typeof own === "function" && method !== "constructor" ? own.bind(target) : own;
    },
  };

  readonly #label: string;
  readonly #remote: HandleTarget;

  constructor(label: string, remote: HandleTarget) {
    this.#label = label;
    this.#remote = remote;
  }

  toJSON(): object {
    return this.#remote.address();
  }

  toString(): string {
    return this.#remote.describe();
  }

  [Symbol.toPrimitive](): string {
    return this.#remote.describe();
  }

  /** Node.js calls this on the proxy, which has no private fields. */
  [inspect.custom](): string {
    return this[PRINT]();
  }

  [PRINT](): string {
    return `${this.#label} ${this.#remote.describe()}`;
  }
}
