import {
  INVARIANT_AT_MOST_ONCE,
  INVARIANT_ENDS_SOON,
  INVARIANT_ONLY_LOST_CALLS_FAIL,
  INVARIANT_QUEUE_ARRIVES,
  INVARIANT_RESULT_IS_TRUE,
} from "../../../tools/sim/reconnects/invariants.ts";
import type { Edit, Mutant } from "./mutant.ts";

const INBOX = "src/node/messaging/inbox.ts";
const FORGET_ANSWERS: Edit = {
  file: "src/global/commands/answer-cache.ts",
  find: "if (sender !== undefined) this.#down.set(node, sender);",
  replace: "this.#senders.delete(node);",
};

/** Bugs that show only if a short disconnect meets an operation. */
export const RECONNECTS: readonly Mutant[] = [
  {
    name: "after a reconnect, a resent command gets a different answer",
    edits: [FORGET_ANSWERS],
    detectedBy: ["a command on a name runs at most once"],
    seeds: 1_000,
  },
  {
    name: "after a reconnect, a resent command takes effect twice",
    tier: "reconnects",
    edits: [FORGET_ANSWERS],
    detectedBy: [INVARIANT_AT_MOST_ONCE, INVARIANT_RESULT_IS_TRUE],
    seeds: 100,
  },
  {
    name: "after a reconnect, a lost call waits for its timeout",
    tier: "reconnects",
    edits: [
      { file: INBOX, find: "this.lostCalls.onNotHeld(node, message.round, message.calls);", replace: "" },
    ],
    detectedBy: [INVARIANT_ENDS_SOON],
    seeds: 30,
  },
  {
    name: "after a reconnect, a running call is taken for lost",
    tier: "reconnects",
    edits: [
      {
        file: INBOX,
        find: "if (hasLeft) this.#pendingReplies.delete(node);",
        replace: "this.#pendingReplies.delete(node);",
      },
    ],
    detectedBy: [INVARIANT_ONLY_LOST_CALLS_FAIL],
    seeds: 200,
  },
  {
    name: "after a reconnect, a lost call with an id is not retried",
    tier: "reconnects",
    edits: [
      {
        file: "src/features/objects/caller/object-call.ts",
        find: "const isLost = isLostCall(error)",
        replace: "const isLost = false",
      },
    ],
    detectedBy: [INVARIANT_ONLY_LOST_CALLS_FAIL],
    seeds: 60,
  },
  {
    name: "after a reconnect, the queue leaves ahead of the hello",
    tier: "reconnects",
    edits: [
      {
        file: "src/wire/outbox.ts",
        find: "this.flush();\n    this.#holding = false;",
        replace: "this.#holding = false;",
      },
    ],
    detectedBy: [INVARIANT_QUEUE_ARRIVES],
    plan: "reconnects/queue-is-larger-than-a-mailbox.json",
    seeds: 500,
  },
];
