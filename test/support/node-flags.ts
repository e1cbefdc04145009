/** For Node.js in a test run, in which no processor is idle: threads that help to collect garbage only add to the work. */
export const CROWDED: readonly string[] = ["--single-threaded-gc", "--min-semi-space-size=16"];

/** For programs that tests start. They end before optimised code has paid for its making. */
export const SHORT_LIVED: readonly string[] = ["--single-threaded-gc", "--no-opt"];
