import {
  INVARIANT_ACCEPTED_MESSAGES_ARE_HANDLED,
  INVARIANT_DISCARDS_ARE_COUNTED,
  INVARIANT_DISCARDS_ARE_LOGGED,
  INVARIANT_REPORTS_ARE_TRUE,
} from "../../../tools/sim/sends/invariants.ts";
import type { Mutant } from "./mutant.ts";

/** Bugs that lose one-way messages, or hide their loss. */
export const SENDS: readonly Mutant[] = [
  {
    name: "sends: a message to an object expires like a call",
    tier: "sends",
    edits: [
      {
        file: "src/features/objects/objects.ts",
        find: "hasRoom ? FOREVER_MS : cluster.core.limits.callMs",
        replace: "cluster.core.limits.callMs",
      },
    ],
    detectedBy: [
      INVARIANT_ACCEPTED_MESSAGES_ARE_HANDLED,
      INVARIANT_DISCARDS_ARE_COUNTED,
      INVARIANT_REPORTS_ARE_TRUE,
    ],
    seeds: 150,
  },
  {
    name: "sends: a node stops without a warning about its mailboxes",
    tier: "sends",
    edits: [
      {
        file: "src/node/stop-warning.ts",
        find: "const messages = counts.discarded.stopped;",
        replace: "const messages = 0;",
      },
    ],
    detectedBy: [INVARIANT_DISCARDS_ARE_LOGGED],
    seeds: 400,
  },
  {
    name: "sends: a discarded queue counts as one message",
    tier: "sends",
    edits: [
      {
        file: "src/runtime/telemetry/discards.ts",
        find: '"undelivered"] += messages;',
        replace: '"undelivered"] += 1;',
      },
    ],
    detectedBy: [INVARIANT_DISCARDS_ARE_COUNTED],
    seeds: 400,
  },
];
