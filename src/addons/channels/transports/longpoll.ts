import type { Gauges } from "../../../kernel/telemetry/gauges.ts";
import { ALWAYS_IDLE, type Cancel } from "../../../kernel/time/clock.ts";
import { monotonicMs, systemClock } from "../clock-and-random.ts";
import type { ClientConnection, Transport } from "../connection.ts";
import type { ChannelLimits } from "../limits/limits.ts";
import type { Incoming } from "../protocol/frame-scan.ts";
import type { Frame } from "../protocol/messages.ts";
import type { CloseCause } from "../stats.ts";
import { type PollAnswer, PollBox, type PollEffect, type PollInput } from "./longpoll-queue.ts";

type Poll = (answer: PollAnswer) => void;

/** 200: accepted. 400: a frame is malformed. 408: reading stayed paused for too long. 410: the session has ended. */
export type BatchStatus = 200 | 400 | 408 | 410;

/** Carries frames for one long-polling client. */
export class LongPollTransport implements Transport {
  /** How many polls were answered with messages. */
  deliveries = 0;
  readonly #limits: ChannelLimits;
  readonly #box: PollBox<Poll>;
  readonly #onEnd: () => void;
  readonly #ending = new AbortController();
  #connection: ClientConnection | undefined;
  #hasBatch = false;
  /** Wakes the batch that waits for reading to resume. */
  #wake: (() => void) | undefined;
  #cancelTimer: Cancel | undefined;
  #timerAtMs: number | undefined;

  constructor(limits: ChannelLimits, onEnd: () => void) {
    this.#limits = limits;
    this.#onEnd = onEnd;
    this.#box = new PollBox(limits, monotonicMs());
    this.#arm();
  }

  /** Aborted when the session has ended. */
  get ended(): AbortSignal {
    return this.#ending.signal;
  }

  get hasUnsent(): boolean {
    return this.#box.hasMessages;
  }

  get unreadBytes(): number {
    return this.#box.bytes;
  }

  /** The number for the token of the next poll, if the client must get every frame. */
  get sequence(): number | undefined {
    return this.#connection?.needsAllFrames === true ? this.deliveries : undefined;
  }

  /** Ends the session, because the client has not received the last response. It then rejoins and recovers. */
  onResponseLost(): void {
    this.#connection?.close("idle");
    // A session that `disconnect` has closed may still hold later messages.
    this.#step({ kind: "end" });
  }

  serve(connection: ClientConnection): void {
    this.#connection = connection;
  }

  /** @param signal aborted when the request has closed. The promise then never settles, and the messages wait for the next poll */
  poll(signal: AbortSignal): Promise<PollAnswer> {
    // The user may have expired since the messages were queued. This then closes the session.
    this.#connection?.isRevoked();
    return new Promise((resolve) => {
      const onGone = (): void => this.#step({ kind: "pollGone", poll });
      const poll: Poll = (answer) => {
        // The listener would keep the messages in memory for as long as the client takes to read them.
        signal.removeEventListener("abort", onGone);
        resolve(answer);
      };
      signal.addEventListener("abort", onGone);
      this.#step({ kind: "poll", poll });
    });
  }

  /**
   * A session has one batch at a time, as in the official client. Otherwise any number of them could wait here.
   *
   * @returns false if another batch is in progress
   */
  beginBatch(): boolean {
    const isFree = !this.#hasBatch;
    this.#hasBatch = true;
    return isFree;
  }

  endBatch(): void {
    this.#hasBatch = false;
  }

  /** Passes the frames to the connection, and waits whenever it has paused reading. */
  async receive(frames: readonly Incoming[]): Promise<BatchStatus> {
    const connection = this.#connection;
    this.#step({ kind: "request" });
    const deadlineMs = monotonicMs() + this.#limits.pollMs;
    for (const frame of frames) {
      if (connection?.frames.isPaused && !(await this.#resumed(deadlineMs - monotonicMs()))) return 408;
      if (connection === undefined || this.ended.aborted) return 410;
      connection.receive(frame);
      while (connection.frames.isRunning)
        await new Promise<void>((resolve) => systemClock().endOfTurn(resolve));
      if (connection.closeCause === "malformed") return 400;
    }
    return 200;
  }

  /** Ends the session because a request or one of its frames is too large. */
  rejectTooLarge(): void {
    this.#connection?.close("tooLarge");
  }

  send(frame: Frame): void {
    this.#step({ kind: "message", text: frame.toString() });
  }

  close(cause?: CloseCause): void {
    // The application may have told the user why. A WebSocket also delivers what was sent before its close.
    this.#step(
      cause === "disconnected" ? { kind: "finish", withinMs: this.#limits.closeMs } : { kind: "end" },
    );
  }

  pause(): void {}

  resume(): void {
    this.#wake?.();
  }

  readGauges(gauges: Gauges): void {
    this.#box.readGauges(gauges);
  }

  #resumed(timeoutMs: number): Promise<boolean> {
    return new Promise((resolve) => {
      const cancel = systemClock().after(timeoutMs, () => resolve(false));
      this.#wake = () => {
        cancel();
        resolve(true);
      };
    });
  }

  #step(input: PollInput<Poll>): void {
    for (const effect of this.#box.step(input, monotonicMs())) this.#carryOut(effect);
    this.#arm();
    if (input.kind === "poll" || input.kind === "flush") this.#connection?.closeIfDrained();
  }

  #carryOut(effect: PollEffect<Poll>): void {
    switch (effect.kind) {
      case "answer":
        effect.poll({ status: effect.status, messages: effect.messages });
        break;
      case "flushSoon":
        systemClock().endOfTurn(() => this.#step({ kind: "flush" }));
        break;
      case "ended":
        this.#ending.abort();
        this.#onEnd();
        this.resume();
        // Silence is not counted, because it is how every long-polling client leaves.
        if (effect.cause === "slow") this.#connection?.close("slow");
        else this.#connection?.closed();
        break;
    }
  }

  #arm(): void {
    const { deadlineMs } = this.#box;
    if (deadlineMs === this.#timerAtMs) return;
    this.#cancelTimer?.();
    this.#timerAtMs = deadlineMs;
    if (deadlineMs === Number.POSITIVE_INFINITY) return;
    const tick = (): void => {
      // A timer can fire slightly early, and is then set again for the same deadline.
      this.#timerAtMs = undefined;
      this.#step({ kind: "tick" });
    };
    const idleUntil = this.#box.isPolled ? ALWAYS_IDLE : undefined;
    this.#cancelTimer = systemClock().after(deadlineMs - monotonicMs(), tick, idleUntil);
  }
}
