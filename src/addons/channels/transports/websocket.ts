import type { Duplex } from "node:stream";
import type { WebSocket } from "ws";
import { IS_BUN } from "../../../kernel/environment/runtime.ts";
import { backgroundOf, type Cancel, monotonicNow } from "../../../kernel/time/clock.ts";
import { inEmptyContext } from "../../../kernel/user-code.ts";
import { monotonicMs, systemClock } from "../clock-and-random.ts";
import type { ClientConnection, Transport } from "../connection.ts";
import type { ChannelLimits } from "../limits/limits.ts";
import type { Frame } from "../protocol/messages.ts";
import type { CloseCause } from "../stats.ts";

/** Clients reconnect after each of these. */
const CLOSE_CODES: Readonly<Record<CloseCause, number>> = {
  disconnected: 1001,
  displaced: 1013,
  expired: 1001,
  flooding: 1008,
  idle: 1001,
  malformed: 1007,
  restart: 1012,
  slow: 1008,
  tooLarge: 1009,
};
const TOO_LARGE_CODES = new Set<unknown>([
  "WS_ERR_UNSUPPORTED_MESSAGE_LENGTH",
  "WS_ERR_UNSUPPORTED_DATA_PAYLOAD_LENGTH",
]);
/** Bun replaces `ws` with its own WebSockets, which do not use the socket of the upgrade, cannot pause, and ignore `maxPayload`. */
export const HAS_RAW_SOCKETS = !IS_BUN;
/** A corked socket is flushed early at this size. Larger writes save nothing, and would hold memory until its turn in the round. */
const MAX_CORKED_BYTES = 64 * 1024;
/** The header of a client's frame has 6 to 14 bytes. */
const FRAME_HEADER_BYTES = 8;
/** A flooding client is no longer read, so its close frame cannot arrive. It gets this long to read the server's. */
const FLOODING_CLOSE_MS = 1_000;
/** Of further pings only the last is answered, as RFC 6455 allows in section 5.5.3. A pong takes far more memory than its size. */
const MAX_UNWRITTEN_PONGS = 60;
/** Node.js would read up to 2 MiB of one socket before it turns to the others. */
const TURN_BYTES = 64 * 1024;
/** After a round of writes, the next one waits as long as they took, within these bounds, and so has more frames per write. */
const MIN_FLUSH_PAUSE_MS = 2;
const MAX_FLUSH_PAUSE_MS = 100;
/** Writes may take this long in one turn, or as long as the turn's other work. */
const SLICE_MS = 1;
/** In a turn that opened a WebSocket, writes take only this fraction of the time of the other work. */
const OPENING_SHARE = 0.05;
/**
 * If this share of the WebSockets has opened during one round, the pause is this many times longer, so that the rest get in. In a
 * small application one visitor is such a share, so there is a minimum.
 */
const SURGE = { share: 0.02, minOpened: 10, pauses: 10 } as const;
/** One timer checks all WebSockets, at most so many times in `idleMs`. An idle one may be closed that part late. */
const MAX_IDLE_CHECKS = 100;

/**
 * The state that the WebSockets of one application share. It flushes them in rounds, and spreads a long round over many turns of
 * the event loop. Node.js accepts one connection per turn, so long turns would starve the clients of a killed server.
 */
export class WebSocketGroup {
  readonly limits: ChannelLimits;
  /** The WebSockets whose TCP connection is open. */
  readonly open = new Set<WebSocketTransport>();
  #cancelIdleCheck: Cancel | undefined;
  /** The rest of this round, last first. */
  #round: WebSocketTransport[] = [];
  #nextRound: WebSocketTransport[] = [];
  /** The last frame that was sent, with its header. The receivers of a broadcast share it. */
  #last: { readonly frame: Frame; readonly bytes: Buffer } | undefined;
  readonly #replying: WebSocketTransport[] = [];
  #isFlushDue = false;
  #hasOpened = false;
  /** The number of WebSockets that have opened since the last round ended. */
  #openedInRound = 0;
  /** How long the writes of this round have taken. */
  #roundMs = 0;
  #nextRoundAtMs = 0;
  #otherWorkSinceMs = 0;

  constructor(limits: ChannelLimits) {
    this.limits = limits;
  }

  opened(transport: WebSocketTransport): void {
    if (this.open.add(transport).size === 1) this.#checkIdle();
    this.#hasOpened = true;
    this.#openedInRound += 1;
  }

  closed(transport: WebSocketTransport): void {
    this.open.delete(transport);
    if (this.open.size === 0) this.#cancelIdleCheck?.();
  }

  withHeader(frame: Frame): Buffer {
    if (this.#last?.frame !== frame) this.#last = { frame, bytes: encodeTextFrame(frame) };
    return this.#last.bytes;
  }

  /** All frames that a socket gets until its flush take one system call. */
  flushSoon(transport: WebSocketTransport): void {
    this.#nextRound.push(transport);
    if (!this.#isFlushDue) this.#planFlush();
  }

  /** A reply waits for no round. Otherwise each step of a client's reconnect would wait for all other clients' broadcasts. */
  flushThisTurn(transport: WebSocketTransport): void {
    if (this.#replying.push(transport) === 1) systemClock().endOfTurn(this.#flushReplies);
  }

  readonly #flushReplies = (): void => {
    for (const each of this.#replying.splice(0)) each.flush();
  };

  #checkIdle(): void {
    const { idleMs } = this.limits;
    const [nowMs, backgroundMs] = [monotonicMs(), monotonicNow(backgroundOf(systemClock()))];
    let waitMs = idleMs;
    for (const each of this.open)
      waitMs = Math.min(waitMs, each.closeIfIdle(each.beatsInBackground ? backgroundMs : nowMs));
    waitMs = Math.max(waitMs, idleMs / MAX_IDLE_CHECKS);
    const idleUntil = (): number => ([...this.open].every((each) => each.beatsInBackground) ? Infinity : 0);
    if (this.open.size > 0)
      this.#cancelIdleCheck = systemClock().after(waitMs, () => this.#checkIdle(), idleUntil);
  }

  #planFlush(): void {
    this.#isFlushDue = true;
    this.#otherWorkSinceMs = monotonicMs();
    const waitMs = this.#nextRoundAtMs - this.#otherWorkSinceMs;
    if (waitMs >= MIN_FLUSH_PAUSE_MS) systemClock().after(waitMs, () => this.#planFlush());
    else systemClock().endOfTurn(this.#flushSlice);
  }

  readonly #flushSlice = (): void => {
    // A slice that was planned in the last turn comes before this turn's replies.
    this.#flushReplies();
    const startMs = monotonicMs();
    const otherMs = startMs - this.#otherWorkSinceMs;
    const sliceMs = this.#hasOpened ? otherMs * OPENING_SHARE : Math.max(otherMs, SLICE_MS);
    this.#hasOpened = false;
    if (this.#round.length === 0) {
      this.#round = this.#nextRound.reverse();
      this.#nextRound = [];
      this.#roundMs = 0;
    }
    let nowMs: number;
    do {
      this.#round.pop()?.flush();
      nowMs = monotonicMs();
    } while (this.#round.length > 0 && nowMs - startMs <= sliceMs);
    this.#roundMs += nowMs - startMs;
    if (this.#round.length === 0) this.#endRound(nowMs);
    this.#isFlushDue = false;
    if (this.#round.length + this.#nextRound.length > 0) this.#planFlush();
  };

  #endRound(nowMs: number): void {
    const isSurge = this.#openedInRound > Math.max(this.open.size * SURGE.share, SURGE.minOpened);
    this.#nextRoundAtMs = nowMs + Math.min(this.#roundMs, MAX_FLUSH_PAUSE_MS) * (isSurge ? SURGE.pauses : 1);
    this.#openedInRound = 0;
    this.#last = undefined;
  }
}

/** RFC 6455, section 5.2: a final, unmasked text frame. */
function encodeTextFrame(frame: Frame): Buffer {
  const length = Buffer.byteLength(frame);
  const start = length < 126 ? 2 : length < 2 ** 16 ? 4 : 10;
  const bytes = Buffer.allocUnsafe(start + length);
  bytes[0] = 0x81;
  bytes[1] = start === 2 ? length : start === 4 ? 126 : 127;
  if (start === 4) bytes.writeUInt16BE(length, 2);
  else if (start === 10) bytes.writeBigUInt64BE(BigInt(length), 2);
  if (typeof frame === "string") bytes.write(frame, start);
  else bytes.set(frame, start);
  return bytes;
}

/** A small Buffer keeps its whole pool of 8 KiB alive. A slow client's frames would hold hundreds of times `outboundBytes`. */
function unpooled(bytes: Buffer): Buffer {
  if (bytes.length === bytes.buffer.byteLength) return bytes;
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  copy.set(bytes);
  return copy;
}

/** By WebSocket and by TCP connection. */
const transports = new WeakMap<object, WebSocketTransport>();

/** Makes a listener that all sockets share. Closures would take several hundred bytes for each client. */
function shared<Args extends unknown[]>(method: (this: WebSocketTransport, ...args: Args) => void) {
  return function (this: object, ...args: Args): void {
    method.apply(transports.get(this) as WebSocketTransport, args);
  };
}

/** Carries frames over one WebSocket. */
export class WebSocketTransport implements Transport {
  readonly #webSocket: WebSocket;
  readonly #socket: Duplex;
  readonly #group: WebSocketGroup;
  #connection: ClientConnection | undefined;
  #isCorked = false;
  #corkedBytes = 0;
  #isPaused = false;
  /** After an error `ws` parses nothing more. The rest is still read, because the client's close comes behind it. */
  #isDiscarding = false;
  /** What was read since the other sockets were last given a turn. */
  #turnBytes = 0;
  #lastReadMs = monotonicMs();
  /** What was read beyond the complete messages. */
  #unexplainedBytes = 0;
  #unwrittenPongs = 0;
  /** The data of the last ping, if it is not answered yet. */
  #lastPing: Buffer | undefined;
  /** Set once closing. Cancels the hold, or the wait for the client's close frame. */
  #cancelTimer: Cancel | undefined;

  /** @param socket the TCP connection under `webSocket` */
  constructor(webSocket: WebSocket, socket: Duplex, group: WebSocketGroup) {
    this.#webSocket = webSocket;
    this.#socket = socket;
    this.#group = group;
  }

  /** The close frame follows the data, so closing discards nothing. */
  get hasUnsent(): boolean {
    return false;
  }

  get unreadBytes(): number {
    return this.#webSocket.bufferedAmount;
  }

  serve(connection: ClientConnection): void {
    this.#connection = connection;
    this.#group.opened(this);
    transports.set(this.#socket, this).set(this.#webSocket, this);
    this.#socket.on("data", WebSocketTransport.#onData);
    for (const [event, listener] of WebSocketTransport.#listeners) this.#webSocket.on(event, listener);
  }

  /** `ws` reports nothing for the fragments of a message, and any number of them can be empty. */
  static readonly #onData = shared(function ({ length }: Buffer) {
    this.#takeTurns(length);
    if (this.#isDiscarding) {
      if (!this.#connection?.budget.takeDiscarded(length)) this.pause();
      return;
    }
    const { frameBytes } = this.#group.limits;
    const bytes = this.#unexplainedBytes + length;
    this.#unexplainedBytes = Math.max(0, Math.min(bytes, frameBytes));
    if (bytes > frameBytes) this.#connection?.frames.countExcess((bytes - frameBytes) / FRAME_HEADER_BYTES);
  });

  static readonly #listeners = Object.entries({
    message: shared(function (data: Buffer, isBinary: boolean) {
      this.#lastReadMs = this.#heartbeatNowMs();
      this.#unexplainedBytes -= data.length + FRAME_HEADER_BYTES;
      if (data.length > this.#group.limits.frameBytes) this.#connection?.close("tooLarge");
      else this.#connection?.receive(isBinary ? data : data.toString());
      this.#group.flushThisTurn(this);
    }),
    ping: shared(function (data: Buffer) {
      // Bun answers by itself.
      if (HAS_RAW_SOCKETS) this.#pong(data);
      this.#onControlFrame();
    }),
    pong: shared(function () {
      this.#onControlFrame();
    }),
    // `ws` has already sent its close frame.
    error: shared(function ({ code }: NodeJS.ErrnoException) {
      this.#isDiscarding = true;
      this.#connection?.close(TOO_LARGE_CODES.has(code) ? "tooLarge" : "malformed");
    }),
    close: shared(function () {
      this.#group.closed(this);
      this.#cancelTimer?.();
      this.#connection?.closed();
    }),
  });

  send(frame: Frame, isReply = false): void {
    if (this.#webSocket.readyState !== this.#webSocket.OPEN) return;
    this.#cork();
    if (isReply) this.#group.flushThisTurn(this);
    // `ws` would make a header and two writes for each receiver. Without compression it queues nothing, so the order holds.
    const bytes = HAS_RAW_SOCKETS ? this.#group.withHeader(frame) : undefined;
    if (bytes === undefined) this.#webSocket.send(frame, { binary: false });
    else this.#socket.write(this.unreadBytes > this.#corkedBytes ? unpooled(bytes) : bytes);
    this.#corkedBytes += (bytes ?? frame).length;
    if (this.#corkedBytes < MAX_CORKED_BYTES) return;
    this.#corkedBytes = 0;
    this.#socket.uncork();
    this.#socket.cork();
    this.#closeIfSlow();
  }

  flush(): void {
    if (!this.#isCorked) return;
    this.#isCorked = false;
    this.#corkedBytes = 0;
    this.#socket.uncork();
    this.#closeIfSlow();
  }

  close(cause: CloseCause, holdMs = 0): void {
    this.#cancelTimer?.();
    const { closeMs } = this.#group.limits;
    if (holdMs > 0) {
      this.#cancelTimer = systemClock().after(Math.min(holdMs, closeMs), () => {
        this.close(cause);
        this.pause();
      });
      return;
    }
    const waitMs = cause === "flooding" ? Math.min(closeMs, FLOODING_CLOSE_MS) : closeMs;
    this.#cancelTimer = systemClock().after(waitMs, () => this.#webSocket.terminate());
    // The client's close frame must be read.
    this.resume();
    this.#webSocket.close(CLOSE_CODES[cause], cause);
    this.flush();
  }

  pause(): void {
    this.#isPaused = true;
    if (HAS_RAW_SOCKETS) this.#webSocket.pause();
  }

  resume(): void {
    this.#isPaused = false;
    this.#lastReadMs = this.#heartbeatNowMs();
    if (HAS_RAW_SOCKETS) this.#webSocket.resume();
  }

  /** @returns the time until it must be checked again */
  closeIfIdle(nowMs: number): number {
    const { idleMs } = this.#group.limits;
    // While reading is paused, the silence is not the client's.
    if (this.#cancelTimer !== undefined || this.#connection?.frames.isPaused === true) return idleMs;
    if (nowMs - this.#lastReadMs < idleMs) return this.#lastReadMs + idleMs - nowMs;
    // The timer has the async context of another user.
    void inEmptyContext(() => this.#connection?.close("idle"));
    return idleMs;
  }

  /** Our own client sends no heartbeats in time that `simulate` skips. Other clients do. */
  get beatsInBackground(): boolean {
    return this.#connection?.isCurrentClient === true;
  }

  #heartbeatNowMs(): number {
    return this.beatsInBackground ? monotonicNow(backgroundOf(systemClock())) : monotonicMs();
  }

  #onControlFrame(): void {
    this.#lastReadMs = this.#heartbeatNowMs();
    this.#closeIfSlow();
    this.#connection?.frames.countExcess(1);
  }

  #pong(data: Buffer): void {
    if (this.#webSocket.readyState !== this.#webSocket.OPEN) return;
    this.#lastPing = this.#unwrittenPongs < MAX_UNWRITTEN_PONGS ? undefined : data;
    if (this.#lastPing !== undefined) return;
    this.#unwrittenPongs += 1;
    this.#cork();
    this.#group.flushThisTurn(this);
    this.#webSocket.pong(data, false, () => {
      this.#unwrittenPongs -= 1;
      if (this.#lastPing !== undefined) this.#pong(this.#lastPing);
    });
  }

  #takeTurns(bytes: number): void {
    this.#turnBytes += bytes;
    if (this.#turnBytes < TURN_BYTES) return;
    this.#turnBytes = 0;
    this.#webSocket.pause();
    systemClock().endOfTurn(() => {
      if (!this.#isPaused) this.#webSocket.resume();
    });
  }

  #cork(): void {
    if (this.#isCorked) return;
    this.#isCorked = true;
    this.#socket.cork();
    this.#group.flushSoon(this);
  }

  #closeIfSlow(): void {
    if (this.#webSocket.bufferedAmount - this.#corkedBytes > this.#group.limits.outboundBytes)
      this.#connection?.close("slow");
  }
}
