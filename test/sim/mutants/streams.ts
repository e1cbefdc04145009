import {
  INVARIANT_BACKPRESSURE,
  INVARIANT_DRAIN_WAITS,
  INVARIANT_END_IS_TRUE,
  INVARIANT_FLOWS,
  INVARIANT_IN_ORDER,
  INVARIANT_LINGERS,
} from "../../../tools/sim/streams/invariants.ts";
import type { Mutant } from "./mutant.ts";

const BUFFER = "src/features/streams/item-buffer.ts";
const PROCESS = "src/features/streams/stream-process.ts";
const PROTOCOL = "src/features/streams/protocol.ts";
const READER = "src/features/streams/reader.ts";

/** Bugs in streams and their readers. */
export const STREAMS: readonly Mutant[] = [
  {
    name: "a stream's lost batch is skipped",
    tier: "streams",
    edits: [
      { file: READER, find: "batch?.at === this.#at", replace: "batch !== undefined" },
      { file: PROCESS, find: "sent: at,", replace: "sent: earlier?.sent ?? at," },
    ],
    detectedBy: [INVARIANT_IN_ORDER, INVARIANT_END_IS_TRUE],
    seeds: 100,
  },
  {
    name: "a stream's reader gives up after an outage of 5 s",
    tier: "streams",
    edits: [{ file: PROTOCOL, find: "waitedMs < OUTAGE_MS", replace: "waitedMs < 5_000" }],
    detectedBy: [INVARIANT_END_IS_TRUE, INVARIANT_LINGERS, INVARIANT_BACKPRESSURE],
    seeds: 100,
  },
  {
    name: "a stream's source throws, and its readers end normally",
    tier: "streams",
    edits: [
      { file: PROCESS, find: "counts.failed += 1;", replace: 'counts.failed += 1; this.#end = "done";' },
    ],
    detectedBy: [INVARIANT_END_IS_TRUE],
    seeds: 100,
  },
  {
    name: "a stream's item waits for the next ones",
    tier: "streams",
    edits: [{ file: PROCESS, find: "this.#newBytes === 0", replace: "false" }],
    detectedBy: [INVARIANT_FLOWS],
    seeds: 100,
  },
  {
    name: "a stream's buffer drops items that a slow reader needs",
    tier: "streams",
    edits: [{ file: BUFFER, find: "this.#needed.has(this.first)", replace: "false" }],
    detectedBy: [INVARIANT_BACKPRESSURE, INVARIANT_END_IS_TRUE],
    seeds: 100,
  },
  {
    name: "a stream's buffer drops items although no reader waits",
    tier: "streams",
    edits: [{ file: PROCESS, find: "makeRoom(this.#waiting.size > 0)", replace: "makeRoom(true)" }],
    detectedBy: [INVARIANT_BACKPRESSURE, INVARIANT_END_IS_TRUE],
    seeds: 100,
  },
  {
    name: "a stream's reader is dropped as soon as its node is down",
    tier: "streams",
    edits: [{ file: PROCESS, find: '=== "nodeDown"', replace: "=== undefined" }],
    detectedBy: [INVARIANT_LINGERS, INVARIANT_BACKPRESSURE, INVARIANT_END_IS_TRUE],
    seeds: 100,
  },
  {
    name: "a stream's exit ignores lingerMs",
    tier: "streams",
    edits: [{ file: PROCESS, find: ".set(this.#lingerMs)", replace: ".set(0)" }],
    detectedBy: [INVARIANT_LINGERS],
    seeds: 100,
  },
  {
    name: "a stream's work does not delay a drain",
    tier: "streams",
    edits: [
      { file: "src/api/features.ts", find: "streams.hasReaders", replace: "false" },
      { file: "src/features/streams/streams.ts", find: "() => this.#runsUserCode", replace: "() => false" },
    ],
    detectedBy: [INVARIANT_DRAIN_WAITS],
    seeds: 500,
  },
];
