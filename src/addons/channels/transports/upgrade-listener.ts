import type { IncomingMessage, ServerResponse } from "node:http";
import type { Server } from "node:net";
import type { Duplex } from "node:stream";
import { IS_NODE } from "../../../kernel/environment/runtime.ts";

type OnUpgrade = (request: IncomingMessage, socket: Duplex, head: Buffer) => void;
/** Node.js has the callback since 22.21 and 24.9. */
type HttpServer = Server & { shouldUpgradeCallback?(request: IncomingMessage): boolean };

const UPGRADE_OPTION = /(?:^|,)\s*upgrade\s*(?:,|$)/i;

/**
 * Listens for some of a server's upgrades, and changes nothing for the others. An ordinary listener would: once a server counts
 * one, it no longer serves requests with an `Upgrade` header, such as those of `curl --http2`. So this one hides from the count.
 */
export class UpgradeListener {
  readonly #server: Server;
  readonly #route: (request: IncomingMessage) => OnUpgrade | undefined;
  /** True if the server decides by the count alone. The listener is then always hidden, and `takeRequest` corrects the result. */
  readonly #decidesByCount: boolean;
  #isHidden: boolean;

  /** @param route returns the handler of an upgrade, or undefined if it is the application's */
  constructor(server: HttpServer, route: (request: IncomingMessage) => OnUpgrade | undefined) {
    const { listenerCount, shouldUpgradeCallback } = server;
    this.#server = server;
    this.#route = route;
    // Bun and Deno cannot turn a request into an upgrade.
    this.#isHidden = this.#decidesByCount = IS_NODE && shouldUpgradeCallback === undefined;
    server.listenerCount = (event, listener) => {
      const hides = event === "upgrade" && listener === undefined && this.#isHidden && this.#isListening;
      return listenerCount.call(server, event, listener) - (hides ? 1 : 0);
    };
    if (shouldUpgradeCallback !== undefined)
      server.shouldUpgradeCallback = (request) =>
        this.#handlerOf(request) !== undefined ||
        this.hidden(() => shouldUpgradeCallback.call(server, request));
  }

  start(): void {
    this.#server.on("upgrade", this.#onUpgrade);
  }

  stop(): void {
    this.#server.off("upgrade", this.#onUpgrade);
  }

  /** Handles an upgrade, unless it is the application's. */
  take(request: IncomingMessage, socket: Duplex, head: Buffer): boolean {
    const handler = this.#handlerOf(request);
    handler?.(request, socket, head);
    return handler !== undefined;
  }

  /** Turns a handshake that the server took for a request into an upgrade. Call it synchronously from the `request` event. */
  takeRequest(request: IncomingMessage, response: ServerResponse): boolean {
    if (!this.#decidesByCount || this.#handlerOf(request) === undefined) return false;
    if (!UPGRADE_OPTION.test(request.headers.connection ?? "")) return false;
    // A request that another server passed on would be upgraded there.
    if (Reflect.get(request.socket, "server") !== this.#server) return false;
    if (response.socket !== null) response.detachSocket(response.socket);
    // The server reads this again when its parser has returned. It then releases the socket, and emits `upgrade`.
    Object.assign(request, { upgrade: true });
    return true;
  }

  /** Runs the application's code, which must not count this listener. Some listeners close an unknown upgrade only if alone. */
  hidden<T>(run: () => T): T {
    const wasHidden = this.#isHidden;
    this.#isHidden = true;
    try {
      return run();
    } finally {
      this.#isHidden = wasHidden;
    }
  }

  /** The application may have removed all listeners, to turn WebSockets off. */
  get #isListening(): boolean {
    return this.#server.listeners("upgrade").includes(this.#onUpgrade);
  }

  #handlerOf(request: IncomingMessage): OnUpgrade | undefined {
    const handler = this.#route(request);
    return handler !== undefined && this.#isListening ? handler : undefined;
  }

  readonly #onUpgrade: OnUpgrade = (request, socket, head) => {
    // Fastify forwards the upgrades of its second address for `localhost` to the `emit` that it found when it began to listen.
    if (this.take(request, socket, head)) return;
    // Node.js closes an upgrade that has no listener.
    if (this.#server.listeners("upgrade").length === 1) socket.destroy();
  };
}
