import type { ClusterNode } from "../../index.ts";
import { InvalidArgumentError } from "../../kernel/errors.ts";
import { type Namespace, RollcallAdapter } from "./adapter.ts";
import { Hub, type ServerOptions } from "./hub.ts";
import { type AdapterOptions, parseOptions } from "./options.ts";

/**
 * Returns the value for the `adapter` option of a Socket.IO 4 server. Servers on nodes of the same cluster then act as one.
 *
 * @throws InvalidArgumentError
 */
export function createAdapter(
  node: ClusterNode,
  options?: AdapterOptions,
): (nsp: Namespace) => RollcallAdapter {
  const settings = parseOptions("createAdapter", node, options);
  const hubs = new WeakMap<object, Hub>();
  // Not an arrow function, because Socket.IO calls it with `new`.
  return function adapterFor(nsp) {
    const { server } = nsp as Namespace & { server: { opts: ServerOptions } };
    const hub = hubs.get(server) ?? new Hub(node, settings, server.opts);
    hubs.set(server, hub);
    return new RollcallAdapter(nsp, hub);
  };
}

/** Returns the adapter of a server's main namespace, or of a namespace. @throws InvalidArgumentError if it is another adapter */
export function adapterOf(of: { readonly adapter: unknown; readonly sockets: unknown }): RollcallAdapter {
  const { adapter } = (typeof of?.adapter === "function" ? of.sockets : (of ?? {})) as { adapter?: unknown };
  if (adapter instanceof RollcallAdapter) return adapter;
  throw new InvalidArgumentError(
    "of",
    "(not shown)",
    "a Socket.IO server or namespace that uses createAdapter()",
  );
}
