import { quote } from "../../../kernel/errors/quote.ts";
import { makeHandle } from "../../../kernel/method-proxy.ts";
import type { Key } from "../store.ts";
import type { AnyObjectType } from "../types.ts";

/** Creates the proxy that `node.object()` returns. */
export function objectHandle(
  { definition, name }: AnyObjectType,
  key: Key,
  call: (method: string, args: readonly unknown[]) => Promise<unknown>,
): object {
  return makeHandle("ObjectHandle", {
    hasDefinition: "state" in definition,
    defines: (method) => defines(definition, method),
    call,
    address: () => ({ object: name, key }),
    describe: () => `${name}(${quote(key)})`,
  });
}

/** True if the definition has a call or read of this name. */
export function defines(definition: AnyObjectType["definition"] | undefined, method: string): boolean {
  return Object.hasOwn(definition?.calls ?? {}, method) || Object.hasOwn(definition?.reads ?? {}, method);
}
