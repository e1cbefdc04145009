/** Optimises only functions that are six times as hot as usual. Later versions of Node.js reject this flag. */
const OPTIMISE_LATER = process.versions.node.startsWith("20.") ? ["--interrupt-budget=400000"] : [];

/**
 * Node.js flags for test workers, which keep all CPUs busy. Parallel garbage collection then only adds work. So does
 * most JIT optimisation, because each test runs different code briefly: without it, tests use a fifth less CPU time.
 */
export const TEST_WORKER_FLAGS: readonly string[] = [
  "--single-threaded-gc",
  "--min-semi-space-size=16",
  "--no-turbo-inlining",
  ...OPTIMISE_LATER,
];

/** Node.js flags for programs that tests start. These exit before JIT optimisation would pay off. */
export const SHORT_LIVED_FLAGS: readonly string[] = ["--single-threaded-gc", "--no-opt"];

/**
 * Makes stderr look like a terminal, so that the simulator reports progress early. On a pipe, the first report takes
 * five seconds.
 */
export const STDERR_AS_TERMINAL: readonly string[] = [
  "--import=data:text/javascript,process.stderr.isTTY=true",
];
