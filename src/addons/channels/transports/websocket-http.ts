import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import { WebSocketServer } from "ws";
import type { Clients } from "../client-admission.ts";
import { systemClock } from "../clock-and-random.ts";
import type { ChannelLimits } from "../limits/limits.ts";
import { encode, HEARTBEAT_TOPIC } from "../protocol/wire.ts";
import { headerOf, isCurrentClient, tokenOfProtocols } from "./request.ts";
import { HAS_RAW_SOCKETS, WebSocketGroup, WebSocketTransport } from "./websocket.ts";

const PROTOCOL = "phoenix";
const POLICY_VIOLATION = 1008;

/** Performs WebSocket handshakes. */
export class WebSocketHttp {
  readonly #clients: Clients;
  readonly #group: WebSocketGroup;
  readonly #server: WebSocketServer;

  constructor(clients: Clients, limits: ChannelLimits) {
    this.#clients = clients;
    this.#group = new WebSocketGroup(limits);
    this.#server = new WebSocketServer({
      noServer: true,
      clientTracking: false,
      // `ws` would cut a connection at 60 unwritten pongs. That counts as no flood, so the client could reconnect and go on.
      autoPong: !HAS_RAW_SOCKETS,
      maxPayload: limits.frameBytes,
      // A client that offers subprotocols closes unless the server selects one.
      handleProtocols: (offered) => (offered.has(PROTOCOL) ? PROTOCOL : false),
    });
    this.#server.on("wsClientError", (_error, socket) => {
      clients.countRefusal("version");
      // RFC 6455, section 4.4: the client may try again with a version that is named here.
      this.#refuse(socket, "400 Bad Request\r\nsec-websocket-version: 13");
    });
  }

  get size(): number {
    return this.#group.open.size;
  }

  /** Never rejects. */
  async handle(
    request: IncomingMessage,
    socket: Duplex,
    head: Buffer,
    query: URLSearchParams,
  ): Promise<void> {
    socket.on("error", ignore);
    if (this.#clients.checkOrigin(request) === "refused") return this.#refuse(socket, "403 Forbidden");
    const authToken = tokenOfProtocols(headerOf(request.headers, "sec-websocket-protocol"));
    const abandon = (): void => this.#clients.abandon(request);
    socket.on("end", abandon).on("close", abandon);
    const admission = await this.#clients.admit(request, query, authToken);
    socket.off("end", abandon).off("close", abandon);
    if (admission.kind === "refused" && isCurrentClient(query))
      return this.#refuseLogin(request, socket, head, admission.message);
    if (admission.kind !== "admitted")
      return this.#refuse(socket, admission.kind === "full" ? "503 Service Unavailable" : "403 Forbidden");
    if (socket.destroyed) return admission.cancel();
    // If the handshake fails, `ws` does not call back.
    socket.once("close", admission.cancel);
    this.#server.handleUpgrade(request, socket, head, (webSocket) => {
      socket.off("close", admission.cancel);
      // `ws` now has its own listener.
      if (HAS_RAW_SOCKETS) socket.off("error", ignore);
      admission.open(new WebSocketTransport(webSocket, socket, this.#group));
    });
  }

  /** Browsers hide the status of a failed handshake from the page, so this one succeeds, only to carry the reason. */
  #refuseLogin(request: IncomingMessage, socket: Duplex, head: Buffer, message: string | undefined): void {
    this.#server.handleUpgrade(request, socket, head, (webSocket) => {
      this.#limitClosing(socket);
      const json = JSON.stringify({ message });
      webSocket.on("error", ignore);
      webSocket.send(encode({ kind: "push", joinRef: null, topic: HEARTBEAT_TOPIC, event: "refused", json }));
      webSocket.close(POLICY_VIOLATION, "refused");
    });
  }

  #refuse(socket: Duplex, status: string): void {
    if (socket.destroyed) return;
    this.#limitClosing(socket);
    socket.end(`HTTP/1.1 ${status}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n`);
  }

  /** The HTTP server's timeouts do not apply after an upgrade request, so a client that never reads needs one here. */
  #limitClosing(socket: Duplex): void {
    const destroy = (): void => void socket.destroy();
    socket.once("close", systemClock().after(this.#group.limits.closeMs, destroy)).once("finish", destroy);
  }
}

function ignore(): void {}
