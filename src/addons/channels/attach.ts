import type { IncomingMessage, ServerResponse } from "node:http";
import type { Server } from "node:net";
import type { Duplex } from "node:stream";
import { InvalidArgumentError } from "../../kernel/errors.ts";
import { splitTarget } from "./request.ts";

/** One application's transports. */
export interface Endpoint {
  readonly path: string;
  request(request: IncomingMessage, response: ServerResponse, query: URLSearchParams): void;
  upgrade(request: IncomingMessage, socket: Duplex, head: Buffer, query: URLSearchParams): void;
}

/** Applications on one server share an interceptor. Otherwise each would leave it to the others to close an unknown upgrade. */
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
  readonly #server: Server;
  readonly #endpoints = new Map<string, Endpoint>();

  constructor(server: Server) {
    this.#server = server;
    const emit = server.emit as (event: string, ...args: unknown[]) => boolean;
    // Never unwrapped, because other libraries may wrap it in turn. Without endpoints it passes everything on.
    server.emit = (event: string, ...args: unknown[]) =>
      this.#take(event, args) || emit.call(server, event, ...args);
  }

  add(endpoint: Endpoint): void {
    const { path } = endpoint;
    if ((this.#endpoints.get(path) ?? endpoint) !== endpoint) {
      const message = `Another application already serves ${path} on this server. Give one of them another path.`;
      throw new InvalidArgumentError("path", path, "a path that is free", message);
    }
    if (this.#endpoints.size === 0) this.#server.on("upgrade", this.#onUpgrade);
    this.#endpoints.set(path, endpoint);
  }

  remove(endpoint: Endpoint): void {
    if (this.#endpoints.get(endpoint.path) === endpoint) this.#endpoints.delete(endpoint.path);
    if (this.#endpoints.size === 0) this.#server.off("upgrade", this.#onUpgrade);
  }

  /** Node.js emits upgrades only if they have a listener, and then no longer closes them itself. */
  readonly #onUpgrade = (request: IncomingMessage, socket: Duplex, head: Buffer): void => {
    // Fastify forwards the upgrades of its second address for `localhost` to the `emit` that it found when it began to listen.
    if (this.#take("upgrade", [request, socket, head])) return;
    if (this.#server.listenerCount("upgrade") === 1) socket.destroy();
  };

  #take(event: string, args: readonly unknown[]): boolean {
    if (event !== "request" && event !== "upgrade") return false;
    const request = args[0] as IncomingMessage;
    const [path, query] = splitTarget(request.url);
    const suffix = event === "request" ? "/longpoll" : "/websocket";
    const endpoint = path.endsWith(suffix) ? this.#endpoints.get(path.slice(0, -suffix.length)) : undefined;
    if (endpoint === undefined) return false;
    // The application may have removed all listeners, to turn WebSockets off.
    if (event === "upgrade" && !this.#server.listeners(event).includes(this.#onUpgrade)) return false;
    const params = new URLSearchParams(query);
    if (event === "request") endpoint.request(request, args[1] as ServerResponse, params);
    else endpoint.upgrade(request, args[1] as Duplex, args[2] as Buffer, params);
    return true;
  }
}
