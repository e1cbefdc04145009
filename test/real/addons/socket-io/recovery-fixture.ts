import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { Server, type ServerOptions, type Socket } from "socket.io";
import { type Socket as ClientSocket, io as connect } from "socket.io-client";
import { expect } from "vitest";
import { type ClusterNode, natsBus, startNode } from "../../../../src/index.ts";
import {
  type AdapterOptions,
  type adapterOf,
  createAdapter,
  createEmitter,
} from "../../../../src/socket-io.ts";
import { eventually, pause, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";

/** Long timeouts, so that no node is declared down on a busy machine. */
const LONG_TIMEOUTS = {
  deadAfterMs: WAIT_TIMEOUT_MS,
  disconnectGraceMs: 60_000,
  busGraceMs: WAIT_TIMEOUT_MS,
};

const CURRENT = { createAdapter, natsBus, startNode };

/** `adapterOf` refuses the adapter of another version. */
export const adapterIn = (io: Server) => io.sockets.adapter as ReturnType<typeof adapterOf>;
export const statsOf = ({ io }: Host) => adapterIn(io).stats();

export interface Host {
  readonly io: Server;
  readonly node: ClusterNode;
  readonly port: number;
}

interface RecoveryOptions {
  readonly server?: Partial<ServerOptions>;
  readonly adapter?: AdapterOptions;
  readonly failureDetection?: Partial<typeof LONG_TIMEOUTS>;
}

type Sender = { emit(event: string, sender: number, count: number): unknown };

/** A new socket joins "room", and gets the first event, without which its client has no offset. */
export function welcome(socket: Socket): void {
  if (socket.recovered) return;
  void socket.join("room");
  socket.emit("welcome");
}

/** A real Socket.IO client that reconnects only on request, and to any port. */
export class Client {
  readonly socket: ClientSocket;
  /** The numbers that arrived from each sender. */
  readonly numbers = new Map<number, number[]>();
  /** The first argument of each "note" event. */
  readonly notes: unknown[] = [];
  id = "";
  #isWelcome = false;

  constructor(namespace: string) {
    const options = { transports: ["websocket"], reconnection: false, forceNew: true, autoConnect: false };
    this.socket = connect(`http://127.0.0.1${namespace}`, options);
    this.socket.on("note", (note) => this.notes.push(note));
    this.socket.on("welcome", () => (this.#isWelcome = true));
    this.socket.on("number", (sender: number, count: number) => {
      if (!this.numbers.get(sender)?.push(count)) this.numbers.set(sender, [count]);
    });
  }

  dial({ port }: { port: number }): void {
    this.#isWelcome = false;
    Object.assign(this.socket.io, { uri: `http://127.0.0.1:${port}` });
    this.socket.connect();
  }

  /** Resolves with whether the session was recovered. */
  async connect(to: { port: number }): Promise<boolean> {
    this.dial(to);
    await eventually(() => this.socket.connected && (this.socket.recovered || this.#isWelcome));
    this.id = this.socket.id ?? "";
    return this.socket.recovered === true;
  }

  /** Ends the connection as a network failure does. */
  async drop(): Promise<void> {
    const { engine } = this.socket.io;
    engine.close();
    await eventually(() => engine.readyState === "closed");
  }

  async move(to: { port: number }): Promise<boolean> {
    await this.drop();
    return this.connect(to);
  }
}

/** Servers with connection state recovery in a cluster of their own, their clients, and streams of numbered emits. */
export class RecoveryFixture implements AsyncDisposable {
  readonly errors: unknown[] = [];
  readonly #cluster = `recovery-${randomUUID()}`;
  readonly #url: string;
  readonly #options: RecoveryOptions;
  readonly #hosts = new Set<Host>();
  readonly #nodes: ClusterNode[] = [];
  readonly #clients: Client[] = [];
  readonly #streams: { count: number; readonly timer: NodeJS.Timeout; readonly host: Host | undefined }[] =
    [];

  constructor(url: string, options: RecoveryOptions = {}) {
    this.#url = url;
    this.#options = options;
  }

  /** @param library another version of Rollcall */
  async server(library = CURRENT, url = this.#url): Promise<Host> {
    const node = await this.#node(url, library);
    const http = createServer();
    const adapter = library.createAdapter(node, {
      onError: (error) => this.errors.push(error),
      ...this.#options.adapter,
    });
    const io = new Server(http, { adapter, connectionStateRecovery: {}, ...this.#options.server });
    io.on("connection", welcome);
    await once(http.listen(0, "127.0.0.1"), "listening");
    const host = { io, node, port: (http.address() as AddressInfo).port };
    this.#hosts.add(host);
    return host;
  }

  async pair(): Promise<[Host, Host]> {
    const hosts = await Promise.all([this.server(), this.server()]);
    await this.linked();
    return hosts;
  }

  async linked(): Promise<void> {
    const hosts = [...this.#hosts];
    await eventually(() => hosts.every(({ io }) => adapterIn(io).stats().servers === hosts.length - 1));
  }

  async emitter(namespace = "/", url = this.#url): Promise<ReturnType<typeof createEmitter>> {
    const emitter = createEmitter(await this.#node(url));
    await eventually(() => emitter.of(namespace).socketCount("room") > 0);
    return emitter;
  }

  /** Resolves when all servers know the client's rooms. */
  async client(to: { port: number }, namespace = "/"): Promise<Client> {
    const client = new Client(namespace);
    this.#clients.push(client);
    await client.connect(to);
    await Promise.all(Array.from(this.#hosts, ({ io }) => adapterIn(io).allRooms()));
    return client;
  }

  /** Emits 1, 2, 3 and so on, until `expectComplete` or until the host is closed. */
  stream(from: Host | Sender): void {
    const sender = this.#streams.length;
    const [host, target] = "io" in from ? [from, from.io.to("room")] : [undefined, from];
    const emit = (): unknown => target.emit("number", sender, ++stream.count);
    const stream = { count: 0, timer: setInterval(emit, 4), host };
    this.#streams.push(stream);
    emit();
  }

  /** Waits until the streams have emitted some more. */
  async traffic(): Promise<void> {
    const total = (): number => this.#streams.reduce((sum, { count }) => sum + count, 0);
    const wanted = total() + 2 * this.#streams.length;
    await eventually(() => total() >= wanted);
  }

  /** Ends the streams. Each client must have got every number once, and in order. */
  async expectComplete(...clients: Client[]): Promise<void> {
    for (const { timer } of this.#streams) clearInterval(timer);
    for (const [sender, { count }] of this.#streams.entries())
      for (const { numbers } of clients) {
        await eventually(() => numbers.get(sender)?.includes(count) === true);
        expect(numbers.get(sender)).toEqual(Array.from({ length: count }, (_, index) => index + 1));
      }
    // A busy machine can delay the bus for so long that a closing server suspects a loss. The numbers have just ruled it out.
    const errors = this.errors.filter((error) => !/Closed while \S+ was unreachable/.test(`${error}`));
    expect(errors, `${errors}`).toEqual([]);
  }

  /** Shuts a server down in the documented order. */
  async close(host: Host): Promise<void> {
    this.#hosts.delete(host);
    const closed = host.io.close();
    for (const stream of this.#streams) if (stream.host === host) clearInterval(stream.timer);
    await closed;
    await host.node.drain();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { timer } of this.#streams) clearInterval(timer);
    for (const { socket } of this.#clients) socket.close();
    await Promise.all(Array.from(this.#hosts, ({ io }) => io.close()));
    await Promise.all(this.#nodes.map((node) => node.stop()));
  }

  async #node(url: string, library = CURRENT): Promise<ClusterNode> {
    const node = await library.startNode({
      cluster: this.#cluster,
      bus: library.natsBus({ servers: url }),
      failureDetection: { ...LONG_TIMEOUTS, ...this.#options.failureDetection },
    });
    this.#nodes.push(node);
    return node;
  }
}

/**
 * A session's new server orders its join and an unreachable sender's emit by clock offsets. Those are only as exact as the link's
 * latency, so an emit counts as later only after a gap that exceeds the latency of a busy machine.
 */
export const gapAfterJoins = (): Promise<void> => pause(2_000);

/** Drops the connection, and waits until the server has noticed. */
export async function dropAndWait(client: Client, { io }: Host): Promise<void> {
  await client.drop();
  await eventually(() => !io.sockets.sockets.has(client.id));
}

export function socketOf({ io }: Host, { id }: Client): Socket {
  const socket = io.sockets.sockets.get(id);
  if (socket === undefined) throw new Error(`socket ${id} is not on this server`);
  return socket;
}

/** Resolves when the other servers have handled everything that this one has sent. */
export async function flushed({ io }: Host): Promise<void> {
  await io.timeout(60_000).fetchSockets();
}
