import { afterAll, beforeAll } from "vitest";

/** For a file whose tests cause thousands of errors on purpose: capturing their stacks takes much of its time. */
export function useShortStacks(): void {
  const { stackTraceLimit } = Error;
  beforeAll(() => {
    Error.stackTraceLimit = 2;
  });
  afterAll(() => {
    Error.stackTraceLimit = stackTraceLimit;
  });
}
