/** The real stacks of the errors that were given a fixed one. */
const originalStackTraces = new WeakMap<Error, string>();

/**
 * Removes file paths from error stacks, and returns a function that undoes this. A failed call carries its stack, so a
 * real one would make frame sizes, and with them the run, depend on the path of the checkout.
 *
 * @param frames the text that replaces the frames. Changing its length changes what existing seeds do
 */
export function useDeterministicStackTraces(frames = ""): () => void {
  const original = Error.prepareStackTrace;
  Error.prepareStackTrace = (error, sites) => {
    const real = [String(error), ...sites].join("\n    at ");
    // The determinism guard captures stacks on plain objects, and needs their file paths.
    if (!(error instanceof Error)) return real;
    originalStackTraces.set(error, real);
    return `${error}${frames}`;
  };
  return () => {
    Error.prepareStackTrace = original;
  };
}

/**
 * Returns an error's real stack, for a report. A failed request has none, because its stack was overwritten with a fixed
 * one. It gets the stack of the code that caught it.
 */
export function originalStackTraceOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  // Read first, because V8 formats a stack only when it is used.
  const { stack = error.message } = error;
  const real = originalStackTraces.get(error);
  if (real !== undefined) return real;
  const caught = { stack: "" };
  Error.captureStackTrace(caught, originalStackTraceOf);
  return caught.stack.replace(/^.*/, () => `${stack}\n  caught`);
}
