import type { SocketLink } from "./socket-link.ts";
import { ATTEMPT_MS, backoffMs, FIRST_ATTEMPT_MS, STABLE_MS, TRIAL_MS } from "./timing.ts";

/** After a WebSocket has worked, an outage is far more likely than a new proxy that blocks it. So polling waits for this round. */
const LATE_POLLING_ROUND = 3;
/** After this many WebSockets in a row were cut within `TRIAL_MS`, the client polls. */
const MAX_CUTS = 3;
/** A close with one of the server's own codes shows that the WebSocket worked. */
const SERVER_CODES = new Set<unknown>([1001, 1007, 1008, 1009, 1012]);

/** Chooses the URL and transport of each attempt. Attempts come in rounds: a WebSocket to each URL, then long polling to each. */
export class Attempts {
  #index = 0;
  #round = 0;
  /** Failed attempts in this round. */
  #step = 0;
  #cuts = 0;
  #webSocketWorked = false;
  /** True if the last WebSocket may have failed only because the server was down. */
  #suspectsOutage = false;

  constructor(readonly endpoints: readonly URL[]) {}

  get endpoint(): URL {
    return this.endpoints[this.#index % this.endpoints.length] as URL;
  }

  get isPolling(): boolean {
    return this.#step >= this.endpoints.length;
  }

  get timeoutMs(): number {
    return this.#round === 0 ? FIRST_ATTEMPT_MS : ATTEMPT_MS;
  }

  /** How long a WebSocket must last before it replaces polling. */
  get trialMs(): number {
    return this.#cuts >= MAX_CUTS ? TRIAL_MS : 0;
  }

  /** Returns false for polling that found the server back, perhaps only since the WebSocket failed. That is then tried again. */
  accepts({ isPolling }: SocketLink): boolean {
    const isPremature = isPolling && this.#suspectsOutage;
    this.#suspectsOutage = this.#webSocketWorked = !isPolling;
    if (isPremature) this.#step = 0;
    return !isPremature;
  }

  /** A refusal says nothing against the transport. */
  refused(): void {
    this.#index++;
    this.#step = this.isPolling ? this.endpoints.length : 0;
  }

  /** Returns the delay before the next attempt, which is 0 within a round. */
  ended({ isPolling, stage, workedMs, ageMs }: SocketLink, code: number | undefined): number {
    if (stage !== "token") this.#index++;
    const wasCut = !isPolling && !SERVER_CODES.has(code);
    const wasWebSocket = stage === "confirmed" && !isPolling;
    if (wasWebSocket) this.#cuts = wasCut && workedMs < TRIAL_MS ? this.#cuts + 1 : 0;
    const isCutOften = wasWebSocket && this.#cuts >= MAX_CUTS;
    // The handshake has reached a server, so this is no outage.
    if (isCutOften || (wasCut && stage === "greeting")) this.#suspectsOutage = this.#webSocketWorked = false;
    if (stage === "opening" || stage === "greeting") {
      this.#suspectsOutage ||= isPolling;
      const polls = !this.#webSocketWorked || this.#round >= LATE_POLLING_ROUND;
      if (++this.#step < this.endpoints.length * (polls ? 2 : 1)) return 0;
    }
    this.#step = isCutOften ? this.endpoints.length : 0;
    this.#round = stage === "confirmed" && ageMs() >= STABLE_MS ? 0 : this.#round + 1;
    return backoffMs(this.#round);
  }
}
