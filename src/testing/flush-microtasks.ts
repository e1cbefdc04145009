import timers from "node:timers";

/** The real `setImmediate`, captured before a simulation replaces it. */
const { setImmediate: immediate } = timers;

/** Resolves when all promise callbacks have run: the microtask and `nextTick` queues are empty before an immediate runs. */
export function flushMicrotasks(): Promise<void> {
  return new Promise((resolve) => immediate(resolve));
}

/**
 * Calls `step` once per immediate, until it returns false or throws. In a loop with `await`, a step would itself be a microtask,
 * and its promises would run before its `nextTick` callbacks.
 */
export function repeatInImmediates(step: () => boolean): Promise<void> {
  return new Promise((resolve, reject) => {
    const run = (): void => {
      try {
        if (step()) immediate(run);
        else resolve();
      } catch (error) {
        reject(error);
      }
    };
    immediate(run);
  });
}
