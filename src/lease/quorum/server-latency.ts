import type { LeaseSettings } from "../settings.ts";
import type { Quorum } from "./types.ts";

/** A server's round trip is the shortest of this many. Replies that a stall has delayed arrive together, so the last is quick. */
const SAMPLES = 3;
/** With fewer, one lost renewal ends a session. */
const MIN_ROUND_TRIPS_PER_TTL = 4;
/** Errors recommend a `ttlMs` of this many round trips, to leave room for jitter. */
const ADVISED_ROUND_TRIPS_PER_TTL = 6;

/** The measured round trips to the lease servers. They only decide how long to wait for replies, never how long a lease lasts. */
export class ServerLatency {
  /** The round trip to the farthest server. */
  longestMs = 0;
  readonly #ttlMs: number;
  readonly #samples: (readonly number[])[];

  constructor(servers: number, { ttlMs }: LeaseSettings) {
    this.#ttlMs = ttlMs;
    this.#samples = Array.from({ length: servers }, () => []);
  }

  /** Returns 0 until the server has replied on its current connection. */
  roundTripMs(server: number): number {
    const samples = this.#samples[server] ?? [];
    return samples.length === 0 ? 0 : Math.min(...samples);
  }

  /** Returns how long a reply may take, by default that of the farthest server. Retries still come three times per `ttlMs`. */
  replyMs(roundTripMs = this.longestMs): number {
    return Math.min(2 * roundTripMs, this.#ttlMs / 3);
  }

  isTooSlow(server: number): boolean {
    return this.roundTripMs(server) * MIN_ROUND_TRIPS_PER_TTL >= this.#ttlMs;
  }

  describeSlow(servers: number): Quorum["slow"] {
    const roundTripMs = Math.round(this.longestMs);
    return { servers, roundTripMs, advisedTtlMs: roundTripMs * ADVISED_ROUND_TRIPS_PER_TTL };
  }

  record(server: number, roundTripMs: number): void {
    this.#set(server, [...(this.#samples[server] ?? []), roundTripMs].slice(-SAMPLES));
  }

  forget(server: number): void {
    this.#set(server, []);
  }

  #set(server: number, samples: readonly number[]): void {
    this.#samples[server] = samples;
    this.longestMs = Math.max(...this.#samples.map((_, index) => this.roundTripMs(index)));
  }
}
