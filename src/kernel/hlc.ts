import { base36Digit, readBase36 } from "./base36.ts";
import type { Now } from "./clock.ts";
import type { Brand } from "./ids.ts";

/**
 * A hybrid logical clock's reading (Kulkarni et al. 2014): 9 base-36 digits of wall milliseconds, then 4 of a counter.
 * Sorts as text. Between events that know of each other it follows cause; between others it follows the wall.
 */
export type Stamp = Brand<string, "Stamp">;

/** A stamp this far ahead of our own wall clock is not believed: one node with a wrong date must not drag all along. */
export const MAX_AHEAD_MS = 60_000;

const WALL_DIGITS = 9;
const COUNTER_DIGITS = 4;
const COUNTER_END = 36 ** COUNTER_DIGITS;
const STAMP = /^[0-9a-z]{13}$/;

export function isStamp(value: unknown): value is Stamp {
  return typeof value === "string" && STAMP.test(value);
}

/** The milliseconds that go into the low part of a packed stamp, and the room for the counter beside them: 31 bits in all. */
const LOW_MS = 2 ** 10;
const LOW_COUNTER = 2 ** 21;

/**
 * A stamp as two numbers, for tables that hold a million of them: until 2039 both are so small that the engine stores them in
 * place.
 */
export interface PackedStamp {
  readonly high: number;
  readonly low: number;
}

export function packStamp(stamp: Stamp): PackedStamp {
  const wallMs = readBase36(stamp, 0, WALL_DIGITS);
  const counter = readBase36(stamp, WALL_DIGITS, stamp.length);
  const high = Math.floor(wallMs / LOW_MS);
  return { high, low: (wallMs - high * LOW_MS) * LOW_COUNTER + counter };
}

export function unpackStamp({ high, low }: PackedStamp): Stamp {
  const wallMs = high * LOW_MS + Math.floor(low / LOW_COUNTER);
  return writeStamp(wallMs, low % LOW_COUNTER);
}

/** In one piece: a text that is put together of several has to be copied before it is read. */
function writeStamp(wallMs: number, counter: number): Stamp {
  const high = Math.floor(wallMs / 36 ** 4);
  const low = wallMs - high * 36 ** 4;
  return String.fromCharCode(
    base36Digit(high, 4),
    base36Digit(high, 3),
    base36Digit(high, 2),
    base36Digit(high, 1),
    base36Digit(high, 0),
    base36Digit(low, 3),
    base36Digit(low, 2),
    base36Digit(low, 1),
    base36Digit(low, 0),
    base36Digit(counter, 3),
    base36Digit(counter, 2),
    base36Digit(counter, 1),
    base36Digit(counter, 0),
  ) as Stamp;
}

export class HybridClock {
  #wallMs = 0;
  #counter = 0;

  /** A stamp later than every one given out or observed before. */
  next(now: Now): Stamp {
    const wallMs = Math.floor(now.wallMs);
    if (wallMs > this.#wallMs) {
      this.#wallMs = wallMs;
      this.#counter = 0;
    } else {
      this.#bump();
    }
    return writeStamp(this.#wallMs, this.#counter);
  }

  /** Moves past a stamp that came in. False, and ignored, when it is too far ahead to be believed. */
  observe(stamp: Stamp, now: Now): boolean {
    const wallMs = readBase36(stamp, 0, WALL_DIGITS);
    if (wallMs > now.wallMs + MAX_AHEAD_MS) return false;
    const counter = readBase36(stamp, WALL_DIGITS, stamp.length);
    if (wallMs > this.#wallMs || (wallMs === this.#wallMs && counter > this.#counter)) {
      this.#wallMs = wallMs;
      this.#counter = counter;
    }
    return true;
  }

  #bump(): void {
    this.#counter += 1;
    if (this.#counter < COUNTER_END) return;
    this.#wallMs += 1;
    this.#counter = 0;
  }
}
