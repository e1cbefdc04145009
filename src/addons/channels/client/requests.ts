import { ChannelError } from "./channel-error.ts";
import type { Sent } from "./socket-link.ts";
import { LATEST_START_MS, REQUEST_MS, stopwatch, Timer } from "./timing.ts";

export interface Reply {
  readonly status?: string;
  readonly response?: Partial<Pick<ChannelError, "outcome" | "code" | "message">> & {
    readonly value?: unknown;
    readonly reason?: string;
  };
}

interface Request {
  readonly event: string;
  /** Encoded at once, because the caller may change its input before it is sent. */
  readonly json: string;
  readonly elapsedMs: () => number;
  readonly settle: (error: ChannelError | undefined, value?: unknown) => void;
  /** The time since it was first sent. Undefined while it is unsent. */
  ageMs?: (() => number) | undefined;
  isRepeat?: boolean;
  /** True if it was made with other parameters than the last join had. */
  isForNextJoin: boolean;
  /** Set while it awaits its reply in this join. */
  frame?: { readonly ref: string; readonly bytes: number } | undefined;
}

/** The pending pushes or calls of one topic. Their number is bounded by their timeout. */
export class Requests {
  /** Oldest first. */
  readonly #pending = new Set<Request>();
  /** Requests to send, oldest first. */
  #unsent = new Set<Request>();
  /** Requests that await their reply in this join, by ref. */
  readonly #sent = new Map<string | null, Request>();
  /** True once a draining server has returned a push. Later ones wait with it for the next join. */
  #isDraining = false;

  /** @param refusal gives the reason why the topic is not joined, if the server has told one */
  constructor(private readonly refusal: () => string | undefined) {}

  get isReplyDue(): boolean {
    return this.#sent.size > 0;
  }

  /** Queues a request until `flush`. `settled` is called once, just before its promise settles. */
  add(event: string, json: string, isForNextJoin: boolean, settled: () => void): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const timer = new Timer();
      const request: Request = {
        event,
        json,
        isForNextJoin,
        elapsedMs: stopwatch(),
        settle: (error, value) => {
          if (!this.#pending.delete(request)) return;
          this.#unsent.delete(request);
          if (request.frame) this.#sent.delete(request.frame.ref);
          timer.clear();
          settled();
          if (error) reject(error);
          else resolve(value);
        },
      };
      timer.set(REQUEST_MS, () => this.#expire(request));
      this.#pending.add(request);
      this.#unsent.add(request);
    });
  }

  joining(): void {
    for (const request of this.#unsent) request.isForNextJoin = false;
  }

  /** @param isLastJoin true if no other join is to follow */
  flush(
    isLastJoin: boolean,
    link: { readonly backlogMs: number },
    send: (event: string, payload: unknown) => Sent,
  ): void {
    for (const request of this.#unsent) {
      if (this.#isDraining || (request.isForNextJoin && !isLastJoin)) return;
      this.#unsent.delete(request);
      // Timers are late in a background tab and after sleep.
      if (request.elapsedMs() >= REQUEST_MS) {
        this.#expire(request);
        continue;
      }
      if (link.backlogMs > Math.max(0, LATEST_START_MS - request.elapsedMs())) {
        fail(request, "RATE_LIMITED", "Too much was sent at once. Try again later.");
        continue;
      }
      const payload = JSON.parse(request.json) as { ageMs?: number };
      if (request.ageMs) {
        request.isRepeat = true;
        payload.ageMs = request.ageMs();
      }
      const frame = send(request.event, payload);
      if ("problem" in frame) fail(request, "INVALID_ARGUMENT", frame.problem);
      else {
        request.ageMs ??= stopwatch();
        request.frame = frame;
        this.#sent.set(frame.ref, request);
      }
    }
  }

  receive(ref: string | null, { status, response = {} }: Reply): void {
    const request = this.#sent.get(ref);
    if (!request) return;
    const { value, outcome = "unknown", code, message = "The request failed on the server." } = response;
    if (status === "ok") request.settle(undefined, value);
    else if (response.reason === "draining") {
      this.#isDraining = true;
      this.#sent.delete(ref);
      request.frame = request.ageMs = undefined;
    }
    // The server's outcome is that of the repeat. The first attempt may have taken effect.
    else request.settle(new ChannelError(request.isRepeat ? "unknown" : outcome, code, message));
  }

  /**
   * The join has ended, so no reply will come. Queues sent calls again, and rejects sent pushes.
   *
   * @param repeats true for object calls, which have ids and are therefore safe to repeat
   */
  interrupt(repeats: boolean): void {
    for (const request of this.#sent.values()) {
      request.frame = undefined;
      if (!repeats) fail(request, "DISCONNECTED", "The channel was disconnected before the reply.");
    }
    this.#sent.clear();
    this.#isDraining = false;
    this.#unsent = new Set(this.#pending);
  }

  rejectTooLarge(bytes: number | undefined): void {
    for (const request of this.#sent.values())
      if (request.frame?.bytes === bytes)
        fail(request, "DISCONNECTED", "The input is too large for the server.");
  }

  rejectAll(code: string, message: string, sparesNextJoin = false): void {
    for (const request of this.#pending)
      if (!(sparesNextJoin && request.isForNextJoin)) fail(request, code, message);
  }

  #expire(request: Request): void {
    const refusal = this.refusal();
    const problem = request.ageMs ? "The server did not reply" : "The topic was not joined";
    fail(request, refusal === undefined ? "TIMEOUT" : "REFUSED", refusal ?? `${problem} within 10 s.`);
  }
}

function fail(request: Request, code: string, message: string): void {
  request.settle(new ChannelError(request.ageMs ? "unknown" : "none", code, message));
}
