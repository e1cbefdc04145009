import { createServer, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { type ChannelsOptions, createChannels, type User } from "../../src/channels.ts";
import {
  type ClusterNode,
  createPresence,
  createPubSub,
  embeddedBus,
  type Logger,
  type Presence,
  startNode,
} from "../../src/index.ts";
import { freePort } from "./free-port.ts";
import { addRooms, connectByName } from "./rooms.ts";

/** One node that serves channels. */
export interface StagedServer {
  readonly node: ClusterNode;
  /** Has the channels of `addRooms`. */
  readonly app: ReturnType<typeof addRooms>;
  /** The topics of the rooms that have ended. */
  readonly ended: string[];
  readonly presence: Presence;
  readonly server: Server;
  readonly port: number;
  /** What a `Socket` of the client is given. */
  readonly url: string;
  readonly http: string;
  /** What was logged, warnings and errors. */
  readonly complaints: string[];
}

/** Nodes of one cluster on an embedded bus, each with an HTTP server. */
export class ChannelsStage implements AsyncDisposable {
  readonly busPort: number;
  readonly #servers: StagedServer[] = [];
  #started = 0;

  private constructor(busPort: number) {
    this.busPort = busPort;
  }

  static async open(): Promise<ChannelsStage> {
    return new ChannelsStage(await freePort());
  }

  /** @param port that of a server which is not there any more; default: any */
  async start(options: Partial<ChannelsOptions<User>> = {}, port = 0): Promise<StagedServer> {
    const complaints: string[] = [];
    const logger = loggerTo(complaints);
    this.#started += 1;
    const node = await startNode({
      cluster: "channels",
      name: `n${this.#started}`,
      bus: embeddedBus({ port: this.busPort }),
      failureDetection: { discoveryMs: 50, disconnectGraceMs: 100, probeEveryMs: 50 },
      logger,
    });
    const ended: string[] = [];
    const app = addRooms(createChannels(node, { logger, connect: connectByName, ...options }), ended);
    const server = createServer((_request, response) => response.writeHead(404).end("not here"));
    app.attach(server);
    await new Promise<void>((resolve) => server.listen(port, "127.0.0.1", resolve));
    const bound = (server.address() as AddressInfo).port;
    const staged: StagedServer = {
      node,
      app,
      ended,
      presence: createPresence(createPubSub(node, { name: "channels" })),
      server,
      port: bound,
      url: `ws://127.0.0.1:${bound}/socket`,
      http: `http://127.0.0.1:${bound}/socket`,
      complaints,
    };
    this.#servers.push(staged);
    return staged;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { app, node, server } of this.#servers) {
      await app.close();
      await node.stop();
      server.closeAllConnections();
      if (server.listening) await new Promise((resolve) => server.close(resolve));
    }
  }
}

/** Resolves with the response to the next request. Listeners would not do: they never see the requests of channels. */
export function nextResponse(server: Server): Promise<ServerResponse> {
  return new Promise((resolve) => {
    const { emit } = server;
    server.emit = (event: string, ...args: unknown[]) => {
      if (event === "request") resolve(args[1] as ServerResponse);
      return Reflect.apply(emit, server, [event, ...args]);
    };
  });
}

/** How many TCP connections a server has. */
export function connectionsOf(server: Server): Promise<number> {
  return new Promise((resolve, reject) =>
    server.getConnections((error, count) => (error === null ? resolve(count) : reject(error))),
  );
}

/** Keeps warnings and errors, with what was thrown. */
export function loggerTo(complaints: string[]): Logger {
  const keep = (details: object, message: string): void => {
    const { error } = details as { readonly error?: unknown };
    complaints.push(error instanceof Error ? `${message}: ${error.message}` : message);
  };
  return { debug() {}, info() {}, warn: keep, error: keep };
}
