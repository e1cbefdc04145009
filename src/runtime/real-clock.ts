import { performance } from "node:perf_hooks";
import * as timers from "node:timers";
import { deserialize, serialize } from "node:v8";
import { type Cancel, type Clock, LONGEST_MS } from "../kernel/clock.ts";

// Taken once. Tests put fake timers in their place, which throw away what they were asked for when they are taken off again: a
// node that used them would wait for that for ever. Where they are fake by now, the real ones are found in Node's own modules, and
// else behind the fake ones; the clocks are those of the language itself.
const clearTimeout = realOf("clearTimeout", timers.clearTimeout);
const setImmediate = realOf("setImmediate", timers.setImmediate);
const setTimeout = realOf("setTimeout", timers.setTimeout);
// In Bun, `now` is a property of the object itself.
const { now = performance.now } = Object.getPrototypeOf(performance) as Partial<typeof performance>;
const monotonicNow = now.bind(performance);
const { now: wallNow } = deserialize(serialize(new Date(0))).constructor as DateConstructor;

/** The fake ones of jest, vitest and sinon keep what they stand for on their clock. */
function realOf<F extends object>(name: string, found: F): F {
  const { clock } = found as { readonly clock?: Readonly<Record<string, unknown>> };
  return (clock?.[`_${name}`] ?? found) as F;
}

/**
 * This machine's clocks and timers. Timers do not keep the OS process alive: what does is the socket to the bus, so that a
 * program ends when its node has stopped, and not before.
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
  let timer: NodeJS.Timeout;
  const start = (remainingMs: number): void => {
    // `setTimeout` would fire at once for more.
    const stepMs = Math.min(remainingMs, LONGEST_MS);
    timer = setTimeout(() => (remainingMs > stepMs ? start(remainingMs - stepMs) : run()), Math.ceil(stepMs));
    timer.unref();
  };
  start(Math.max(0, delayMs));
  return () => clearTimeout(timer);
}
