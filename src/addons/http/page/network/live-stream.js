import { SseParser } from "./sse.js";

/**
 * @typedef {import("./sse.js").SseEvent} SseEvent
 *
 * @typedef {{ kind: "connecting" } | { kind: "live" } | { kind: "waiting", ms: number, why: string }
 *   | { kind: "refused", status: number, why: string } | { kind: "paused" }} Status
 *
 * @typedef {object} LiveStreamOptions
 * @property {string} url
 * @property {typeof fetch} fetch
 * @property {(ms: number, run: () => void) => () => void} after
 * @property {() => number} random
 * @property {() => string | undefined} token
 * @property {(events: readonly SseEvent[]) => void} onEvents also called for a ping, with no events
 * @property {(status: Status) => void} onStatus
 */

/** Timeout for a silent stream. It is long, because a busy server needs time for a large table. A connection to a dead server does not close by itself. */
const IDLE_TIMEOUT_MS = 40_000;
const FIRST_RETRY_MS = 1_000;
const MAX_RETRY_MS = 15_000;
/** HTTP statuses that are permanent rejections, and are not retried. */
const PERMANENT_STATUSES = new Set([400, 401, 403, 404]);

/** Consumes a stream of server-sent events. If the stream breaks, reconnects with backoff and resumes from the last event. */
export class LiveStream {
  #options;
  #lastEventId = "";
  #failures = 0;
  #retryMs = FIRST_RETRY_MS;
  /** @type {AbortController | undefined} */
  #abort;
  #cancel = () => {};

  /** @param {LiveStreamOptions} options */
  constructor(options) {
    this.#options = options;
  }

  /** Connects immediately, cancelling any current connection or retry timer. */
  start() {
    this.#disconnect();
    void this.#run();
  }

  /** Disconnects until `start` is called, which resumes from the last event. */
  pause() {
    this.#disconnect();
    this.#options.onStatus({ kind: "paused" });
  }

  #disconnect() {
    this.#cancel();
    this.#abort?.abort();
    this.#abort = undefined;
  }

  async #run() {
    const abort = new AbortController();
    this.#abort = abort;
    this.#options.onStatus({ kind: "connecting" });
    let why = "the stream ended";
    try {
      const rejection = await this.#readStream(abort);
      if (rejection !== undefined) {
        if (!abort.signal.aborted) this.#options.onStatus(rejection);
        return;
      }
    } catch (error) {
      why = error instanceof Error ? error.message : String(error);
    }
    // This connection was superseded by a newer one, or paused.
    if (this.#abort !== abort) return;
    abort.abort();
    this.#waitAndRetry(why);
  }

  /**
   * @param {AbortController} abort
   * @returns {Promise<Status | undefined>} the rejection, if retrying would not help
   */
  async #readStream(abort) {
    const { onEvents, onStatus, token, url } = this.#options;
    const accessToken = token();
    const headers = new Headers({ accept: "text/event-stream" });
    if (accessToken !== undefined) headers.set("authorization", `Bearer ${accessToken}`);
    if (this.#lastEventId !== "") headers.set("last-event-id", this.#lastEventId);
    const idleTimer = this.#startIdleTimer(abort);
    try {
      const response = await this.#options.fetch(url, { headers, cache: "no-store", signal: abort.signal });
      if (PERMANENT_STATUSES.has(response.status)) {
        const problem = await response.json().catch(() => ({}));
        return {
          kind: "refused",
          status: response.status,
          why: String(problem.detail ?? response.statusText),
        };
      }
      if (!response.ok || response.body === null)
        throw new Error(`the server answered with status ${response.status}`);
      onStatus({ kind: "live" });
      const parser = new SseParser();
      const decoder = new TextDecoder();
      const reader = response.body.getReader();
      for (;;) {
        const { done, value } = await reader.read();
        if (done || abort.signal.aborted) return undefined;
        idleTimer.reset();
        const events = parser.push(decoder.decode(value, { stream: true }));
        this.#retryMs = parser.retryMs ?? this.#retryMs;
        if (events.length > 0) this.#failures = 0;
        onEvents(events);
        // Advance the id only after the events were handled, so that they are resent after a failure.
        this.#lastEventId = events.at(-1)?.id || this.#lastEventId;
      }
    } finally {
      idleTimer.stop();
    }
  }

  /**
   * Aborts the connection if no data arrives for `IDLE_TIMEOUT_MS`.
   *
   * @param {AbortController} abort
   */
  #startIdleTimer(abort) {
    let cancel = () => {};
    const reset = () => {
      cancel();
      cancel = this.#options.after(IDLE_TIMEOUT_MS, () =>
        abort.abort(new Error("the server stopped answering")),
      );
    };
    reset();
    return { reset, stop: () => cancel() };
  }

  /** @param {string} why */
  #waitAndRetry(why) {
    const { after, onStatus, random } = this.#options;
    const backoffMs = Math.min(MAX_RETRY_MS, this.#retryMs * 2 ** this.#failures);
    this.#failures += 1;
    // Add jitter, so that pages do not all reconnect at once when a node comes back.
    const ms = Math.round(backoffMs * (0.5 + random() / 2));
    onStatus({ kind: "waiting", ms, why });
    this.#cancel = after(ms, () => void this.#run());
  }
}
