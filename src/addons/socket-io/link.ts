import { BoundedQueue } from "../../kernel/collections/bounded-queue.ts";
import { type Gauges, sumOf } from "../../kernel/telemetry/gauges.ts";

/** At most 96 KiB of UTF-8 per frame. Longer lines span several frames. */
const CHUNK_CHARS = 32_768;
/** How much may be in flight before the peer acknowledges. The peer does so after a quarter of it, or at its next tick. */
const WINDOW_BYTES = 4 * 2 ** 20;
/** What a frame or a queued line counts besides its text. */
const OVERHEAD_BYTES = 64;
/** How often the peer is asked for its position while something is unacknowledged or missing. An idle link sends nothing. */
const PROBE_MS = 250;
/** Assumed upper bound on the difference between the rates of two clocks. */
const CLOCK_DRIFT = 0.0005;
/** After a silence of this length, the clocks may have drifted apart by 5 ms, and their offset counts as unknown. */
const STALE_MS = 10_000;

/**
 * The first three fields describe the sender's stream, and the next three what it has received of the peer's. `resendRound` echoes the
 * `round` of a frame that revealed a gap, or is -1. An empty `text` asks for an acknowledgement; without `text` the frame is only one.
 */
export type Frame = readonly [
  ...[epoch: number, seq: number, round: number],
  ...[ackEpoch: number, ack: number, resendRound: number],
  ...[clockMs: number, clockOffsetMs: number, text?: string],
];

export interface LinkOwner {
  /** Returns false if the frame was not sent. The owner then calls `flush` when there is room. */
  transmit(frame: Frame): boolean;
  onLine(line: string): void;
  /** True if these lines cannot be handled without a current `peerToLocalMs`. */
  needsClock(text: string): boolean;
  /** Either side has discarded lines. `incoming`: the peer has started a new stream. `outgoing`: it has forgotten ours. */
  onBroken(direction: "incoming" | "outgoing"): void;
}

/** An ordered, exactly-once stream of lines in each direction, on top of ordered, at-most-once messages (go-back-N). */
export class PeerLink {
  /** The size of everything that is not acknowledged. */
  bytes = 0;
  /** Add it to a time on the peer's clock to get this side's. On a busy link, the result is early by the fastest one-way latency. */
  peerToLocalMs = 0;
  readonly #owner: LinkOwner;
  #out = newStream(0);
  #in = newIncoming(0);
  #clock: { offsetMs: number; atMs: number } | undefined;
  #isClockStale = false;
  #probedAtMs = 0;

  constructor(owner: LinkOwner) {
    this.#owner = owner;
  }

  /** Discards what is queued. @param epoch higher than all earlier ones of this process */
  restart(epoch: number): void {
    this.#out = newStream(epoch);
    this.bytes = 0;
  }

  write(line: string): void {
    this.#out.lines.push(line);
    this.bytes += line.length + OVERHEAD_BYTES;
  }

  get hasUnsent(): boolean {
    return this.#out.lines.length > 0 || this.#out.rest !== "";
  }

  /** True if sent data has gone unacknowledged for that long. */
  isStalled(nowMs: number, ms: number): boolean {
    return this.#out.chunks.length > 0 && nowMs - this.#out.progressAtMs > ms;
  }

  /** True if two probes have brought no progress. Unlike `isStalled`, it does not blame the peer for a block of this event loop. */
  get isUnanswered(): boolean {
    return this.#out.chunks.length > 0 && this.#out.probes >= 2;
  }

  flush(nowMs: number): void {
    const out = this.#out;
    while (out.sent < out.chunks.length || (out.inFlightBytes < WINDOW_BYTES && this.#cutChunk(nowMs))) {
      if (!this.#transmit(nowMs, out.chunks[out.sent])) return;
      out.sent += 1;
    }
  }

  get needsTick(): boolean {
    return this.#needsProbe || this.#in.unackedBytes > 0;
  }

  /** A peer whose stream this side has forgotten has nothing unacknowledged, so the side that sees a gap must ask too. */
  get #needsProbe(): boolean {
    return !this.#out.isKnown || this.#out.chunks.length > 0 || this.#in.next < this.#in.sent;
  }

  tick(nowMs: number): void {
    const isProbeDue = this.#needsProbe && nowMs - this.#probedAtMs >= PROBE_MS;
    if (isProbeDue) this.#probedAtMs = nowMs;
    if (isProbeDue && this.#out.chunks.length > 0) this.#out.probes += 1;
    if (isProbeDue || this.#in.unackedBytes > 0) this.#transmit(nowMs, isProbeDue ? "" : undefined);
  }

  receive(
    [epoch, seq, round, ackEpoch, ack, resendRound, clockMs, clockOffsetMs, text]: Frame,
    nowMs: number,
  ): void {
    this.#compareClocks(clockMs, clockOffsetMs, nowMs);
    // New acknowledgements and repeats show that the peer has just heard from this side, so its report is current.
    if ((ackEpoch === this.#out.epoch && ack > this.#out.acked) || round > this.#in.round)
      this.#isClockStale = false;
    if (epoch > this.#in.epoch) {
      if (this.#in.epoch > 0) this.#owner.onBroken("incoming");
      this.#in = newIncoming(epoch);
    }
    if (ackEpoch === this.#out.epoch) this.#acknowledged(ack, resendRound, nowMs);
    const incoming = this.#in;
    incoming.sent = seq;
    incoming.round = round;
    // A late frame looks the same as a drifted clock. Asking for the frame again takes the round trip that tells them apart.
    if (seq > incoming.next || (text && this.#isClockStale && this.#owner.needsClock(text))) {
      incoming.resendRound = round;
      if (text && seq === incoming.next + incoming.held.length) incoming.held.push(text);
    } else if (text && seq === incoming.next) this.#read(text);
    if (text === "" || incoming.resendRound >= 0 || incoming.unackedBytes >= WINDOW_BYTES / 4)
      this.#transmit(nowMs, undefined);
  }

  /** Reads the frames that were asked for again because of the clock. For a peer that may never repeat them. */
  readHeld(): void {
    while (this.#in.held[0] !== undefined) this.#read(this.#in.held[0]);
  }

  readGauges(gauges: Gauges): void {
    const { chunks, inFlightBytes, lines, rest } = this.#out;
    const sizeOf = (text: string): number => text.length + OVERHEAD_BYTES;
    const chunkBytes = sumOf(chunks, sizeOf);
    gauges.counts({ bufferBytes: this.bytes, inFlightBytes });
    gauges.holds({ bufferBytes: chunkBytes + rest.length + sumOf(lines, sizeOf), inFlightBytes: chunkBytes });
  }

  /** Frames to the peer give a lower bound on the offset, which it reports. Frames from it give an upper bound. */
  #compareClocks(clockMs: number, reportedMs: number, nowMs: number): void {
    const { atMs = nowMs, offsetMs = -Infinity } = this.#clock ?? {};
    this.#isClockStale ||= nowMs - atMs > STALE_MS;
    this.#clock = {
      offsetMs: Math.max(offsetMs - (nowMs - atMs) * CLOCK_DRIFT, clockMs - nowMs),
      atMs: nowMs,
    };
    this.peerToLocalMs = Math.min(reportedMs, -this.#clock.offsetMs);
  }

  #read(text: string): void {
    const incoming = this.#in;
    incoming.next += 1;
    incoming.held.shift();
    incoming.unackedBytes += text.length + OVERHEAD_BYTES;
    let start = 0;
    for (let end = text.indexOf("\n"); end >= 0; start = end + 1, end = text.indexOf("\n", start)) {
      const line = incoming.partial + text.slice(start, end);
      incoming.partial = "";
      this.#owner.onLine(line);
    }
    incoming.partial += text.slice(start);
  }

  #acknowledged(ack: number, resendRound: number, nowMs: number): void {
    const out = this.#out;
    out.isKnown = true;
    if (ack < out.acked) {
      this.#owner.onBroken("outgoing");
      return;
    }
    for (const chunk of out.chunks.splice(0, ack - out.acked)) {
      out.inFlightBytes -= chunk.length + OVERHEAD_BYTES;
      this.bytes -= chunk.length + OVERHEAD_BYTES;
      out.progressAtMs = nowMs;
      out.probes = 0;
      out.sent = Math.max(0, out.sent - 1);
      out.acked += 1;
    }
    // All frames behind a lost one report the gap. Only the first report of a round rewinds.
    if (resendRound === out.round) {
      out.round = out.round + 1;
      out.sent = 0;
    }
    this.flush(nowMs);
  }

  /** Returns false if nothing is queued. */
  #cutChunk(nowMs: number): boolean {
    const out = this.#out;
    let text = out.rest;
    while (text.length < CHUNK_CHARS && out.lines.length > 0) {
      text += `${out.lines.shift()}\n`;
      this.bytes -= OVERHEAD_BYTES - 1;
    }
    if (text === "") return false;
    // Do not split a surrogate pair.
    const end =
      text.length > CHUNK_CHARS && text.charCodeAt(CHUNK_CHARS) >> 10 === 0x37
        ? CHUNK_CHARS - 1
        : CHUNK_CHARS;
    const chunk = text.slice(0, end);
    out.rest = text.slice(end);
    if (out.chunks.push(chunk) === 1) out.progressAtMs = this.#probedAtMs = nowMs;
    out.inFlightBytes += chunk.length + OVERHEAD_BYTES;
    this.bytes += OVERHEAD_BYTES;
    return true;
  }

  #transmit(nowMs: number, text: string | undefined): boolean {
    const { acked, epoch, round, sent } = this.#out;
    const incoming = this.#in;
    const head = [epoch, acked + sent, round, incoming.epoch, incoming.next, incoming.resendRound] as const;
    incoming.unackedBytes = 0;
    incoming.resendRound = -1;
    return this.#owner.transmit([...head, nowMs, this.#clock?.offsetMs ?? 0, text as string]);
  }
}

/** `next` chunks have been read, of the `sent` that the peer's last frame spoke of. The `held` ones come next. */
function newIncoming(epoch: number) {
  return {
    epoch,
    next: 0,
    sent: 0,
    round: 0,
    held: [] as string[],
    partial: "",
    unackedBytes: 0,
    resendRound: -1,
  };
}

/** `chunks` are unacknowledged and follow the `acked` earlier ones; `sent` of them were sent. `rest` is the uncut end of a long line. */
function newStream(epoch: number) {
  // Limited by `bufferBytes`.
  const lines = new BoundedQueue<string>();
  return {
    epoch,
    /** The peer has confirmed the epoch. */
    isKnown: false,
    round: 0,
    acked: 0,
    /** At most `chunks.length`. A resend sets it back to 0. */
    sent: 0,
    chunks: [] as string[],
    /** The size of all `chunks`, sent or not. A chunk is added only while this is below `WINDOW_BYTES`. */
    inFlightBytes: 0,
    progressAtMs: 0,
    probes: 0,
    lines,
    rest: "",
  };
}
