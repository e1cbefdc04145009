import { EventEmitter } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { Server, type Socket } from "socket.io";
import type { Place } from "../contest.ts";
import { type AdapterKind, type Backend, openBackend } from "./adapters.ts";

/** Has one socket on each server. A marker that is emitted to it arrives behind all earlier emits. */
const MARKERS = "markers";
const READY = -1;
const READY_EVERY_MS = 100;

/** A real Socket.IO server. The sockets of `connect` have no transport: they pass encoded packets to a function. */
export class BenchServer implements AsyncDisposable {
  readonly io: Server;
  readonly backend: Backend;
  readonly #engine = Object.assign(new EventEmitter(), { close() {} });
  readonly #markers = new EventEmitter();
  #lastMarker = -Infinity;
  #greeting: NodeJS.Timeout | undefined;

  private constructor(backend: Backend) {
    this.backend = backend;
    this.io = new Server(backend.options).bind(this.#engine as never);
  }

  static async open(kind: AdapterKind, place: Place, key: string): Promise<BenchServer> {
    return place.keep(new BenchServer(await openBackend(kind, place, key)));
  }

  /** Also accepts real WebSockets. Returns the port. */
  async listen(): Promise<number> {
    const http = createServer();
    this.io.attach(http);
    await EventEmitter.once(http.listen(0, "127.0.0.1"), "listening");
    return (http.address() as AddressInfo).port;
  }

  /** Connects a socket. Resolves when it is in the room. */
  async connect(room: string, onEvent: (packet: string) => void): Promise<Socket> {
    const connection = Object.assign(new EventEmitter(), {
      protocol: 4,
      readyState: "open",
      remoteAddress: "127.0.0.1",
      request: { headers: {}, connection: {}, url: "/socket.io/", _query: {} },
      transport: { writable: true },
      // In Socket.IO's protocol, 2 is an event and 0 connects.
      write: (packet: string) => packet[0] === "2" && onEvent(packet),
      close() {},
    });
    const connected = new Promise<Socket>((resolve) => this.io.once("connection", resolve));
    this.#engine.emit("connection", connection);
    connection.emit("data", "0");
    const socket = await connected;
    void socket.join(room);
    return socket;
  }

  /** Call it after the last `connect`. It resolves when the sender's emits reach all rooms of this server. */
  async ready(isSender: boolean): Promise<void> {
    await this.connect(MARKERS, (packet) => {
      // It also gets the emits to everybody.
      if (!packet.startsWith('2["marker"')) return;
      this.#lastMarker = JSON.parse(packet.slice(1))[1];
      this.#markers.emit("marker");
    });
    if (isSender) this.#greeting = setInterval(() => this.mark(READY), READY_EVERY_MS);
    await this.marked(READY);
  }

  /** Call it when all servers are ready. */
  stopGreeting(): void {
    clearInterval(this.#greeting);
  }

  mark(round: number): void {
    this.io.to(MARKERS).emit("marker", round);
  }

  async marked(round: number): Promise<void> {
    while (this.#lastMarker < round) await EventEmitter.once(this.#markers, "marker");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.stopGreeting();
    await this.io.close();
    await this.backend.close?.();
  }
}
