import { type Channel, LongPoll, Presence, Socket, type SocketConnectOption } from "phoenix";
import { WebSocket } from "ws";

export type PhoenixTransport = "websocket" | "longpoll";

/** The reply to a channel push. */
export interface Outcome {
  readonly status: string;
  readonly response: unknown;
}

/** The part of the Phoenix client's `Push` API that its type declarations omit. */
interface AnyPush {
  receive(status: string, callback: (response: unknown) => void): AnyPush;
}

/** Wraps the official Phoenix client, and uses it as an application would. */
export class PhoenixClient implements Disposable {
  readonly socket: Socket;
  /** The close code and reason of each closed connection. */
  readonly closed: { readonly code: number; readonly reason: string }[] = [];
  opened = 0;

  constructor(url: string, transport: PhoenixTransport, options: Partial<SocketConnectOption> = {}) {
    this.socket = new Socket(url, {
      transport: (transport === "websocket" ? WebSocket : LongPoll) as SocketConnectOption["transport"],
      // Rejoin and reconnect as by default, but with shorter delays.
      rejoinAfterMs: () => 30,
      reconnectAfterMs: () => 30,
      ...options,
    });
    this.socket.onOpen(() => {
      this.opened += 1;
    });
    this.socket.onClose((event) => {
      const { code, reason } = event as unknown as { readonly code: number; readonly reason: string };
      this.closed.push({ code, reason });
    });
    this.socket.connect();
  }

  join(topic: string, params: object = {}): Promise<JoinedChannel> {
    return new JoinedChannel(this.socket.channel(topic, params)).whenJoined();
  }

  [Symbol.dispose](): void {
    this.socket.disconnect();
  }
}

/** A Phoenix channel, and the events that it has received. */
export class JoinedChannel {
  readonly channel: Channel;
  readonly events: { readonly event: string; readonly payload: unknown }[] = [];
  /** The number of successful joins. */
  joins = 0;
  errors = 0;
  closes = 0;

  constructor(channel: Channel) {
    this.channel = channel;
    for (const event of ["shouted", "pushed", "said"])
      channel.on(event, (payload: unknown) => void this.events.push({ event, payload }));
    channel.onError(() => {
      this.errors += 1;
    });
    channel.onClose(() => {
      this.closes += 1;
    });
  }

  /** Joins the channel. Rejects with the server's response if the join is refused. */
  whenJoined(): Promise<this> {
    return new Promise((resolve, reject) => {
      const push = this.channel.join() as unknown as AnyPush;
      push
        .receive("ok", () => {
          this.joins += 1;
          resolve(this);
        })
        .receive("error", (response) => reject(new Error(JSON.stringify(response))));
    });
  }

  push(event: string, payload: object = {}): Promise<Outcome> {
    return new Promise((resolve) => {
      const push = this.channel.push(event, payload) as unknown as AnyPush;
      for (const status of ["ok", "error", "timeout"])
        push.receive(status, (response) => resolve({ status, response }));
    });
  }

  leave(): Promise<void> {
    return new Promise((resolve) => {
      (this.channel.leave() as unknown as AnyPush).receive("ok", () => resolve());
    });
  }
}

/** The presence list as the Phoenix client sees it: for each key, the `as` field of its metadata entries. */
export class PresenceView {
  readonly log: string[] = [];
  readonly #presence: Presence;

  constructor(channel: Channel) {
    this.#presence = new Presence(channel);
    this.#presence.onJoin((key = "", current) =>
      this.log.push(current === undefined ? `${key} came` : `${key} came again`),
    );
    this.#presence.onLeave((key = "", current: { readonly metas: readonly object[] }) =>
      this.log.push(current.metas.length === 0 ? `${key} left` : `${key} left once`),
    );
  }

  get shown(): Record<string, unknown[]> {
    const entries = this.#presence.list(
      (key, { metas }: { readonly metas: readonly { readonly as?: unknown }[] }) =>
        [key, metas.map((meta) => meta.as)] as const,
    );
    return Object.fromEntries(entries);
  }
}
