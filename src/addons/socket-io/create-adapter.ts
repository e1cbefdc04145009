import type { ClusterNode } from "../../index.ts";
import { InvalidArgumentError, NotSupportedError } from "../../kernel/errors/errors.ts";
import { type Namespace, RollcallAdapter } from "./adapter.ts";
import { Hub, type ServerOptions } from "./hub.ts";
import { createOldAdapter, runBeside } from "./migration.ts";
import { type AdapterOptions, parseOptions } from "./options.ts";

interface Server {
  readonly opts: ServerOptions;
  adapter(...next: unknown[]): unknown;
}

/**
 * Returns the value for the `adapter` option of a server of Socket.IO 4.6 or later. Servers on nodes of the same cluster then act as one.
 * With a Socket.IO that lacks what the adapter needs, `new Server()` or `io.adapter()` throws `NotSupportedError`.
 *
 * Data other than events, such as the result of `fetchSockets`, travels as JSON plus binary data. `serverSideEmit` always times out after 5 s.
 * Just after a socket joins a room, a sender's newer events can overtake its earlier ones. So can its `socketsJoin`, `socketsLeave`
 * and `disconnectSockets`.
 *
 * With connection state recovery, missed events are replayed after the middlewares, and `socketsJoin`, `socketsLeave` and
 * `disconnectSockets` also apply to disconnected sessions. Events from an unreachable server arrive when it is back. If it can no longer
 * deliver them, the client is disconnected, and reconnects without its session.
 *
 * @throws InvalidArgumentError
 * @example
 * ```ts
 * import { createAdapter } from "rollcall/socket.io";
 * import { Server } from "socket.io";
 *
 * const io = new Server(3000, { adapter: createAdapter(node) });
 * io.to("room:42").emit("news", "hello");
 * ```
 */
export function createAdapter(
  node: ClusterNode,
  options?: AdapterOptions,
): (nsp: Namespace) => RollcallAdapter {
  const settings = parseOptions("createAdapter", node, options);
  const { migration } = settings;
  const servers = new WeakMap<object, { hub: Hub; oldAdapters: Set<() => Promise<void>> }>();
  const attach = (server: Server) => {
    // Events that come through the old adapter bypass the journal, so a recovered client could have missed some.
    const { connectionStateRecovery: _, ...withoutRecovery } = server.opts;
    const hub = new Hub(node, settings, migration ? withoutRecovery : server.opts);
    const state = { hub, oldAdapters: new Set<() => Promise<void>>() };
    servers.set(server, state);
    beforeReplacement(server, () => {
      servers.delete(server);
      hub.mesh.close();
      for (const close of state.oldAdapters) void close();
    });
    return state;
  };
  // Not an arrow function, because Socket.IO calls it with `new`.
  return function adapterFor(nsp) {
    checkInternals(nsp);
    const old = migration && createOldAdapter(nsp, migration);
    const { hub, oldAdapters } = servers.get(nsp.server) ?? attach(nsp.server as Server);
    return old ? runBeside(old, nsp, hub, oldAdapters) : new RollcallAdapter(nsp, hub);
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

/** `io.adapter(next)` drops the current adapter without closing it, which would stay in the cluster as one more server. */
function beforeReplacement(server: Server, leave: () => void): void {
  const { adapter } = server;
  server.adapter = (...next) => {
    if (next.length === 0) return adapter.call(server);
    if (next[0] === adapter.call(server)) return server;
    server.adapter = adapter;
    leave();
    return adapter.apply(server, next);
  };
}

/** Checks the private parts of Socket.IO that the adapter uses, except those of a socket, since none exists yet. */
function checkInternals(nsp: Namespace): void {
  const { _add, _createSocket, _fns, _onServerSideEmit, _remove, run, server } = Object(nsp);
  const missing = Object.entries({
    "server.opts": server?.opts,
    "server._nsps": server?._nsps,
    "server.parentNsps": server?.parentNsps,
    "namespace._add": _add,
    "namespace._createSocket": _createSocket,
    "namespace._fns": _fns,
    "namespace._onServerSideEmit": _onServerSideEmit,
    "namespace._remove": _remove,
    "namespace.run": run,
  }).flatMap(([name, part]) => (part ? [] : [name]));
  if (missing.length > 0)
    throw new NotSupportedError(
      `This version of Socket.IO lacks ${missing.join(", ")}, which Rollcall's adapter needs. Install socket.io 4.6 or a later 4.x.`,
    );
}
