import type { RunStamp } from "../../lease/codec/entry.ts";
import type { StreamHost } from "./stream-host.ts";

/**
 * Withholds this node's grants and lookups for `guardMs` after the only server of the stream has restarted:
 * 1. the server acknowledges a grant; 2. it loses power before the write reaches its disk; 3. the holder's connection is silent,
 * so the holder relies on the grant until its lease expires; 4. the log looks complete to everyone else.
 *
 * NATS does not tell clients when it started. So each entry is stamped with the run of the server, and with how much longer its
 * author waits. Stamps do not affect the replicated state. Sessions go on, because a holder notices itself if its grant is gone.
 */
export class RestartGuard {
  readonly #guardMs: number;
  readonly #nowMs: () => number;
  /** Undefined for a replicated stream, which needs no guard. */
  #run: string | undefined;
  /** When the guard ends, on this node's monotonic clock. */
  #untilMs = Number.NEGATIVE_INFINITY;
  /** When it ends on the server's clock, according to the stamps. Without it, short-lived nodes would never get past the guard. */
  #untilServerMs = Number.POSITIVE_INFINITY;
  /** False while nothing shows that the stream was in use before. */
  #wasUsed = false;
  #hadReaders = false;

  constructor(guardMs: number, nowMs: () => number) {
    this.#guardMs = guardMs;
    this.#nowMs = nowMs;
  }

  get stamp(): RunStamp | undefined {
    return this.#run === undefined ? undefined : { run: this.#run, waitMs: this.waitMs };
  }

  /** Begins a guard if the server's run is new to this node. What the node then reads can only shorten it. */
  connected(host: StreamHost | undefined): void {
    if (host?.run !== this.#run) {
      this.#run = host?.run;
      this.#untilMs = Number.POSITIVE_INFINITY;
      this.#untilServerMs = Number.POSITIVE_INFINITY;
    }
    this.#endWithin(host === undefined ? 0 : this.#guardMs - host.upMs);
    this.#wasUsed ||= host?.hasRestarted === true;
    this.#hadReaders = host?.hasReaders === true;
  }

  read(stamp: RunStamp | undefined, writtenMs: number): void {
    this.#wasUsed ||= stamp !== undefined;
    if (this.#untilMs === Number.NEGATIVE_INFINITY) return;
    if (stamp !== undefined && stamp.run === this.#run)
      this.#untilServerMs = Math.min(this.#untilServerMs, writtenMs + stamp.waitMs);
    this.#endWithin(this.#untilServerMs - writtenMs);
  }

  /** A log without stamps is new, or an earlier release wrote it. Then only sessions without any reader point to a restart. */
  caughtUp(hasSessions: boolean): void {
    if (!this.#wasUsed && (this.#hadReaders || !hasSessions)) this.#endWithin(0);
    this.#wasUsed = true;
  }

  get waitMs(): number {
    return Math.max(0, Math.ceil(this.#untilMs - this.#nowMs()));
  }

  #endWithin(ms: number): void {
    this.#untilMs = ms <= 0 ? Number.NEGATIVE_INFINITY : Math.min(this.#untilMs, this.#nowMs() + ms);
  }
}
