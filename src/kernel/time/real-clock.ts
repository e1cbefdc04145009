import { performance } from "node:perf_hooks";
import * as timers from "node:timers";
import { deserialize, serialize } from "node:v8";
import { type Cancel, type Clock, MAX_TIMER_MS } from "./clock.ts";

// Captured once. Tests may install fake timers, which discard their pending callbacks when they are removed, so a node that used
// them would hang. If the globals are already fake, the real timers come from Node's own modules, or else from behind the fakes.
// The clocks come from the built-in prototypes.
const clearTimeout = unwrapFakeTimer("clearTimeout", timers.clearTimeout);
const setImmediate = unwrapFakeTimer("setImmediate", timers.setImmediate);
const setTimeout = unwrapFakeTimer("setTimeout", timers.setTimeout);
// In Bun, `now` is a property of the object itself.
const { now = performance.now } = Object.getPrototypeOf(performance) as Partial<typeof performance>;
const monotonicNow = now.bind(performance);
const { now: wallNow } = deserialize(serialize(new Date(0))).constructor as DateConstructor;

/** Unwraps a fake timer function. Jest, vitest and sinon keep the original on the fake's `clock`. */
function unwrapFakeTimer<F extends object>(name: string, found: F): F {
  const { clock } = found as { readonly clock?: Readonly<Record<string, unknown>> };
  return (clock?.[`_${name}`] ?? found) as F;
}

/**
 * The real clocks and timers. The timers do not keep the OS process alive; the open bus connection does. So a program exits when
 * its node has stopped, and not before.
 */
export const realClock: Clock = {
  now: () => ({ monotonicMs: monotonicNow(), wallMs: wallNow() }),
  monotonicMs: monotonicNow,
  after: startTimer,
  endOfTurn(run) {
    setImmediate(run);
  },
};

function startTimer(delayMs: number, run: () => void): Cancel {
  // `setTimeout` fires immediately if the delay exceeds `MAX_TIMER_MS`.
  if (delayMs > MAX_TIMER_MS) {
    let cancel = startTimer(MAX_TIMER_MS, () => {
      cancel = startTimer(delayMs - MAX_TIMER_MS, run);
    });
    return () => cancel();
  }
  const timer = setTimeout(run, Math.ceil(Math.max(0, delayMs)));
  timer.unref();
  return () => clearTimeout(timer);
}

/** Keeps the OS process alive until the returned function is called. During a bus outage there is no open socket to do that. */
export function keepProcessAlive(): Cancel {
  const timer: NodeJS.Timeout = setTimeout(() => timer.refresh(), MAX_TIMER_MS);
  return () => clearTimeout(timer);
}
