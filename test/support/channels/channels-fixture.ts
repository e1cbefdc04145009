import { createServer, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { type ChannelsOptions, createChannels, type User } from "../../../src/channels.ts";
import {
  type ClusterNode,
  createPresence,
  createPubSub,
  embeddedBus,
  type Logger,
  type Presence,
  startNode,
} from "../../../src/index.ts";
import { freePort } from "../network/free-port.ts";
import { addRooms, connectByName } from "./rooms.ts";

/** One node that serves channels. */
export interface ChannelsNode {
  readonly node: ClusterNode;
  /** The channels app, with the test rooms of `addRooms`. */
  readonly app: ReturnType<typeof addRooms>;
  /** The topics of the room subscriptions that have ended. */
  readonly ended: string[];
  readonly presence: Presence;
  readonly server: Server;
  readonly port: number;
  /** The WebSocket URL that clients connect to. */
  readonly url: string;
  readonly http: string;
  /** The logged warnings and errors. */
  readonly problems: string[];
}

/** A test cluster on an embedded bus. Each node serves channels on its own HTTP server. */
export class ChannelsFixture implements AsyncDisposable {
  readonly busPort: number;
  readonly #servers: ChannelsNode[] = [];
  #started = 0;

  private constructor(busPort: number) {
    this.busPort = busPort;
  }

  static async open(): Promise<ChannelsFixture> {
    return new ChannelsFixture(await freePort());
  }

  /** @param port the port of a stopped server, to reuse it. Default: any free port */
  async start(options: Partial<ChannelsOptions<User>> = {}, port = 0): Promise<ChannelsNode> {
    const problems: string[] = [];
    const logger = loggerTo(problems);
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
    const channelsNode: ChannelsNode = {
      node,
      app,
      ended,
      presence: createPresence(createPubSub(node, { name: "channels" })),
      server,
      port: bound,
      url: `ws://127.0.0.1:${bound}/socket`,
      http: `http://127.0.0.1:${bound}/socket`,
      problems,
    };
    this.#servers.push(channelsNode);
    return channelsNode;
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

/**
 * Resolves with the response to the next HTTP request. It patches `emit`, because listeners never see requests that
 * channels handle.
 */
export function nextResponse(server: Server): Promise<ServerResponse> {
  return new Promise((resolve) => {
    const { emit } = server;
    server.emit = (event: string, ...args: unknown[]) => {
      if (event === "request") resolve(args[1] as ServerResponse);
      return Reflect.apply(emit, server, [event, ...args]);
    };
  });
}

/** Returns the number of open TCP connections of a server. */
export function connectionsOf(server: Server): Promise<number> {
  return new Promise((resolve, reject) =>
    server.getConnections((error, count) => (error === null ? resolve(count) : reject(error))),
  );
}

/** Returns a logger that collects warnings and errors, including the messages of thrown errors. */
export function loggerTo(problems: string[]): Logger {
  const keep = (details: object, message: string): void => {
    const { error } = details as { readonly error?: unknown };
    problems.push(error instanceof Error ? `${message}: ${error.message}` : message);
  };
  return { debug() {}, info() {}, warn: keep, error: keep };
}
