import { types } from "node:util";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { syncResult } from "../../kernel/user-code.ts";
import { checkKeys, checkWholeNumber } from "../../kernel/validation/options.ts";
import { looseFields } from "../../kernel/validation/unknown-fields.ts";

/** The latest time that a `Date` can hold. */
const MAX_DATE_MS = 8.64e15;
const INTERVAL_KEYS = new Set(["everyMs"]);
const EXPECTED_WHEN =
  '{ everyMs }, or an object with nextRun(after), such as croner\'s new Cron("0 2 * * *")';

/** Returns the first tick after a wall time, or null if there is none. @throws if the program's `nextRun` fails */
export type Ticks = (afterMs: number) => number | null;

/** @throws InvalidArgumentError, or the error of `nextRun` */
export function ticksOf(when: unknown, nowMs: number): Ticks {
  const { everyMs, nextRun } = looseFields<"everyMs" | "nextRun">(when);
  if (typeof nextRun === "function") {
    const ask: Ticks = (afterMs) => timeOf(nextRun.call(when, new Date(afterMs)));
    // An answer that is too early does not refuse the start: cron libraries may give one while daylight saving time ends.
    ask(nowMs);
    return (afterMs) => checkLater(ask(afterMs), afterMs);
  }
  if (everyMs === undefined) throw new InvalidArgumentError("when", when, EXPECTED_WHEN);
  checkKeys(when as object, INTERVAL_KEYS, "when");
  checkWholeNumber("when.everyMs", everyMs, MAX_DATE_MS);
  const periodMs = everyMs as number;
  return (afterMs) => {
    const tickMs = (Math.floor(afterMs / periodMs) + 1) * periodMs;
    return tickMs > MAX_DATE_MS ? null : tickMs;
  };
}

function timeOf(answer: unknown): number | null {
  if (syncResult("when.nextRun", answer) === null) return null;
  if (types.isDate(answer) && !Number.isNaN(answer.getTime())) return answer.getTime();
  throw new InvalidArgumentError("when.nextRun()", answer, "a valid Date, or null");
}

function checkLater(tickMs: number | null, afterMs: number): number | null {
  if (tickMs === null || tickMs > afterMs) return tickMs;
  const expected = `later than its argument, ${new Date(afterMs).toISOString()}`;
  throw new InvalidArgumentError("when.nextRun()", new Date(tickMs).toISOString(), expected);
}

/** Like `ticks`, but undefined if that fails. It is for questions whose failure must not hold up a tick that is due. */
export function tryTick(ticks: Ticks, afterMs: number): number | null | undefined {
  try {
    return ticks(afterMs);
  } catch {
    return undefined;
  }
}

/** Returns the latest tick from `firstMs`, itself a tick, to `nowMs`. It bisects, because millions of ticks may have passed. */
export function latestTick(ticks: Ticks, firstMs: number, nowMs: number): number {
  const dueAfter = (afterMs: number): number | undefined => {
    const tickMs = tryTick(ticks, afterMs) ?? Number.POSITIVE_INFINITY;
    return tickMs <= nowMs ? tickMs : undefined;
  };
  let latestMs = firstMs;
  // No tick after this time is due.
  let limitMs = nowMs;
  while (latestMs < limitMs) {
    const followingMs = dueAfter(latestMs);
    if (followingMs === undefined) break;
    const middleMs = Math.floor((latestMs + limitMs) / 2);
    const laterMs = dueAfter(middleMs);
    if (laterMs === undefined) limitMs = middleMs;
    latestMs = laterMs ?? followingMs;
  }
  return latestMs;
}
