import { inspect } from "node:util";
import { quote } from "../../../kernel/quote.ts";
import type { Key } from "../store.ts";
import type { AnyObjectType } from "../types.ts";

/**
 * Properties that test runners and loggers probe on any value. pino treats a value with `socket` or `setHeader` as an HTTP
 * request or response.
 */
const PROBED_PROPERTIES = new Set([
  "inspect",
  "asymmetricMatch",
  "toISOString",
  "getMonth",
  "socket",
  "setHeader",
]);

/**
 * Creates the proxy that `node.object()` returns. Every property is a remote call, because the program may not have the type's
 * code. Properties used for awaiting, printing and serialising are exempt, unless the type defines them.
 */
export function makeHandle(
  { definition, name }: AnyObjectType,
  key: Key,
  call: (method: string, args: readonly unknown[]) => Promise<unknown>,
): object {
  // Without the type's definition, `inspect` could be one of its methods.
  const isReserved = (method: string): boolean =>
    method in ObjectHandle.prototype ||
    (PROBED_PROPERTIES.has(method) && ("state" in definition || method !== "inspect"));
  return new Proxy(Object.freeze(new ObjectHandle(name, key)), {
    get(target, method) {
      if (method === "then") return undefined;
      if (typeof method === "string" && (!isReserved(method) || defines(definition, method)))
        return (...args: readonly unknown[]) => {
          const answer = call(method, args);
          // Another library may be probing the handle, and would leave the rejection unhandled.
          if ("state" in definition && !defines(definition, method)) answer.catch(() => undefined);
          return answer;
        };
      const own: unknown = Reflect.get(target, method);
      return typeof own === "function" && method !== "constructor" ? own.bind(target) : own;
    },
  });
}

/** True if the definition has a call or read of this name. */
export function defines(definition: AnyObjectType["definition"] | undefined, method: string): boolean {
  return Object.hasOwn(definition?.calls ?? {}, method) || Object.hasOwn(definition?.reads ?? {}, method);
}

class ObjectHandle {
  readonly #type: string;
  readonly #key: Key;

  constructor(type: string, key: Key) {
    this.#type = type;
    this.#key = key;
  }

  /** The object's address. */
  toJSON(): { readonly object: string; readonly key: Key } {
    return { object: this.#type, key: this.#key };
  }

  toString(): string {
    return this[Symbol.toPrimitive]();
  }

  [Symbol.toPrimitive](): string {
    return `${this.#type}(${quote(this.#key)})`;
  }

  [inspect.custom](): string {
    return `ObjectHandle ${this[Symbol.toPrimitive]()}`;
  }
}
