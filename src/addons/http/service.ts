import { createServer, type IncomingMessage, type Server, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { getRequestListener } from "@hono/node-server";
import type { ClusterNode, Scope } from "../../index.ts";
import { InvalidArgumentError, TimeoutError } from "../../kernel/errors/errors.ts";
import { defaultLoggers, type Logger, safeLogger, warningsToStderr } from "../../kernel/logging/logger.ts";
import { MemoryGauge } from "../../kernel/memory/memory-gauge.ts";
import { ProcessMemory } from "../../kernel/memory/process-memory.ts";
import { SystemRandom } from "../../kernel/system-random.ts";
import { announce, exposeGauges } from "../../kernel/telemetry/gauges.ts";
import { INTERNAL_PROBLEM, problemOf, ServiceError } from "../web/problem.ts";
import { systemClock } from "../web/system-clock.ts";
import { AccessControl } from "./access.ts";
import { createApp } from "./app.ts";
import type { ServiceParts } from "./context.ts";
import { cutConnection } from "./cut-connection.ts";
import { hasLeases, TableFeeds } from "./feeds/table-feeds.ts";
import { Readiness } from "./health.ts";
import { baseUrlOf, listen } from "./listen.ts";
import { createMetrics } from "./metrics.ts";
import { isLoopback, parseServiceOptions, type ServiceOptions, type ServiceSettings } from "./options.ts";
import { ProbeServer } from "./probe-server.ts";
import { headersOf } from "./problem-headers.ts";
import { RateLimiter } from "./rate-limiter.ts";
import { secretId } from "./secrets.ts";
import { forwardUpgrade } from "./sessions/forwarding.ts";
import { Internals, SERVICE_SCOPE } from "./sessions/internals.ts";
import { Operations } from "./sessions/operations.ts";
import { isForwarded, Relay } from "./sessions/relay.ts";
import { RemoteSessionError } from "./sessions/session-id.ts";
import { Sessions } from "./sessions/sessions.ts";
import { WebSockets } from "./sessions/websocket.ts";

/** An HTTP server in front of one node. */
export interface Service {
  /** The base URL, such as `http://127.0.0.1:4780`. */
  readonly url: string;
  /** The port that it listens on. */
  readonly port: number;
  /** The admin token that this service has made for itself. Undefined if you gave it `tokens`, or `tokens: false`. */
  readonly token: string | undefined;
  /** The URL of the live page. It contains `token`, if there is one, so keep it as secret. */
  readonly pageUrl: string;
  /** Where the port of the `probes` option listens. It closes with the service. */
  readonly probes?: { readonly url: string; readonly port: number } | undefined;
  /**
   * Begins a graceful shutdown: reports `not ready` and sends `draining` to the sessions, but keeps serving until `close`, so
   * that load balancers have time to notice. `deadlineMs` tells the sessions how much time they have left.
   */
  leave(options: { readonly deadlineMs: number }): void;
  /**
   * Ends all sessions and streams, waits up to `deadlineMs` (default: 5,000) for pending requests, and closes. The node keeps
   * running. Idempotent.
   */
  close(options?: { readonly deadlineMs?: number }): Promise<void>;
}

const CLOSE_TIMEOUT_MS = 5_000;
/** How often Node checks connections for request timeouts. */
const CHECK_CLIENTS_MS = 1_000;

/**
 * Serves a node over HTTP and WebSockets. It listens once the cluster's other servers can forward requests to it, and waits for
 * that at most the node's `limits.registerMs`. It neither prints nor logs its token. Only the server that a client connects to
 * checks the client's token, also if it forwards the request.
 *
 * @throws InvalidArgumentError for invalid options; any error from `listen`, such as for a port that is in use
 * @example
 * ```ts
 * import { startService } from "rollcall/http";
 *
 * const service = await startService(node, { port: 4780 });
 * console.log("The live page is at", service.pageUrl);
 * ```
 */
export async function startService(
  node: ClusterNode,
  options: ServiceOptions = {},
): Promise<Service & AsyncDisposable> {
  checkNode(node);
  const settings = parseServiceOptions(options);
  const parts = await createParts(node, settings, options.logger);
  const service = new HttpService(parts, settings);
  try {
    await waitUntilKnown(parts);
    await service.listen();
  } catch (error) {
    await service.close();
    throw error;
  }
  return service;
}

/**
 * Waits until the other servers know this one's relay, because they forward only to relays that they know:
 *
 * 1. A registers its relay, and opens a session. 2. The client's next request reaches B before A's log entry does. 3. B answers
 * that the session's server is gone.
 */
async function waitUntilKnown({ logger, node }: ServiceParts): Promise<void> {
  try {
    await node.settled();
  } catch (error) {
    // One slow node must not keep every new server from starting.
    if (!(error instanceof TimeoutError)) throw error;
    logger.warn(
      { lagging: error.lagging },
      "Some nodes have not confirmed this HTTP server. Until they catch up, they may answer 404 for its sessions.",
    );
  }
}

export function checkNode(node: ClusterNode): void {
  if (typeof node?.spawn !== "function")
    throw new InvalidArgumentError("node", "(hidden)", "the node that `await startNode()` returns");
}

export async function createParts(
  node: ClusterNode,
  settings: ServiceSettings,
  ownLogger: Logger | undefined,
): Promise<ServiceParts> {
  const { hasDefaultInboxBytes, host, hosts, limits, origins, ownToken, scopes, tokens } = settings;
  const logger = safeLogger(ownLogger ?? defaultLoggers.get(node) ?? warningsToStderr);
  const clock = systemClock();
  const random = new SystemRandom();
  const opened = new Map<string, Scope>([["default", scopeOf(node)]]);
  for (const scope of scopes) if (!opened.has(scope)) opened.set(scope, await node.scope(scope));
  const hasLeaseServers = hasLeases(node);
  const internals = new Internals(node, await node.scope(SERVICE_SCOPE));
  const base = { node, scopes: opened, hasLeaseServers, clock, random, logger, limits, internals };
  const relay = new Relay(base);
  const readiness = await Readiness.create(base, secretId(random), relay.process, settings);
  void Promise.race([relay.draining, relay.process.exited]).then(() => readiness.leave());
  const gauge = hasDefaultInboxBytes ? new MemoryGauge(new ProcessMemory()) : undefined;
  const sessions = new Sessions(base, relay.process.pid, gauge);
  const tableFeeds = new TableFeeds({
    ...base,
    onFreed: (pid, scope, name) => sessions.ofPid(pid)?.onNameFreed(scope, name),
    onJoined: (group) => sessions.leaveClosedGroups(group),
  });
  return {
    ...base,
    access: new AccessControl({
      tokens,
      hasOwnToken: ownToken !== undefined,
      // Always allow the host of the service's own URL. An empty list stays empty, because it can mean "any host".
      hosts: hosts.length === 0 ? hosts : [...hosts, host.toLowerCase()],
      origins,
      isLoopback: isLoopback(host),
    }),
    rateLimiter: new RateLimiter(limits),
    sessions,
    relay,
    operations: new Operations(base, sessions),
    tableFeeds,
    readiness,
    counts: { requests: new Map(), problems: new Map() },
  };
}

function scopeOf({ groups, names, strictNames }: ClusterNode): Scope {
  return { scope: "default", names, strictNames, groups };
}

class HttpService implements Service {
  readonly #parts: ServiceParts;
  readonly #settings: ServiceSettings;
  readonly #webSockets: WebSockets;
  readonly #server: Server;
  readonly #probes: ProbeServer | undefined;
  /** All open connections. Node.js stops tracking upgraded connections, but `close` still waits for them. */
  readonly #sockets = new Set<Duplex>();
  #port = 0;
  #closing: Promise<void> | undefined;

  constructor(parts: ServiceParts, settings: ServiceSettings) {
    this.#parts = parts;
    this.#settings = settings;
    const { limits } = settings;
    this.#webSockets = new WebSockets(parts);
    const metrics = createMetrics(parts, this.#webSockets, settings.processMetrics);
    this.#probes =
      settings.probes && new ProbeServer(settings.probes, parts.readiness, metrics, parts.logger);
    const app = createApp(parts, metrics, settings.origins);
    // A fallback host name: HTTP/1.0 may omit `Host` and HTTP/1.1 may leave it empty, as some health probes do.
    const listener = getRequestListener(app.fetch, { overrideGlobalObjects: false, hostname: "localhost" });
    this.#server = createServer(
      {
        maxHeaderSize: limits.headerBytes,
        requestTimeout: limits.requestMs,
        headersTimeout: Math.min(limits.requestMs, 10_000),
        connectionsCheckingInterval: CHECK_CLIENTS_MS,
        keepAliveTimeout: limits.keepAliveMs,
      },
      (incoming, outgoing) => {
        // Disable keep-alive during shutdown, so that clients do not reuse a connection that is about to close.
        if (parts.readiness.isLeaving) outgoing.setHeader("connection", "close");
        void listener(incoming, outgoing);
      },
    );
    this.#server.maxConnections = limits.connections;
    this.#server.on("connection", (socket: Duplex) => {
      this.#sockets.add(socket);
      socket.once("close", () => this.#sockets.delete(socket));
    });
    this.#server.on("upgrade", (incoming, socket, head) => this.#upgrade(incoming, socket, head));
    parts.relay.serve((tunnel) => this.#server.emit("connection", tunnel));
    announce({ kind: "started", owner: parts.sessions, name: "HTTP service" });
    exposeGauges(parts.sessions, (gauges) => {
      for (const part of [parts.sessions, parts.operations, parts.relay, parts.tableFeeds])
        part.readGauges(gauges);
      gauges.releases({ webSockets: this.#webSockets.size, connections: this.#sockets.size });
    });
  }

  get port(): number {
    return this.#port;
  }

  get url(): string {
    return baseUrlOf({ host: this.#settings.host, port: this.#port });
  }

  get token(): string | undefined {
    return this.#settings.ownToken;
  }

  /** A browser does not send the fragment, so the token stays out of the logs of proxies. */
  get pageUrl(): string {
    return this.token === undefined ? `${this.url}/` : `${this.url}/#token=${this.token}`;
  }

  get probes(): Service["probes"] {
    return this.#probes && { url: this.#probes.url, port: this.#probes.port };
  }

  async listen(): Promise<void> {
    this.#port = await listen(this.#server, this.#settings);
    await this.#probes?.listen();
  }

  leave({ deadlineMs }: { readonly deadlineMs: number }): void {
    this.#parts.readiness.leave();
    this.#parts.sessions.leave(deadlineMs);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  close({ deadlineMs = CLOSE_TIMEOUT_MS }: { readonly deadlineMs?: number } = {}): Promise<void> {
    this.#closing ??= this.#close(deadlineMs);
    return this.#closing;
  }

  async #close(deadlineMs: number): Promise<void> {
    const { clock, readiness, relay, sessions, tableFeeds } = this.#parts;
    announce({ kind: "stopping", owner: sessions });
    readiness.leave();
    sessions.close();
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    this.#webSockets.close();
    sessions.endAll();
    tableFeeds.stop();
    const relayClosed = relay.close();
    this.#server.closeIdleConnections();
    const cancelTimer = clock.after(deadlineMs, () => {
      for (const socket of [...this.#sockets]) cutConnection(socket);
      relay.terminate();
    });
    await Promise.all([closed, relayClosed]);
    cancelTimer();
    readiness.end();
    await this.#probes?.close();
    announce({ kind: "stopped", owner: sessions });
  }

  #upgrade(incoming: IncomingMessage, socket: Duplex, head: Buffer): void {
    const { rateLimiter, clock } = this.#parts;
    // Ignore socket errors: they only close this connection.
    socket.on("error", () => {});
    if (incoming.headers.upgrade?.toLowerCase() !== "websocket") {
      this.#ignoreUpgrade(incoming, socket);
      return;
    }
    try {
      const url = urlOf(incoming);
      if (!isForwarded(incoming)) {
        const retryAfterMs = rateLimiter.take(incoming.socket.remoteAddress ?? "", clock.now());
        if (retryAfterMs > 0) throw new ServiceError("RATE_LIMITED", "Too many requests.", { retryAfterMs });
        this.#webSockets.check(incoming);
      }
      this.#webSockets.accept(incoming, socket, head, url);
    } catch (error) {
      const refuse = (why: unknown): void => this.#refuse(incoming, socket, why);
      if (error instanceof RemoteSessionError)
        forwardUpgrade({ incoming, socket, head, relay: this.#parts.relay, home: error.home, refuse });
      else refuse(error);
    }
  }

  /**
   * Serves a request that offers another upgrade as plain HTTP, since some clients offer HTTP/2 every time. A request with a body
   * is rejected, because the body can no longer be read at this point.
   */
  #ignoreUpgrade(incoming: IncomingMessage, socket: Duplex): void {
    const { headers } = incoming;
    if (headers["transfer-encoding"] !== undefined || Number(headers["content-length"] ?? 0) > 0) {
      const why = "Send the body over HTTP/1.1, without an Upgrade header.";
      this.#refuse(incoming, socket, new ServiceError("BAD_REQUEST", why));
      return;
    }
    this.#server.emit("request", incoming, responseOn(socket, incoming));
  }

  /** Sends an error response and closes the connection, by force if the client keeps it open. */
  #refuse(incoming: IncomingMessage, socket: Duplex, error: unknown): void {
    const problem = problemOf(error) ?? INTERNAL_PROBLEM;
    if (problem === INTERNAL_PROBLEM) this.#parts.logger.error({ error }, "Cannot open a WebSocket.");
    const outgoing = responseOn(socket, incoming);
    outgoing.statusCode = problem.status;
    outgoing.setHeaders(new Headers(headersOf(problem))).end(`${JSON.stringify(problem)}\n`);
    const cancelTimer = this.#parts.clock.after(CLOSE_TIMEOUT_MS, () => socket.destroy());
    socket.once("close", cancelTimer);
  }
}

/** Creates a response on a raw socket, because Node provides none for upgrade requests. */
function responseOn(socket: Duplex, incoming: IncomingMessage): ServerResponse {
  const outgoing = new ServerResponse(incoming);
  outgoing.setHeader("connection", "close");
  outgoing.assignSocket(socket as Socket);
  outgoing.on("finish", () => socket.end());
  return outgoing;
}

function urlOf({ url = "/" }: IncomingMessage): URL {
  const base = "http://localhost";
  if (!URL.canParse(url, base)) throw new ServiceError("BAD_REQUEST", "The address is not a valid URL.");
  return new URL(url, base);
}
