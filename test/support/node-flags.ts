/** For Node.js in a test run, in which no processor is idle: threads that help to collect garbage only add to the work. */
export const CROWDED: readonly string[] = ["--single-threaded-gc", "--min-semi-space-size=16"];

/** For programs that tests start. They end before optimised code has paid for its making. */
export const SHORT_LIVED: readonly string[] = ["--single-threaded-gc", "--no-opt"];

/** Makes the simulator report progress after its first seeds, as on a terminal. On a pipe it first works for five seconds. */
export const STDERR_AS_TERMINAL: readonly string[] = [
  "--import=data:text/javascript,process.stderr.isTTY=true",
];
