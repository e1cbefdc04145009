import { type Gauges, sumOf } from "../../../kernel/telemetry/gauges.ts";
import type { ChannelLimits } from "../limits/limits.ts";

/** A `Poll` identifies a request that waits for messages. */
export type PollInput<Poll> =
  | { readonly kind: "message"; readonly text: string }
  /** The turn of the event loop is over, so a waiting poll gets its messages together. */
  | { readonly kind: "flush" }
  | { readonly kind: "poll"; readonly poll: Poll }
  /** The poll's request closed before it was answered. */
  | { readonly kind: "pollGone"; readonly poll: Poll }
  /** Another request of the client, which shows that it is alive. */
  | { readonly kind: "request" }
  /** The deadline may have passed. */
  | { readonly kind: "tick" }
  /** Ends the session when the client has fetched the queued messages, or after `withinMs`. */
  | { readonly kind: "finish"; readonly withinMs: number }
  | { readonly kind: "end" };

export interface PollAnswer {
  /** 200 with messages, 204 without, and 410 when the session has ended. */
  readonly status: 200 | 204 | 410;
  readonly messages: readonly string[];
}

export type PollEffect<Poll> =
  | ({ readonly kind: "answer"; readonly poll: Poll } & PollAnswer)
  /** Asks for a `flush` at the end of this turn. */
  | { readonly kind: "flushSoon" }
  | { readonly kind: "ended"; readonly cause: "ended" | "silent" | "slow" };

type PollRules = Pick<ChannelLimits, "pollMs" | "outboundBytes">;

/** A session ends after this many times `pollMs` without a request, as in Phoenix. */
const SILENT_POLLS = 1.5;

/** Queues one client's messages between its polls. A state machine, which needs a `tick` at `deadlineMs`. */
export class PollBox<Poll> {
  deadlineMs: number;
  bytes = 0;
  readonly #rules: PollRules;
  #messages: string[] = [];
  #waiting: Poll | undefined;
  #isFlushDue = false;
  #isFinishing = false;
  #hasEnded = false;

  constructor(rules: PollRules, nowMs: number) {
    this.#rules = rules;
    this.deadlineMs = nowMs + rules.pollMs * SILENT_POLLS;
  }

  get hasMessages(): boolean {
    return this.#messages.length > 0;
  }

  get isPolled(): boolean {
    return this.#waiting !== undefined;
  }

  step(input: PollInput<Poll>, nowMs: number): readonly PollEffect<Poll>[] {
    if (this.#hasEnded)
      return input.kind === "poll" ? [{ kind: "answer", poll: input.poll, status: 410, messages: [] }] : [];
    switch (input.kind) {
      case "message":
        return this.#enqueue(input.text);
      case "flush":
        this.#isFlushDue = false;
        return this.#messages.length === 0 ? [] : this.#answer(200, nowMs);
      case "poll":
        return this.#poll(input.poll, nowMs);
      case "pollGone":
        if (this.#waiting !== input.poll) return [];
        this.#waiting = undefined;
        this.#awaitPoll(nowMs);
        return [];
      case "request":
        if (this.#waiting === undefined && !this.#isFinishing) this.#awaitPoll(nowMs);
        return [];
      case "tick":
        if (nowMs < this.deadlineMs) return [];
        return this.#waiting === undefined ? this.#end("silent") : this.#answer(204, nowMs);
      case "finish":
        if (this.#messages.length === 0) return this.#end("ended");
        this.#isFinishing = true;
        this.deadlineMs = nowMs + input.withinMs;
        return this.#answer(200, nowMs);
      case "end":
        return this.#end("ended");
    }
  }

  readGauges(gauges: Gauges): void {
    gauges.counts({ pollBytes: this.bytes });
    gauges.holds({ pollBytes: sumOf(this.#messages, (text) => Buffer.byteLength(text)) });
  }

  #enqueue(text: string): readonly PollEffect<Poll>[] {
    this.bytes += Buffer.byteLength(text);
    if (this.bytes > this.#rules.outboundBytes) return this.#end("slow");
    this.#messages.push(text);
    if (this.#isFlushDue || this.#waiting === undefined) return [];
    this.#isFlushDue = true;
    return [{ kind: "flushSoon" }];
  }

  #poll(poll: Poll, nowMs: number): readonly PollEffect<Poll>[] {
    // The client has given up the earlier poll, or a proxy has repeated it.
    const earlier = this.#waiting === undefined ? [] : this.#answer(204, nowMs);
    this.#waiting = poll;
    this.deadlineMs = nowMs + this.#rules.pollMs;
    return this.#messages.length === 0 ? earlier : [...earlier, ...this.#answer(200, nowMs)];
  }

  #answer(status: 200 | 204, nowMs: number): readonly PollEffect<Poll>[] {
    const poll = this.#waiting;
    if (poll === undefined) return [];
    const messages = status === 200 ? this.#messages : [];
    if (status === 200) {
      this.#messages = [];
      this.bytes = 0;
    }
    this.#waiting = undefined;
    this.#awaitPoll(nowMs);
    return [{ kind: "answer", poll, status, messages }, ...(this.#isFinishing ? this.#end("ended") : [])];
  }

  #awaitPoll(nowMs: number): void {
    this.deadlineMs = nowMs + this.#rules.pollMs * SILENT_POLLS;
  }

  #end(cause: "ended" | "silent" | "slow"): readonly PollEffect<Poll>[] {
    this.#hasEnded = true;
    this.#messages = [];
    const poll = this.#waiting;
    this.#waiting = undefined;
    this.deadlineMs = Number.POSITIVE_INFINITY;
    const answer: readonly PollEffect<Poll>[] =
      poll === undefined ? [] : [{ kind: "answer", poll, status: 410, messages: [] }];
    return [...answer, { kind: "ended", cause }];
  }
}
