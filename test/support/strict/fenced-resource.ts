import { createServer, type Server, type Socket } from "node:net";
import { createInterface } from "node:readline";
import { NameHistory } from "../clusters/name-history.ts";
import type { Line } from "../worker/fenced-resource-client.ts";

/**
 * A resource protected by fencing tokens, as the docs recommend: it rejects a write whose token is lower than the
 * highest seen for that name. It also records the history that its clients report.
 */
export class FencedResource implements AsyncDisposable {
  readonly record = new NameHistory();
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();
  readonly #highest = new Map<string, number>();
  #taken = 0;
  #refused = 0;
  #clients = 0;

  private constructor(server: Server) {
    this.#server = server;
    server.on("connection", (socket) => this.#accept(socket));
  }

  static start(): Promise<FencedResource> {
    const server = createServer({ noDelay: true });
    return new Promise((resolve, reject) => {
      server.once("error", reject);
      server.listen({ host: "127.0.0.1", port: 0 }, () => resolve(new FencedResource(server)));
    });
  }

  get port(): number {
    const address = this.#server.address();
    return address !== null && typeof address === "object" ? address.port : 0;
  }

  /** The number of accepted and rejected writes so far. */
  get counts(): { readonly taken: number; readonly refused: number } {
    return { taken: this.#taken, refused: this.#refused };
  }

  /** True if all clients have disconnected, which means that all their reports have arrived. */
  get hasNoClients(): boolean {
    return this.#sockets.size === 0;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await new Promise<void>((resolve) => this.#server.close(() => resolve()));
  }

  #accept(socket: Socket): void {
    this.#clients += 1;
    const client = this.#clients;
    this.#sockets.add(socket);
    socket.once("close", () => this.#sockets.delete(socket));
    // A killed client causes a connection reset. Ignore it: the lines sent before it are still read.
    const ignore = (): void => undefined;
    socket.on("error", ignore);
    createInterface({ input: socket })
      .on("error", ignore)
      .on("line", (line) => this.#hear(socket, client, line));
  }

  #hear(socket: Socket, client: number, text: string): void {
    const line = parsed(text);
    if (line === undefined) return;
    if ("note" in line) {
      this.record.add(line.name, client, line.note);
      return;
    }
    const { name, token, write } = line;
    const isAccepted = token >= (this.#highest.get(name) ?? 0);
    if (isAccepted) this.#highest.set(name, token);
    if (isAccepted) this.#taken += 1;
    else this.#refused += 1;
    socket.write(`${JSON.stringify([write, isAccepted])}\n`);
  }
}

/** Ignores invalid JSON, because a killed client may leave a partial line. */
function parsed(line: string): Line | undefined {
  try {
    return JSON.parse(line) as Line;
  } catch {
    return undefined;
  }
}
