import { type Cancel, nextMicrotask } from "../../kernel/clock.ts";
import { InvalidArgumentError, invariant } from "../../kernel/errors.ts";
import { exposeGauges } from "../../kernel/gauges.ts";
import { realClock } from "../../kernel/real-clock.ts";
import { TokenBucket } from "../web/token-bucket.ts";
import { Channel } from "./channel.ts";
import type { ChannelOwner } from "./channel-types.ts";
import { isPlainObject } from "./json.ts";
import type { ClientMessage, Frame } from "./messages.ts";
import { errorReply, type Reply } from "./reply.ts";
import { withToken } from "./request.ts";
import type { Services } from "./services.ts";
import { ChannelSession, type SessionEffect, type SessionInput } from "./session.ts";
import type { CloseCause } from "./stats.ts";
import { monotonicMs, wallMs } from "./system.ts";
import type { ConnectRequest, User } from "./types.ts";
import { decodeBinaryHeader, decodeText, encode, HEARTBEAT_TOPIC, MalformedFrameError } from "./wire.ts";

/** Carries the frames of one client. */
export interface Transport {
  /** True if `close` would discard frames that were sent. */
  readonly hasUnsent: boolean;
  /** The size of the frames that the client has not read yet. */
  readonly unreadBytes: number;
  /** Starts passing the client's frames to the connection. */
  serve(connection: ClientConnection): void;
  send(frame: Frame): void;
  /** Called at most once. */
  close(cause: CloseCause): void;
  /** Stops reading. Frames that were already read may still arrive. */
  pause(): void;
  resume(): void;
}

/** The result of `connect`. */
export type Login =
  | { readonly kind: "user"; readonly user: User }
  | { readonly kind: "refused"; readonly message?: string }
  | { readonly kind: "failed" };

/** How a client asked for its connection. */
export interface Handshake {
  readonly request: ConnectRequest;
  readonly isCurrentClient: boolean;
}

export interface ConnectionOwner {
  /** Runs `connect`. Never rejects. */
  logIn(request: ConnectRequest, client: ClientConnection): Promise<Login>;
  onClosed(connection: ClientConnection): void;
  /** The connection is closed and its channels have ended. */
  onEnded(connection: ClientConnection): void;
}

/** A frame from a client: text, or binary. */
export type Incoming = string | Uint8Array;

const JOIN_TOO_LARGE = JSON.stringify({
  reason: "refused",
  message: "The join is too large (limits.joinBytes).",
});
const BINARY_MESSAGE = "Binary frames are not supported. Send JSON.";
const BINARY_REPLY = errorReply(new InvalidArgumentError("payload", "bytes", "JSON", BINARY_MESSAGE), "none");
const NOT_RENEWED = errorReply(undefined, "none");
const MAX_CLIENT_ID_CHARS = 64;

/** One client, over either transport. It paces the client's frames, and carries out the effects of its session. */
export class ClientConnection implements ChannelOwner {
  /** Replaced by each renewal. */
  user: User;
  /** True if the client understands the frames of protocol version 2.1. */
  readonly isCurrentClient: boolean;
  /** What the client calls itself across its reconnects. Any user can claim any id. */
  clientId: string | undefined;
  /** Copied from `user`, which the application may change. */
  readonly userId: string;
  /** True once the client has joined a history or a live object, whose frames it must get without a gap. */
  needsAllFrames = false;
  #expiresMs: number | undefined;
  /** What a renewal passes to `connect`. Undefined while one is running, and if there is nothing to renew. */
  #request: ConnectRequest | undefined;
  readonly #services: Services;
  readonly #transport: Transport;
  readonly #owner: ConnectionOwner;
  readonly #session: ChannelSession;
  readonly #channels = new Map<string, Channel>();
  readonly #bucket: TokenBucket;
  /** Frames that wait while reading is paused, oldest first. Undefined if reading is not paused. */
  #backlog: Incoming[] | undefined;
  #unanswered = 0;
  /** True from `inboundMessages` unanswered events until half of them are answered. */
  #isOverloaded = false;
  /** When the number of unanswered events last changed while there were too many. */
  #progressAtMs = 0;
  /** `draining`: new frames are ignored, and the connection closes once its events are answered. */
  #phase: "open" | "draining" | "closed" = "open";
  #cause: CloseCause | undefined;
  #cancelExpiry: Cancel | undefined;
  /** Cancels the wait for a token, or the deadline of draining. */
  #cancelWait: Cancel | undefined;

  constructor(
    services: Services,
    transport: Transport,
    user: User,
    owner: ConnectionOwner,
    handshake?: Handshake,
  ) {
    this.user = user;
    this.userId = user.id;
    this.isCurrentClient = handshake?.isCurrentClient === true;
    this.#services = services;
    this.#transport = transport;
    this.#owner = owner;
    this.#session = new ChannelSession(services.rules);
    const { eventsPerSecond } = services.limits;
    this.#bucket = new TokenBucket(eventsPerSecond, eventsPerSecond, monotonicMs());
    this.#setUser(user, handshake?.request);
    exposeGauges(services, (gauges) =>
      gauges.releases({ joins: this.#channels.size, unanswered: this.#unanswered }),
    );
  }

  get isCongested(): boolean {
    return this.#phase === "closed" || this.#transport.unreadBytes > this.#services.limits.outboundBytes / 2;
  }

  get unreadBytes(): number {
    return this.#transport.unreadBytes;
  }

  /** How long reading has been paused for handlers of which none has finished. */
  get stalledMs(): number {
    return this.#isOverloaded ? monotonicMs() - this.#progressAtMs : 0;
  }

  get isPaused(): boolean {
    return this.#backlog !== undefined;
  }

  /** Why the server closed the connection, if it did. */
  get closeCause(): CloseCause | undefined {
    return this.#cause;
  }

  receive(frame: Incoming): void {
    if (this.#phase !== "open") return;
    if (this.#backlog !== undefined) this.#backlog.push(frame);
    else if (this.#mayProcess()) this.#process(frame);
    else {
      this.#backlog = [frame];
      this.#services.counts.pauses += 1;
      this.#transport.pause();
    }
  }

  send(frame: Frame): void {
    if (this.#phase !== "closed" && !this.#closeIfExpired()) this.#transport.send(frame);
  }

  isRevoked(): boolean {
    return this.#cause === "disconnected" || this.#closeIfExpired();
  }

  report(input: SessionInput): void {
    const isEnd = input.kind === "ended" || input.kind === "refused";
    if (isEnd) {
      this.#channels.delete(input.topic);
      this.#services.counts.channels -= 1;
    }
    for (const effect of this.#session.step(input)) this.#carryOut(effect);
    if (this.#phase === "closed" && this.#channels.size === 0) this.#owner.onEnded(this);
  }

  countEvents(change: number): void {
    this.#unanswered += change;
    const { inboundMessages } = this.#services.limits;
    if (this.#unanswered >= inboundMessages) this.#isOverloaded = true;
    else if (this.#isOverloaded && this.#unanswered <= inboundMessages / 2) {
      this.#isOverloaded = false;
      // Not synchronously: the channel that called may be in the middle of a step.
      nextMicrotask(() => this.#processBacklog());
    }
    if (this.#isOverloaded) this.#progressAtMs = monotonicMs();
    this.closeIfDrained();
  }

  /** Closes the connection when its events are answered and the replies are sent, or after `timeoutMs`. */
  drain(timeoutMs: number): void {
    if (this.#phase !== "open") return;
    this.#phase = "draining";
    this.#cancelWait?.();
    this.#cancelWait = realClock.after(timeoutMs, () => this.close("restart"));
    this.closeIfDrained();
  }

  closeIfDrained(): void {
    if (this.#phase === "draining" && this.#unanswered === 0 && !this.#transport.hasUnsent)
      this.close("restart");
  }

  /** Closes the connection from the server's side. Idempotent. */
  close(cause: CloseCause): void {
    // Events that a closed connection left behind must not start after a `disconnect` either.
    if (cause === "disconnected") this.#cause = cause;
    if (this.#phase === "closed") return;
    this.#cause = cause;
    const { counts, limits, logger } = this.#services;
    counts.closed[cause] += 1;
    // If the server sends too much at once, this repeats after every reconnect.
    if (cause === "slow")
      logger.warn(
        { outboundBytes: limits.outboundBytes },
        "A client was too slow and was disconnected (see limits.outboundBytes).",
      );
    this.closed();
    this.#transport.close(cause);
  }

  /** The transport has closed. Idempotent. */
  closed(): void {
    if (this.#phase === "closed") return;
    this.#phase = "closed";
    this.#backlog = undefined;
    this.#cancelExpiry?.();
    this.#cancelWait?.();
    this.#owner.onClosed(this);
    // Any `send` can close the connection. Stopping the channels later means that no sender has to expect it to run user code.
    nextMicrotask(() => this.report({ kind: "closed" }));
  }

  #setUser(user: User, request: ConnectRequest | undefined): void {
    this.user = user;
    this.#expiresMs = user.expiresMs;
    this.#cancelExpiry?.();
    if (user.expiresMs === undefined) return;
    this.#armExpiry(user.expiresMs);
    if (this.isCurrentClient) this.#request = request;
  }

  /** The client's clock may differ, so it is told a duration. */
  get #expiresInMs(): number | undefined {
    return this.#expiresMs === undefined ? undefined : Math.max(0, this.#expiresMs - wallMs());
  }

  #greet(message: ClientMessage, clientId: string): void {
    this.clientId ??= clientId.length <= MAX_CLIENT_ID_CHARS ? clientId : undefined;
    const { frameBytes, payloadDepth, joinBytes, channels, eventsPerSecond, bytesPerSecond } =
      this.#services.limits;
    const limits = { frameBytes, payloadDepth, joinBytes, channels, eventsPerSecond, bytesPerSecond };
    const json = JSON.stringify({ limits, expiresInMs: this.#expiresInMs });
    this.#reply({ ...message, joinRef: null }, { status: "ok", json });
  }

  async #renew(message: ClientMessage, token: unknown): Promise<void> {
    const request = this.#request;
    if (request === undefined) return this.#reply(message, NOT_RENEWED);
    this.#request = undefined;
    const login = await this.#owner.logIn(withToken(request, token), this);
    // A `disconnect` or the expiry may have come first.
    if (this.#phase === "closed" || this.#closeIfExpired()) return;
    if (login.kind !== "user" || login.user.id !== this.userId) {
      this.#request = request;
      this.#services.counts.refused.connect += 1;
      return this.#reply(message, NOT_RENEWED);
    }
    this.#setUser(login.user, request);
    this.#reply(message, { status: "ok", json: JSON.stringify({ expiresInMs: this.#expiresInMs }) });
    for (const channel of [...this.#channels.values()]) channel.reauthorize();
  }

  #reply({ joinRef, ref, topic }: Omit<ClientMessage, "payload">, reply: Reply): void {
    this.send(encode({ kind: "reply", joinRef, ref, topic, ...reply }));
  }

  #armExpiry(expiresMs: number): void {
    this.#cancelExpiry = realClock.after(expiresMs - wallMs(), () => {
      // Timers do not follow the wall clock.
      if (!this.#closeIfExpired()) this.#armExpiry(expiresMs);
    });
  }

  /** Checked before every frame and handler, because the timer can be late. */
  #closeIfExpired(): boolean {
    if (this.#expiresMs === undefined || wallMs() < this.#expiresMs) return false;
    this.close("expired");
    return true;
  }

  /** Takes a token. If it returns false, `#processBacklog` will be called when there is a reason to try again. */
  #mayProcess(): boolean {
    if (this.#isOverloaded) return false;
    const waitMs = this.#bucket.take(monotonicMs());
    if (waitMs === 0) return true;
    this.#cancelWait?.();
    this.#cancelWait = realClock.after(waitMs, () => this.#processBacklog());
    return false;
  }

  #processBacklog(): void {
    while (this.#phase === "open" && this.#backlog !== undefined) {
      const [frame] = this.#backlog;
      if (frame === undefined) {
        this.#backlog = undefined;
        this.#transport.resume();
      } else if (this.#mayProcess()) {
        this.#backlog.shift();
        this.#process(frame);
      } else return;
    }
  }

  #process(frame: Incoming): void {
    if (this.#closeIfExpired()) return;
    const { counts, limits, logger } = this.#services;
    try {
      if (typeof frame === "string") {
        this.#onMessage(decodeText(frame, limits.payloadDepth), Buffer.byteLength(frame));
        return;
      }
      this.#reply(decodeBinaryHeader(frame), BINARY_REPLY);
      counts.refused.event += 1;
    } catch (error) {
      if (!(error instanceof MalformedFrameError)) throw error;
      logger.info({ error }, "A client sent an invalid frame.");
      this.close("malformed");
    }
  }

  /** Parsed JSON can take twenty times the memory of its text, so the size counts wherever a message is kept. */
  #onMessage(message: ClientMessage, bytes: number): void {
    const { counts, limits } = this.#services;
    const { event, payload, topic } = message;
    const isControl = this.isCurrentClient && topic === HEARTBEAT_TOPIC && isPlainObject(payload);
    if (isControl && event === "heartbeat" && typeof payload["hello"] === "string")
      this.#greet(message, payload["hello"]);
    else if (isControl && event === "renew") void this.#renew(message, payload["token"]);
    else if (event === "phx_join" && bytes > limits.joinBytes) {
      counts.refused.join += 1;
      this.#reply(message, { status: "error", json: JOIN_TOO_LARGE });
    } else this.report({ kind: "received", message: { ...message, weight: 1 + Math.floor(bytes / 1_024) } });
  }

  #carryOut(effect: SessionEffect): void {
    switch (effect.kind) {
      case "send":
        this.send(encode(effect.message));
        break;
      case "count":
        this.#services.counts.refused[effect.refusal] += 1;
        break;
      case "start":
        this.#start(effect.message);
        break;
      case "handle":
        this.#channels.get(effect.message.topic)?.handle(effect.message);
        break;
      case "stop":
        this.#channels.get(effect.topic)?.stop();
        break;
    }
  }

  #start(join: ClientMessage): void {
    const match = this.#services.routes.find(join.topic);
    invariant(match !== undefined, "a session starts only topics that have a route");
    const channel = new Channel(this.#services, this, match, join);
    this.#channels.set(join.topic, channel);
    this.needsAllFrames ||= match.route.kind === "live" || match.route.history;
    this.#services.counts.channels += 1;
    // Once closed, the channel is about to be stopped.
    if (this.#phase !== "closed") channel.start();
  }
}
