/** The invariants of messages to a name that moves. Failures are reported under these names. */

export const INVARIANT_GRACEFUL_MOVE_LOSES_NOTHING = "N1: a singleton's graceful move loses no message";
export const INVARIANT_HOLDER_GETS_MESSAGES_IN_ORDER = "N2: a holder gets each sender's messages in order";
export const INVARIANT_MESSAGES_REACH_NEW_HOLDER = "N3: messages reach a name's new holder";
export const INVARIANT_MESSAGES_BEGIN_AT_MOST_ONCE =
  "a message begins at most once, and never if it fails with outcome none";
export const INVARIANT_CALLS_END = "every call to a name ends";

/** The coverage points that a large batch of simulations must reach between them. */
export const REQUIRED_MOVE_COVERAGE_POINTS: readonly string[] = [
  "a call fails: none",
  "a call fails: unknown",
  "a call reaches a later holder",
  "a send reaches a later holder",
];
