import type { AddressInfo, Server } from "node:net";
import { Duplex } from "node:stream";
import { fraction, type Random } from "../../kernel/random.ts";
import type { Cancel, Clock } from "../../kernel/time/clock.ts";

/** The process at one end of a connection. */
export interface SocketOwner {
  readonly hasEnded: boolean;
  after(delayMs: number, what: string, run: () => void): Cancel;
}

const ADDRESS = "127.0.0.1";
/** The ports for `listen(0)` begin here. */
const FIRST_FREE_PORT = 49_152;
const CLIENT_PORT = 32_768;

/** The TCP servers of one run, in memory. Servers on one port share its connections, as behind a load balancer. */
export class Ports {
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #delayMs: readonly [number, number];
  /** A port stays in the table after its last server, so that connections to it are refused and do not reach a real one. */
  readonly #servers = new Map<number, Set<Server>>();
  readonly #owners = new Map<Server, SocketOwner>();
  readonly #sticky = new Set<Server>();
  readonly #sockets = new Set<MemorySocket>();

  constructor(clock: Clock, random: Random, delayMs: readonly [number, number]) {
    this.#clock = clock;
    this.#random = random;
    this.#delayMs = delayMs;
  }

  /** Makes a server run in this process, wherever `listen` is called. */
  assign(server: Server, owner: SocketOwner): void {
    this.#owners.set(server, owner);
  }

  listen(server: Server, wanted: number, caller: SocketOwner): void {
    let port = wanted || FIRST_FREE_PORT;
    while (!wanted && this.#servers.has(port)) port += 1;
    const servers = this.#servers.get(port) ?? new Set();
    this.#servers.set(port, servers.add(server));
    if (!this.#owners.has(server)) this.assign(server, caller);
    // The server's own `listening`, `address` and `close` need no more than this.
    Reflect.set(server, "_handle", {
      getsockname: (result: object) => void Object.assign(result, { address: ADDRESS, family: "IPv4", port }),
      close: () => servers.delete(server),
      ref() {},
      unref() {},
    });
    process.nextTick(() => server.listening && server.emit("listening"));
  }

  has(host: string, port: number): boolean {
    return this.#servers.has(port) && /^(localhost|127\.0\.0\.1|0\.0\.0\.0|\[?::1?\]?)$/.test(host);
  }

  /** @param isSticky chooses the same server for as long as it runs, which long polling needs */
  connect(port: number, caller: SocketOwner, isSticky = false): Duplex {
    const [min, max] = this.#delayMs;
    // One delay for the whole connection keeps its data in order.
    const delayMs = min + fraction(this.#random) * (max - min);
    const running = [...(this.#servers.get(port) ?? [])].filter((each) => !this.#owners.get(each)?.hasEnded);
    const kept = running.find((each) => isSticky && this.#sticky.has(each));
    const server = kept ?? running[this.#random.u32() % running.length];
    if (isSticky && server !== undefined) this.#sticky.add(server);
    const owner = server && this.#owners.get(server);
    const near = this.#open(caller, delayMs, CLIENT_PORT, port);
    if (server === undefined || owner === undefined) {
      const error = Object.assign(new Error(`connect ECONNREFUSED ${ADDRESS}:${port}`), {
        code: "ECONNREFUSED",
      });
      near.receive(() => near.destroy(error));
      return near;
    }
    const far = Object.assign(this.#open(owner, delayMs, port, CLIENT_PORT), { server, peer: near });
    near.peer = far;
    far.receive(() => server.emit("connection", far));
    near.receive(() => near.emit("connect"));
    return near;
  }

  /** Tells the peers of a process that has ended. If it was killed, its own listeners do not run. */
  hangUp(owner: SocketOwner, isKilled: boolean): void {
    for (const socket of this.#sockets) {
      if (socket.owner !== owner) continue;
      this.#sockets.delete(socket);
      if (isKilled) socket.peer?.deliver(null);
      else socket.destroy();
    }
  }

  /** An HTTP server has a real timer until it closes. */
  close(): void {
    for (const servers of this.#servers.values())
      for (const server of servers) {
        // Listeners of "close" would run after the simulation, where their timers are real and keep the test from exiting.
        Reflect.set(server, "_emitCloseIfDrained", () => {});
        server.close();
        Reflect.deleteProperty(server, "_emitCloseIfDrained");
      }
  }

  #open(owner: SocketOwner, delayMs: number, localPort: number, remotePort: number): MemorySocket {
    // The delay passes on the shared clock, so that data for a paused process queues in order.
    const socket = new MemorySocket(
      owner,
      (run) => void this.#clock.after(delayMs, () => owner.after(0, "a socket's listener", run)),
      localPort,
      remotePort,
    );
    this.#sockets.add(socket);
    return socket.once("close", () => this.#sockets.delete(socket));
  }
}

/** One end of a connection, with what `node:http` and `ws` use of a `net.Socket`. */
class MemorySocket extends Duplex {
  readonly remoteAddress = ADDRESS;
  readonly localAddress = ADDRESS;
  peer: MemorySocket | undefined;
  timeout = 0;
  #cancelTimeout: Cancel | undefined;

  /** @param receive runs a function in the owner, after the connection's delay */
  constructor(
    readonly owner: SocketOwner,
    readonly receive: (run: () => void) => void,
    readonly localPort: number,
    readonly remotePort: number,
  ) {
    super({ allowHalfOpen: false });
    for (const method of ["setNoDelay", "setKeepAlive", "ref", "unref"])
      Reflect.set(this, method, () => this);
  }

  address(): AddressInfo {
    return { address: ADDRESS, family: "IPv4", port: this.localPort };
  }

  setTimeout(ms: number, onTimeout?: () => void): this {
    this.timeout = ms;
    this.#restartTimeout();
    if (onTimeout === undefined) return this;
    return ms === 0 ? this.off("timeout", onTimeout) : this.once("timeout", onTimeout);
  }

  #restartTimeout(): void {
    this.#cancelTimeout?.();
    if (this.timeout > 0 && !this.destroyed)
      this.#cancelTimeout = this.owner.after(this.timeout, "a socket's listener", () => this.emit("timeout"));
  }

  /** @param data null ends the stream */
  deliver(data: Buffer | null): void {
    this.receive(() => {
      this.#restartTimeout();
      if (!this.destroyed) this.push(data);
    });
  }

  override _read(): void {}

  override _write(data: Buffer, _encoding: string, done: () => void): void {
    this.#restartTimeout();
    if (!this.owner.hasEnded) this.peer?.deliver(Buffer.from(data));
    done();
  }

  override _final(done: () => void): void {
    this.peer?.deliver(null);
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.peer?.deliver(null);
    this.#cancelTimeout?.();
    done(error);
  }
}
