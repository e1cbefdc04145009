import { ADDRESS_KINDS } from "./plan.ts";

/** The invariants of one-way messages. Failures are reported under these names. */

export const INVARIANT_ACCEPTED_MESSAGES_ARE_HANDLED = "D1: an accepted message is handled";
export const INVARIANT_DISCARDS_ARE_COUNTED = "D1: a discarded message is counted";
export const INVARIANT_DISCARDS_ARE_LOGGED = "D1: a discarded message causes a warning";
export const INVARIANT_REPORTS_ARE_TRUE = "D1: only discarded messages are counted, with their reason";
export const INVARIANT_SENDS_BEGIN_ONCE_IN_ORDER = "G2: a sender's messages begin at most once, and in order";

/** The coverage points that a large batch of simulations must reach between them. */
export const REQUIRED_SEND_COVERAGE_POINTS: readonly string[] = [
  ...ADDRESS_KINDS.filter((kind) => kind !== "service").map(
    (kind) => `a message waits longer than callMs: ${kind}`,
  ),
  "a message is handled after its sender has left",
  "a send is refused",
  "a message is lost: deadline",
  "a message is lost: noReceiver",
  "a message is lost: sizeLimit",
];
