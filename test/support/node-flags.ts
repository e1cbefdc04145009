/** Optimises only functions that are six times as hot as usual. Later versions of Node.js reject this flag. */
const OPTIMISE_LATER = process.versions.node.startsWith("20.") ? ["--interrupt-budget=400000"] : [];

/**
 * For Node.js in a test run, in which no processor is idle. Threads that help to collect garbage only add to the work. So does most
 * of the optimising compiler's effort, because each test runs other code for a moment: without it, tests take a fifth less CPU time.
 */
export const CROWDED: readonly string[] = [
  "--single-threaded-gc",
  "--min-semi-space-size=16",
  "--no-turbo-inlining",
  ...OPTIMISE_LATER,
];

/** For programs that tests start. They end before optimised code has paid for its making. */
export const SHORT_LIVED: readonly string[] = ["--single-threaded-gc", "--no-opt"];

/** Makes the simulator report progress after its first seeds, as on a terminal. On a pipe it first works for five seconds. */
export const STDERR_AS_TERMINAL: readonly string[] = [
  "--import=data:text/javascript,process.stderr.isTTY=true",
];
