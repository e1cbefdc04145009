import { InvalidArgumentError } from "../kernel/errors/errors.ts";

/** Settings that must be the same on all nodes and servers of one store. */
export interface LeaseSettings {
  /** How long a server keeps a session that is not renewed, in milliseconds on its own clock. 50 to 600,000. */
  readonly ttlMs: number;
  /** Maximum difference between the rates of two clocks over one `ttlMs`: 0.01 is one percent. 0 to 0.2. */
  readonly clockRateBound: number;
  /** How far a server's wall clock may jump ahead unnoticed during one `ttlMs`, in milliseconds. */
  readonly serverStepMs: number;
}

export const DEFAULT_LEASE_SETTINGS: LeaseSettings = {
  ttlMs: 10_000,
  clockRateBound: 0.01,
  serverStepMs: 250,
};

/** Safety margin for clock resolution. A holder gives up its lease this much earlier. */
const RESOLUTION_MS = 5;

/** Durations derived from the settings, in milliseconds. */
export interface LeaseTimes {
  /**
   * How long a session is guaranteed to live, counted from when the acknowledged request was **sent**. The server counts a full
   * `ttlMs` from the request's arrival, so this is `ttlMs` minus the allowed clock error.
   */
  readonly lifeMs: number;
  /** Interval between renewals. Two renewals may fail before the session is lost. */
  readonly renewEveryMs: number;
  /** Request timeout for nearby servers. A reply that arrives later still counts. */
  readonly requestMs: number;
  /** How long a server that may have forgotten sessions refuses requests: until every node has given those sessions up. */
  readonly guardMs: number;
}

/** @throws InvalidArgumentError if no lease could be held with these settings */
export function leaseTimes(settings: LeaseSettings): LeaseTimes {
  const { ttlMs, clockRateBound, serverStepMs } = settings;
  check("ttlMs", ttlMs, ttlMs >= 50 && ttlMs <= 600_000, "a number of milliseconds from 50 to 600000");
  check(
    "clockRateBound",
    clockRateBound,
    clockRateBound >= 0 && clockRateBound <= 0.2,
    "a number from 0 to 0.2",
  );
  check("serverStepMs", serverStepMs, serverStepMs >= 0, "a number of milliseconds from 0");
  const lifeMs = ttlMs * (1 - clockRateBound) - RESOLUTION_MS - serverStepMs;
  check(
    "serverStepMs",
    serverStepMs,
    lifeMs > ttlMs / 2,
    `so small that more than half of ttlMs (${ttlMs}) remains`,
  );
  return {
    lifeMs,
    renewEveryMs: ttlMs / 3,
    requestMs: ttlMs / 6,
    guardMs: ttlMs * (1 + clockRateBound) + serverStepMs,
  };
}

/** Returns the size of a majority of `servers` servers. */
export function majorityOf(servers: number): number {
  return Math.floor(servers / 2) + 1;
}

function check(key: keyof LeaseSettings, value: number, holds: boolean, expected: string): void {
  if (!holds || !Number.isFinite(value)) throw new InvalidArgumentError(`leases.${key}`, value, expected);
}
