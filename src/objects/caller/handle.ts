import { inspect } from "node:util";
import { quote } from "../../kernel/quote.ts";
import type { Key } from "../store.ts";
import type { AnyObjectType } from "../types.ts";

/** What test runners and loggers look for in any value. With `socket` or `setHeader`, pino takes it for an HTTP request or response. */
const PROBED = new Set(["inspect", "asymmetricMatch", "toISOString", "getMonth", "socket", "setHeader"]);

/**
 * What `node.object()` returns. Any property is a call, because a program need not have the type's code. The exceptions are those that
 * awaiting, printing and serialising use, unless the type defines them.
 */
export function makeHandle(
  { definition, name }: AnyObjectType,
  key: Key,
  call: (method: string, args: readonly unknown[]) => Promise<unknown>,
): object {
  const isDefined = (method: string): boolean =>
    Object.hasOwn(definition.calls ?? {}, method) || Object.hasOwn(definition.reads ?? {}, method);
  // Without the type's code, `inspect` may well be one of its calls.
  const isReserved = (method: string): boolean =>
    method in ObjectHandle.prototype ||
    (PROBED.has(method) && ("state" in definition || method !== "inspect"));
  return new Proxy(Object.freeze(new ObjectHandle(name, key)), {
    get(target, method) {
      if (method === "then") return undefined;
      if (typeof method === "string" && (!isReserved(method) || isDefined(method)))
        return (...args: readonly unknown[]) => {
          const answer = call(method, args);
          // Some other library may be probing the handle, and would not await the refusal.
          if ("state" in definition && !isDefined(method)) answer.catch(() => undefined);
          return answer;
        };
      const own: unknown = Reflect.get(target, method);
      return typeof own === "function" && method !== "constructor" ? own.bind(target) : own;
    },
  });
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
