import timers from "node:timers";

/** The real `setImmediate`, captured before a simulation replaces it. */
const { setImmediate: immediate } = timers;

/** Resolves when all promise callbacks have run: the microtask and `nextTick` queues are empty before an immediate runs. */
export function flushMicrotasks(): Promise<void> {
  return new Promise((resolve) => immediate(resolve));
}
