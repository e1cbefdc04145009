import type { IncomingMessage, ServerResponse } from "node:http";
import {
  Http2ServerRequest,
  Http2ServerResponse,
  type IncomingHttpHeaders,
  type ServerHttp2Stream,
} from "node:http2";
import type { Server } from "node:net";
import type { Duplex } from "node:stream";
import { InvalidArgumentError } from "../../../kernel/errors/errors.ts";
import type { LongPollHttp } from "./longpoll-http.ts";
import { splitTarget } from "./request.ts";
import { UpgradeListener } from "./upgrade-listener.ts";
import type { WebSocketHttp } from "./websocket-http.ts";

/** One application's transports. */
export interface Endpoint {
  readonly path: string;
  readonly longPolls: LongPollHttp;
  readonly webSockets: WebSocketHttp;
}

/** Applications on one server share an interceptor, which knows the paths that are taken. */
const interceptors = new WeakMap<Server, Interceptor>();

/**
 * @returns a function that detaches the endpoint
 * @throws InvalidArgumentError
 */
export function attach(server: Server, endpoint: Endpoint): () => void {
  if (typeof server?.address !== "function" || typeof server.emit !== "function") {
    const expected =
      "an HTTP server: the result of createServer(), Express's app.listen() or Hono's serve(), or fastify.server";
    throw new InvalidArgumentError("server", typeof server, expected, `attach() needs ${expected}.`);
  }
  const interceptor = interceptors.get(server) ?? new Interceptor(server);
  interceptors.set(server, interceptor);
  interceptor.add(endpoint);
  return () => interceptor.remove(endpoint);
}

/**
 * Takes its endpoints' requests and upgrades before the server's listeners see them, by wrapping `emit`. A listener would not be
 * enough: the application's listeners may be added later and would answer too, and other WebSocket servers reject unknown paths.
 */
class Interceptor {
  readonly #endpoints = new Map<string, Endpoint>();
  readonly #upgrades: UpgradeListener;

  constructor(server: Server) {
    this.#upgrades = new UpgradeListener(server, ({ headers, url }) => {
      const found =
        headers.upgrade?.toLowerCase() === "websocket" ? this.#find(url, "/websocket") : undefined;
      return found && ((...upgrade) => void found.endpoint.webSockets.handle(...upgrade, found.query));
    });
    const emit = server.emit as (event: string, ...args: unknown[]) => boolean;
    // Never unwrapped, because other libraries may wrap it in turn. Without endpoints it passes everything on.
    server.emit = (event: string, ...args: unknown[]) => {
      if (this.#take(event, args)) return true;
      if (event !== "upgrade") return emit.call(server, event, ...args);
      return this.#upgrades.hidden(() => emit.call(server, event, ...args));
    };
  }

  add(endpoint: Endpoint): void {
    const { path } = endpoint;
    if ((this.#endpoints.get(path) ?? endpoint) !== endpoint) {
      const message = `Another application already serves ${path} on this server. Give one of them another path.`;
      throw new InvalidArgumentError("path", path, "a path that is free", message);
    }
    if (this.#endpoints.size === 0) this.#upgrades.start();
    this.#endpoints.set(path, endpoint);
  }

  remove(endpoint: Endpoint): void {
    if (this.#endpoints.get(endpoint.path) === endpoint) this.#endpoints.delete(endpoint.path);
    if (this.#endpoints.size === 0) this.#upgrades.stop();
  }

  #take(event: string, args: readonly unknown[]): boolean {
    switch (event) {
      case "request":
        return this.#takeRequest(...(args as [IncomingMessage, ServerResponse]));
      case "stream":
        return this.#takeStream(...(args as [ServerHttp2Stream, IncomingHttpHeaders]));
      case "upgrade":
        return this.#upgrades.take(...(args as [IncomingMessage, Duplex, Buffer]));
      default:
        return false;
    }
  }

  #takeRequest(request: IncomingMessage, response: ServerResponse): boolean {
    const found = this.#find(request.url, "/longpoll");
    found?.endpoint.longPolls.handle(request, response, found.query);
    return found !== undefined || this.#upgrades.takeRequest(request, response);
  }

  /** An HTTP/2 server emits `request` only if that has a listener, and its `stream` listeners would answer too. */
  #takeStream(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): boolean {
    const found = this.#find(headers[":path"], "/longpoll");
    if (found === undefined) return false;
    // These classes imitate those of HTTP/1, except that HTTP/2 has `:authority` in place of `Host`.
    const host = headers[":authority"] ?? headers.host;
    const request: unknown = new Http2ServerRequest(stream, { ...headers, host }, {}, []);
    const response: unknown = new Http2ServerResponse(stream);
    found.endpoint.longPolls.handle(request as IncomingMessage, response as ServerResponse, found.query);
    return true;
  }

  #find(url: string | undefined, suffix: string): { endpoint: Endpoint; query: URLSearchParams } | undefined {
    const [path, query] = splitTarget(url);
    const endpoint = path.endsWith(suffix) ? this.#endpoints.get(path.slice(0, -suffix.length)) : undefined;
    return endpoint && { endpoint, query: new URLSearchParams(query) };
  }
}
