import type { ClusterNode } from "../../index.ts";
import { InvalidArgumentError, TimeoutError } from "../../kernel/errors/errors.ts";
import { nextMicrotask } from "../../kernel/time/clock.ts";
import { isAnswered, REQUEST_MS } from "./mesh.ts";
import type { Flags, Target } from "./operations.ts";
import { type EmitterOptions, parseOptions } from "./options.ts";
import { Router } from "./router.ts";

const RESERVED_EVENTS = new Set([
  "connect",
  "connect_error",
  "disconnect",
  "disconnecting",
  "newListener",
  "removeListener",
]);

const RESERVED_SERVER_EVENTS = new Set(["connect", "connection", "new_namespace"]);
const UNRESERVED = "an event name that Socket.IO does not reserve";

const CLOSED = "The emitter or its node is closed, so nothing was sent.";
const NO_SERVERS =
  "The emitter knows no Socket.IO server. Check that it has the same cluster, bus and key as the servers.";

const EVERY_SOCKET: Target = { namespace: "/", rooms: [], except: [] };

type Rooms = string | readonly string[];

/** A socket on some server. */
export interface SocketDetails {
  readonly id: string;
  readonly handshake: Record<string, unknown>;
  readonly rooms: string[];
  readonly data: unknown;
}

/**
 * Returns an emitter for a process without a Socket.IO server. It is not counted as a server. Call `close()` before the process exits.
 *
 * @throws InvalidArgumentError
 */
export function createEmitter(node: ClusterNode, options?: EmitterOptions): Emitter {
  return new Emitter(new Router(node, parseOptions("createEmitter", node, options), {}));
}

/** A selection of sockets. The methods work like those of Socket.IO's `io.to(room)`. */
export class EmitterTarget {
  readonly #router: Router;
  readonly #target: Target;
  readonly #flags: Flags;

  constructor(router: Router, target: Target = EVERY_SOCKET, flags: Flags = {}) {
    this.#router = router;
    this.#target = target;
    this.#flags = flags;
  }

  /** Returns the same selection in another namespace. The leading `/` is optional. */
  of(namespace: string): EmitterTarget {
    const name = namespace.startsWith("/") ? namespace : `/${namespace}`;
    return new EmitterTarget(this.#router, { ...this.#target, namespace: name }, this.#flags);
  }

  /** Returns a selection of the sockets in these rooms, or in the rooms of earlier `to` calls. */
  to(rooms: Rooms): EmitterTarget {
    const target = { ...this.#target, rooms: this.#target.rooms.concat(rooms) };
    return new EmitterTarget(this.#router, target, this.#flags);
  }

  /** The same as `to`. */
  in(rooms: Rooms): EmitterTarget {
    return this.to(rooms);
  }

  /** Returns the selection without the sockets in these rooms. */
  except(rooms: Rooms): EmitterTarget {
    const target = { ...this.#target, except: this.#target.except.concat(rooms) };
    return new EmitterTarget(this.#router, target, this.#flags);
  }

  /** The same selection, whose events may be dropped for a client that is not ready to receive them. */
  get volatile(): EmitterTarget {
    return new EmitterTarget(this.#router, this.#target, { ...this.#flags, volatile: true });
  }

  /** Returns the same selection, with Socket.IO's `compress` flag set to this value. */
  compress(compress: boolean): EmitterTarget {
    return new EmitterTarget(this.#router, this.#target, { ...this.#flags, compress });
  }

  /** Sets the timeout of `emitWithAck` and `fetchSockets`, in milliseconds. Default: 5,000. */
  timeout(timeout: number): EmitterTarget {
    return new EmitterTarget(this.#router, this.#target, { ...this.#flags, timeout });
  }

  /**
   * Sends an event to the selected sockets. Errors in sending go to `onError`.
   *
   * @throws InvalidArgumentError for a reserved event name, or a callback
   */
  emit(event: string, ...args: unknown[]): true {
    checkEvent(event, args);
    this.#send(() => this.#router.emit(this.#target, this.#flags, [event, ...args]));
    return true;
  }

  /**
   * Sends an event, and resolves with the clients' acknowledgements.
   *
   * @throws TimeoutError, with those that arrived in `responses`
   * @throws InvalidArgumentError like `emit`
   */
  async emitWithAck(event: string, ...args: unknown[]): Promise<unknown[]> {
    checkEvent(event, args);
    const timeout = this.#flags.timeout ?? REQUEST_MS;
    const responses = [] as unknown[];
    const { done } = this.#router.emitWithAck(
      this.#target,
      { ...this.#flags, timeout },
      [event, ...args],
      (value) => responses.push(value),
    );
    if (!isAnswered(await done)) throw Object.assign(new TimeoutError("emitWithAck", timeout), { responses });
    return responses;
  }

  /** Adds the selected sockets to these rooms. Errors go to `onError`. */
  socketsJoin(rooms: Rooms): void {
    this.#send(() => this.#router.command("join", this.#target, [rooms].flat()));
  }

  /** Removes the selected sockets from these rooms. Errors go to `onError`. */
  socketsLeave(rooms: Rooms): void {
    this.#send(() => this.#router.command("leave", this.#target, [rooms].flat()));
  }

  /** Disconnects the selected sockets. With `close` (default: false), it also closes their connections. Errors go to `onError`. */
  disconnectSockets(close = false): void {
    this.#send(() => this.#router.command("disconnect", this.#target, close));
  }

  /** Resolves with the details of the selected sockets. Rejects if a server does not answer within the `timeout`. */
  fetchSockets(): Promise<SocketDetails[]> {
    if (this.#router.mesh.isClosed) this.#router.mesh.reportUnsent(CLOSED);
    return this.#router.fetchSockets(this.#target, this.#flags.timeout) as Promise<SocketDetails[]>;
  }

  /** Emits on every server. A trailing function receives `(error, answers)`. @throws InvalidArgumentError for a reserved event name */
  serverSideEmit(event: string, ...args: unknown[]): void {
    if (RESERVED_SERVER_EVENTS.has(event)) throw new InvalidArgumentError("event", event, UNRESERVED);
    const ack = args.at(-1);
    if (this.#router.mesh.isClosed && typeof ack === "function")
      nextMicrotask(() => this.#router.guard(() => ack(new Error(CLOSED), [])));
    this.#send(() => this.#router.serverSideEmit(this.#target.namespace, [event, ...args]));
  }

  /** The number of sockets in a room, or in the namespace, without a request. A new emitter knows it after `flushed()`. */
  socketCount(room?: string): number {
    return this.#router.socketCount(this.#target.namespace, room ?? null);
  }

  /** The number of sockets in each room of the namespace, without a request. */
  roomCounts(): Map<string, number> {
    return this.#router.roomCounts(this.#target.namespace);
  }

  #send(send: () => void): void {
    if (this.#router.mesh.isClosed) this.#router.mesh.reportUnsent(CLOSED);
    else this.#router.guard(send);
    // At once, in case the program stops its node in this tick.
    this.#router.mesh.flush();
  }
}

/** All sockets of the main namespace. */
export class Emitter extends EmitterTarget implements AsyncDisposable {
  readonly #router: Router;

  constructor(router: Router) {
    super(router);
    this.#router = router;
  }

  /** Resolves when all reachable servers have handled everything emitted so far. @throws TimeoutError after 5 s */
  async flushed(): Promise<void> {
    const { mesh } = this.#router;
    const { waiting } = await mesh.ask(mesh.liveServers(), "ping");
    if (mesh.servers().length === 0 && !mesh.isClosed) this.#router.settings.onError(new Error(NO_SERVERS));
    if (waiting.size > 0) throw new TimeoutError("Sending the emits to the Socket.IO servers", REQUEST_MS);
  }

  /** Waits like `flushed()`, and leaves the application's group. Unreachable servers are reported to `onError`. @throws TimeoutError */
  close(): Promise<void> {
    return this.flushed().finally(() => this.#router.mesh.close());
  }

  /** The same as `close()`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

function checkEvent(event: string, args: readonly unknown[]): void {
  if (RESERVED_EVENTS.has(event)) throw new InvalidArgumentError("event", event, UNRESERVED);
  if (typeof args.at(-1) === "function")
    throw new InvalidArgumentError("args", args.at(-1), "data; use emitWithAck() for answers");
}
