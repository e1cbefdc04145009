import { afterAll, beforeAll } from "vitest";

/** Shortens stack traces, for test files that create thousands of errors on purpose and would spend much time on them. */
export function useShortStacks(): void {
  const { stackTraceLimit } = Error;
  beforeAll(() => {
    Error.stackTraceLimit = 2;
  });
  afterAll(() => {
    Error.stackTraceLimit = stackTraceLimit;
  });
}
