/** The invariants of streams. Failures are reported under these names. */

export const INVARIANT_IN_ORDER = "a reader gets each item once and in order";
export const INVARIANT_END_IS_TRUE = "a reader's loop ends only for the reason that it reports";
export const INVARIANT_FLOWS = "a reader or a source waits only if it must";
export const INVARIANT_BACKPRESSURE = "a source is at most one buffer ahead of its slowest reader";
export const INVARIANT_LINGERS = "a stream exits when it has had no reader for lingerMs";
export const INVARIANT_DRAIN_WAITS = "a drain waits for a stream that is read or produced";
export const INVARIANT_LEAVES_NOTHING = "a stream or reader that has ended leaves nothing behind";
export const INVARIANT_NO_WARNINGS = "a silent source or a slow reader causes no warning";

/** The coverage points that a large batch of simulations must reach between them. */
export const REQUIRED_STREAM_COVERAGE_POINTS: readonly string[] = [
  ...["done", "threw", "gone", "aborted", "NO_SUCH_PROCESS", "NODE_DOWN", "BUS_CLOSED"].map(
    (end) => `a loop ends with ${end}`,
  ),
  "a reader resumes on another node",
  "a draining node delivers an item",
];
