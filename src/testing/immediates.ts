import timers from "node:timers";

/** The real `setImmediate`, captured before a simulation replaces it. */
const { setImmediate: immediate } = timers;

/**
 * Calls `step` once per immediate, until it returns false or throws. In a loop with `await`, a step would itself be a microtask,
 * and its promises would run before its `nextTick` callbacks. Both queues are empty before an immediate runs.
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
