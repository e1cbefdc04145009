import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { Server, type ServerOptions, type Socket } from "socket.io";
import { type Socket as ClientSocket, io as openClient } from "socket.io-client";
import { afterAll, beforeAll } from "vitest";
import { type Bus, type ClusterNode, type NodeOptions, natsBus, startNode } from "../../../../src/index.ts";
import {
  type AdapterOptions,
  adapterOf,
  createAdapter,
  createEmitter,
  type Emitter,
} from "../../../../src/socket-io.ts";
import { eventually, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { perTest } from "../../../support/per-test.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";

/** Long timeouts, so that no node is declared down on a busy machine. */
const LONG_TIMEOUTS = {
  discoveryMs: 20,
  deadAfterMs: WAIT_TIMEOUT_MS,
  disconnectGraceMs: 60_000,
  busGraceMs: WAIT_TIMEOUT_MS,
};

export interface TestServerOptions {
  readonly adapter?: AdapterOptions;
  readonly server?: Partial<ServerOptions>;
  readonly failureDetection?: NodeOptions["failureDetection"];
  /** The port of a NATS server or a proxy. Default: that of the shared NATS server. */
  readonly busPort?: number;
}

/** A Socket.IO server on a node of its own. */
export interface TestServer {
  readonly node: ClusterNode;
  readonly io: Server;
  readonly port: number;
  /** The errors passed to `onError`. */
  readonly errors: unknown[];
  /** Everything that the node received from the bus. */
  readonly traffic: { bytes: number };
}

export interface Client {
  readonly client: ClientSocket;
  /** The first argument of each event named "say". */
  readonly heard: unknown[];
}

/** A client, and its socket on the server. */
export type ConnectedClient = Client & { readonly socket: Socket };

/** The servers and clients of one test, in a cluster of their own. */
export class SocketIoFixture implements AsyncDisposable {
  readonly cluster = `socket-io-${crypto.randomUUID()}`;
  readonly natsPort: number;
  readonly #clients: ClientSocket[] = [];
  readonly #sites: TestServer[] = [];
  readonly #nodes: ClusterNode[] = [];
  readonly #resources: AsyncDisposable[] = [];

  constructor(natsPort: number) {
    this.natsPort = natsPort;
  }

  /** Keeps a resource until the nodes have stopped. */
  own<T extends AsyncDisposable>(resource: T): T {
    this.#resources.push(resource);
    return resource;
  }

  async proxy(): Promise<TcpProxy> {
    return this.own(await TcpProxy.start(this.natsPort));
  }

  async node(options: TestServerOptions = {}, traffic = { bytes: 0 }): Promise<ClusterNode> {
    const nats = natsBus({ servers: `nats://127.0.0.1:${options.busPort ?? this.natsPort}` });
    const bus: Bus = {
      kind: nats.kind,
      connect: (connection) =>
        nats.connect({
          ...connection,
          onMessage(subject, data) {
            traffic.bytes += data.length;
            connection.onMessage(subject, data);
          },
        }),
    };
    const failureDetection = { ...LONG_TIMEOUTS, ...options.failureDetection };
    const node = await startNode({ cluster: this.cluster, bus, failureDetection });
    this.#nodes.push(node);
    return node;
  }

  async site(options: TestServerOptions = {}): Promise<TestServer> {
    const [errors, traffic] = [[] as unknown[], { bytes: 0 }];
    const node = await this.node(options, traffic);
    const http = createServer();
    const adapter = createAdapter(node, { onError: (error) => errors.push(error), ...options.adapter });
    const io = new Server(http, { adapter, serveClient: false, ...options.server });
    await once(http.listen(0, "127.0.0.1"), "listening");
    const site = { node, io, port: (http.address() as AddressInfo).port, errors, traffic };
    this.#sites.push(site);
    return site;
  }

  /** Two servers that know each other's rooms. */
  async pair(first: TestServerOptions = {}, second = first): Promise<[TestServer, TestServer]> {
    const sites = await Promise.all([this.site(first), this.site(second)]);
    await untilServersKnown(sites);
    return sites;
  }

  async trio(options: TestServerOptions = {}): Promise<[TestServer, TestServer, TestServer]> {
    const sites = await Promise.all([this.site(options), this.site(options), this.site(options)]);
    await untilServersKnown(sites);
    return sites;
  }

  async emitter(): Promise<{ emitter: Emitter; node: ClusterNode; errors: unknown[] }> {
    const [node, errors] = [await this.node(), [] as unknown[]];
    await eventually(() => node.groups.members("socket.io:default").length >= this.#sites.length);
    return { emitter: createEmitter(node, { onError: (error) => errors.push(error) }), node, errors };
  }

  /** Returns before the client has connected. */
  client(port: number, namespace = "/"): Client {
    const client = openClient(`http://127.0.0.1:${port}${namespace}`, {
      transports: ["websocket"],
      reconnection: false,
      forceNew: true,
      timeout: WAIT_TIMEOUT_MS,
    });
    const heard: unknown[] = [];
    client.on("say", (value) => heard.push(value));
    this.#clients.push(client);
    return { client, heard };
  }

  /** Resolves when the other servers know the rooms. The client answers the event "ask" with its id. */
  async guest(
    { io, port }: TestServer,
    rooms: readonly unknown[] = [],
    namespace = "/",
  ): Promise<ConnectedClient> {
    const { client, heard } = this.client(port, namespace);
    client.on("ask", (answer) => answer(client.id));
    await next(client, "connect");
    const socket = io.of(namespace).sockets.get(client.id ?? "") as Socket;
    await socket.join(rooms as string[]);
    // An awaited join can time out on a slow machine, so confirm it with a round trip.
    await roundTrip({ io });
    return { client, heard, socket };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const client of this.#clients) client.close();
    await Promise.all(this.#nodes.map((node) => node.stop()));
    await Promise.all(this.#sites.map(({ io }) => io.close()));
    for (const resource of this.#resources) await resource[Symbol.asyncDispose]();
  }
}

/** Starts one NATS server for the file. @returns a getter for the fixture of the calling test */
export function fixturePerTest(): () => SocketIoFixture {
  let nats: NatsServer;
  beforeAll(async () => {
    nats = await NatsServer.start();
  });
  afterAll(() => nats[Symbol.asyncDispose]());
  return perTest(() => new SocketIoFixture(nats.port));
}

export async function untilServersKnown(sites: readonly TestServer[], servers = sites.length): Promise<void> {
  for (const { io } of sites) await eventually(async () => (await adapterOf(io).serverCount()) === servers);
}

/** Resolves when the reachable servers have handled everything that this server sent, and it knows their rooms. */
export async function roundTrip({ io }: Pick<TestServer, "io">): Promise<void> {
  await io.in("no such room").timeout(WAIT_TIMEOUT_MS).fetchSockets();
}

export function next(client: ClientSocket, event: string): Promise<unknown[]> {
  return new Promise((resolve) => client.once(event, (...values: unknown[]) => resolve(values)));
}

/** Returns the messages that each client has received, once all of the sender's emits have arrived. */
export async function receivedFrom(sender: TestServer, ...guests: ConnectedClient[]): Promise<unknown[][]> {
  // The first round trip brings the joins of other servers. The second flushes the emits that were forwarded because of
  // them.
  await roundTrip(sender);
  await roundTrip(sender);
  await Promise.all(guests.map(({ socket }) => socket.emitWithAck("ask")));
  return guests.map(({ heard }) => heard);
}

export const range = (length: number): number[] => Array.from({ length }, (_, index) => index);
