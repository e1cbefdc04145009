import { systemClock } from "../web/system-clock.ts";
import { now, REQUEST_MS, STALLED_MS } from "./mesh.ts";
import type { Router } from "./router.ts";

/** Socket.IO's packet type with which a client leaves a namespace. */
const DISCONNECT = 1;

interface Socket {
  readonly conn: { readonly readyState: string };
  _onpacket(packet: { readonly type: number }): void;
  _onclose(...reason: unknown[]): void;
}

const held = new WeakMap<Socket, HeldInput>();

/**
 * `await socket.join()` waits until the other servers know, because they count sockets synchronously. With Socket.IO's own adapter
 * it takes no time, so programs add their listeners after it. The socket's input is therefore held back meanwhile.
 *
 * @param socket undefined while it is in the middlewares, where it gets no input
 */
export async function waitForJoin(router: Router, socket: Socket | undefined): Promise<void> {
  const peers = router.mesh.reachable();
  if (peers.length === 0 || !router.settings.waitForJoins) return;
  const announced = router.announced(STALLED_MS, peers);
  if (socket !== undefined && !held.get(socket)?.isHolding) held.set(socket, new HeldInput(socket));
  await (socket ? held.get(socket)?.during(announced) : announced);
}

/** The result of `socket.join()`: a lazy promise, so that a join costs a round trip only if it is awaited. */
export class LazyJoin implements Promise<void> {
  readonly #start: () => Promise<void>;

  constructor(start: () => Promise<void>) {
    this.#start = start;
  }

  get [Symbol.toStringTag](): string {
    return "Promise";
  }

  // biome-ignore lint/suspicious/noThenProperty: a native promise cannot tell whether it is awaited
  then<A, B>(
    resolved?: (() => A | PromiseLike<A>) | null,
    rejected?: ((error: unknown) => B | PromiseLike<B>) | null,
  ) {
    return this.#start().then(resolved, rejected);
  }

  catch<B>(rejected?: ((error: unknown) => B | PromiseLike<B>) | null) {
    return this.#start().catch(rejected);
  }

  finally(settled?: (() => void) | null) {
    return this.#start().finally(settled);
  }
}

/** A socket's packets, and the end of its connection, from the start of an awaited join until the code behind it has run. */
class HeldInput {
  isHolding = true;
  /** Joins that overlap without end must not starve the socket. */
  readonly #untilMs = now() + REQUEST_MS;
  readonly #left: Promise<void>;
  readonly #release: () => void;
  #joins = 0;

  constructor(socket: Socket) {
    const { _onclose, _onpacket } = socket;
    const packets: Parameters<Socket["_onpacket"]>[0][] = [];
    let close: (() => void) | undefined;
    this.#left = new Promise((resolve) => {
      const leave = (run: () => void): void => {
        close ??= run;
        resolve();
      };
      socket._onpacket = (packet) =>
        packet.type === DISCONNECT ? leave(() => _onpacket.call(socket, packet)) : void packets.push(packet);
      socket._onclose = (...reason) => {
        const run = (): void => _onclose.apply(socket, reason);
        return socket.conn.readyState === "closed" ? leave(run) : run();
      };
    });
    this.#release = () => {
      this.isHolding = false;
      Object.assign(socket, { _onclose, _onpacket });
      for (const packet of packets.splice(0)) process.nextTick(() => _onpacket.call(socket, packet));
      // Socket.IO calls the listeners one tick after a packet, and only while the socket is connected.
      process.nextTick(() => process.nextTick(() => close?.()));
    };
  }

  /** The wait ends early if the client leaves, since it may connect again at once. */
  async during(announced: Promise<unknown>): Promise<void> {
    this.#joins += 1;
    await Promise.race([announced, this.#left]);
    systemClock().endOfTurn(() => {
      this.#joins -= 1;
      if (this.isHolding && (this.#joins === 0 || now() > this.#untilMs)) this.#release();
    });
  }
}
