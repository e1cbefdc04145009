import { ChannelError } from "./channel-error.ts";
import { REQUEST_MS, stopwatch, Timer } from "./timing.ts";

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
  ageMs?: () => number;
  isRepeat?: boolean;
}

/** The WebSocket close code for a frame that is too large. */
const TOO_LARGE = 1009;

/** The pending pushes or calls of one topic. Their number is bounded by their timeout. */
export class Requests {
  /** Oldest first. */
  readonly #pending = new Set<Request>();
  /** Requests to send, oldest first. */
  #unsent = new Set<Request>();
  /** Requests sent since the last join, by ref. */
  readonly #sent = new Map<string | null, Request>();

  /** @param repeats true for object calls, which have ids and are therefore safe to repeat */
  constructor(readonly repeats: boolean) {}

  /** Queues a request until `flush`. `settled` is called once, just before its promise settles. */
  add(event: string, json: string, settled: () => void): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const timer = new Timer();
      const request: Request = {
        event,
        json,
        elapsedMs: stopwatch(),
        settle: (error, value) => {
          if (!this.#pending.delete(request)) return;
          this.#unsent.delete(request);
          timer.clear();
          settled();
          if (error === undefined) resolve(value);
          else reject(error);
        },
      };
      timer.set(REQUEST_MS, () => expire(request));
      this.#pending.add(request);
      this.#unsent.add(request);
    });
  }

  /** @param send returns the ref of the frame */
  flush(send: (event: string, payload: object) => string): void {
    for (const request of this.#unsent) {
      this.#unsent.delete(request);
      // Timers are late in a background tab and after sleep.
      if (request.elapsedMs() >= REQUEST_MS) {
        expire(request);
        continue;
      }
      const payload = JSON.parse(request.json) as { ageMs?: number };
      if (request.ageMs === undefined) request.ageMs = stopwatch();
      else {
        request.isRepeat = true;
        payload.ageMs = request.ageMs();
      }
      this.#sent.set(send(request.event, payload), request);
    }
  }

  receive(ref: string | null, { status, response = {} }: Reply): void {
    const request = this.#sent.get(ref);
    if (request === undefined) return;
    this.#sent.delete(ref);
    const { value, outcome = "unknown", code, message = "The request failed on the server." } = response;
    if (status === "ok") request.settle(undefined, value);
    // The server's outcome is that of the repeat. The first attempt may have taken effect.
    else request.settle(new ChannelError(request.isRepeat ? "unknown" : outcome, code, message));
  }

  /** The join has ended, so no reply will come. Queues sent calls again, and rejects sent pushes. */
  interrupt(closeCode?: number): void {
    const sent = [...this.#sent.values()];
    this.#sent.clear();
    if (!this.repeats)
      for (const request of sent)
        fail(request, "DISCONNECTED", "The channel was disconnected before the reply.");
    else if (closeCode === TOO_LARGE) {
      // Repeating the call would close each new connection too.
      const [largest] = sent.sort((a, b) => b.json.length - a.json.length);
      if (largest !== undefined) fail(largest, "DISCONNECTED", "The call is too large for the server.");
    }
    this.#unsent = new Set(this.#pending);
  }

  rejectAll(code: string, message: string): void {
    this.#sent.clear();
    for (const request of this.#pending) fail(request, code, message);
  }
}

function expire(request: Request): void {
  const problem = request.ageMs === undefined ? "The topic was not joined" : "The server did not reply";
  fail(request, "TIMEOUT", `${problem} within 10 s.`);
}

function fail(request: Request, code: string, message: string): void {
  request.settle(new ChannelError(request.ageMs === undefined ? "none" : "unknown", code, message));
}
