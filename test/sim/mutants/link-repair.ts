import {
  INVARIANT_GAP_IS_REPORTED,
  INVARIANT_NOTHING_IS_LOST,
} from "../../../tools/sim/checking/contact-history.ts";
import type { Mutant } from "./mutant.ts";

const REPAIR = "src/wire/link-repair.ts";
const GAPS = "src/node/connectivity/gaps.ts";

/** Bugs in the resending of lost frames, and in the `gap` events for what cannot be resent. */
export const LINK_REPAIR: readonly Mutant[] = [
  {
    name: "link repair: no frame is kept for a resend",
    tier: "shell",
    edits: [
      {
        file: "src/wire/frame-link.ts",
        find: "this.kept = appended(this.kept, frame);",
        replace: "",
      },
    ],
    detectedBy: [INVARIANT_NOTHING_IS_LOST],
    seeds: 300,
  },
  {
    name: "link repair: a receiver takes the frames behind a lost one",
    tier: "shell",
    edits: [
      {
        file: "src/wire/frame-gate.ts",
        find: "const isMissing = link !== undefined && link.after",
        replace: "const isMissing = !hasUser && link !== undefined && link.after",
      },
    ],
    detectedBy: [INVARIANT_NOTHING_IS_LOST],
    seeds: 300,
  },
  {
    name: "link repair: a broadcast hides the loss of a direct frame",
    tier: "shell",
    edits: [
      {
        file: REPAIR,
        find: "link.last !== this.#lastBroadcast",
        replace: "link.last < this.#lastBroadcast",
      },
    ],
    detectedBy: [INVARIANT_NOTHING_IS_LOST],
    seeds: 300,
  },
  {
    name: "link repair: the loss of the last frame goes unnoticed",
    tier: "shell",
    edits: [
      {
        file: "src/wire/frame-link.ts",
        find: "return this.kept.length === 0 ? 0 : this.last;",
        replace: "return 0;",
      },
    ],
    detectedBy: [INVARIANT_NOTHING_IS_LOST, "no work is left unfinished"],
    seeds: 300,
  },
  {
    name: "link repair: a node is not told that its peer had declared it down",
    tier: "shell",
    edits: [{ file: GAPS, find: "this.notices.send(node)", replace: "undefined" }],
    detectedBy: [INVARIANT_GAP_IS_REPORTED],
    seeds: 300,
  },
];
