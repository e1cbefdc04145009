import { createConnection, createServer, type Server, type Socket } from "node:net";

interface Pair {
  readonly near: Socket;
  readonly far: Socket;
  outlivesClient: boolean;
}

/**
 * A TCP proxy on a loopback port that injects network faults. `cut` resets open and new connections. `stall` stops all
 * traffic but keeps connections open, like a dead router. `heal` ends both faults.
 */
export class TcpProxy implements AsyncDisposable {
  /** Returns a function that changes what a new connection forwards, in both directions. */
  rewrite: ((near: Socket, far: Socket) => (chunk: Buffer, to: Socket) => Buffer) | undefined;
  readonly #server: Server;
  readonly #target: { host: string; port: number };
  readonly #pairs = new Set<Pair>();
  readonly #nextPorts: number[] = [];
  #state: "open" | "cut" | "stalled" = "open";
  #connections = 0;
  #forwarded = 0;

  private constructor(server: Server, target: { host: string; port: number }) {
    this.#server = server;
    this.#target = target;
    server.on("connection", (near) => this.#accept(near));
  }

  static start(targetPort: number, port = 0, host = "127.0.0.1"): Promise<TcpProxy> {
    const server = createServer();
    return new Promise((resolve, reject) => {
      server.once("error", reject);
      server.listen({ host, port, exclusive: true }, () => {
        resolve(new TcpProxy(server, { host: "127.0.0.1", port: targetPort }));
      });
    });
  }

  get port(): number {
    const address = this.#server.address();
    return address !== null && typeof address === "object" ? address.port : 0;
  }

  /** The total number of connections accepted and forwarded. */
  get connections(): number {
    return this.#connections;
  }

  /** The number of connections that are open now. */
  get open(): number {
    return this.#pairs.size;
  }

  /** Returns the number of open connections to this target port. */
  openTo(targetPort: number): number {
    return [...this.#pairs].filter(({ far }) => far.remotePort === targetPort).length;
  }

  /** The total number of bytes forwarded to the target. */
  get forwarded(): number {
    return this.#forwarded;
  }

  /** Forwards new connections to this port. */
  redirect(targetPort: number): void {
    this.#target.port = targetPort;
  }

  /** Forwards one new connection to each of these ports, as a load balancer would. Later ones go to the target again. */
  divertNext(ports: readonly number[]): void {
    this.#nextPorts.push(...ports);
  }

  cut(): void {
    this.#state = "cut";
    for (const pair of this.#pairs) {
      pair.near.resetAndDestroy();
      pair.far.resetAndDestroy();
    }
  }

  stall(): void {
    this.#state = "stalled";
    this.stallOpen();
  }

  /** Stalls only the connections that are open now. New connections work normally. */
  stallOpen(): void {
    for (const { near, far } of this.#pairs) {
      near.pause();
      far.pause();
    }
  }

  /** The connections that are open now stay open towards the target when their clients close them. */
  hideClientCloses(): void {
    for (const pair of this.#pairs) pair.outlivesClient = true;
  }

  /** Lets new connections work again, while stalled connections stay stalled. */
  acceptNew(): void {
    this.#state = "open";
  }

  /** Stalls only the replies on the open connections. */
  holdReplies(): void {
    for (const { far } of this.#pairs) far.pause();
  }

  /** Replies on the open connections arrive one chunk at a time, with this pause between them. */
  slowDown(pauseMs: number): void {
    for (const { far } of this.#pairs)
      far.on("data", () => {
        far.pause();
        setTimeout(() => far.resume(), pauseMs);
      });
  }

  /** Limits the bandwidth towards the target on the open connections. */
  limitUpload(bytesPerSecond: number): void {
    for (const { near } of this.#pairs)
      near.on("data", (chunk) => {
        near.pause();
        setTimeout(() => near.resume(), (1_000 * chunk.length) / bytesPerSecond);
      });
  }

  heal(): void {
    this.#state = "open";
    for (const { near, far } of this.#pairs) {
      near.resume();
      far.resume();
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.cut();
    await new Promise<void>((resolve) => this.#server.close(() => resolve()));
  }

  #accept(near: Socket): void {
    near.on("error", () => undefined);
    if (this.#state === "cut") {
      near.resetAndDestroy();
      return;
    }
    const far = createConnection(this.#nextPorts.shift() ?? this.#target.port, this.#target.host);
    const pair = { near, far, outlivesClient: false };
    this.#pairs.add(pair);
    this.#connections += 1;
    far.on("error", () => near.destroy());
    near.setNoDelay(true);
    far.setNoDelay(true);
    const rewrite = this.rewrite?.(near, far);
    near.on("data", (chunk: Buffer) => {
      far.write(rewrite?.(chunk, far) ?? chunk);
      this.#forwarded += chunk.length;
    });
    far.on("data", (chunk: Buffer) => near.write(rewrite?.(chunk, near) ?? chunk));
    near.on("close", () => pair.outlivesClient || this.#end(pair));
    far.on("close", () => this.#end(pair));
    if (this.#state === "stalled") {
      near.pause();
      far.pause();
    }
  }

  #end(pair: Pair): void {
    this.#pairs.delete(pair);
    pair.near.destroy();
    pair.far.destroy();
  }
}
