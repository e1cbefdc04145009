import type { Mutant } from "./mutant.ts";

/** Bugs in log replication, mostly off-by-one errors at the end of a buffer, batch or snapshot part. */
export const REPLICATION: readonly Mutant[] = [
  {
    name: "the log's ring buffer grows one entry past its capacity",
    edits: [
      {
        file: "src/kernel/collections/numbered-log.ts",
        find: "this.#position % this.#tailOperations",
        replace: "this.#position % (this.#tailOperations + 1)",
      },
    ],
    detectedBy: [
      "no work is left unfinished",
      "all nodes agree on the names",
      "all nodes agree on the groups",
    ],
    seeds: 230,
  },
  {
    name: "the log serves one entry more than it retains",
    edits: [
      {
        file: "src/kernel/collections/numbered-log.ts",
        find: "position < this.floor || position > this.#position",
        replace: "position < this.floor - 1 || position > this.#position",
      },
    ],
    detectedBy: ["no work is left unfinished", "no machine throws"],
    seeds: 610,
  },
  {
    name: "a full batch of log entries gets a sequence number one too high",
    edits: [
      {
        file: "src/replication/replication.ts",
        find: "this.#broadcastUnsent(sequence - 1);",
        replace: "this.#broadcastUnsent(sequence);",
      },
    ],
    detectedBy: [
      "all nodes agree on the names",
      "all nodes agree on the groups",
      "no work is left unfinished",
      "no repair runs without message loss",
    ],
    seeds: 130,
  },
  {
    name: "the second batch of a log catch-up reply starts one entry too late",
    edits: [
      {
        file: "src/replication/replication.ts",
        find: "first: upTo + 1,",
        replace: "first: upTo === after ? upTo + 1 : upTo + 2,",
      },
    ],
    detectedBy: [
      "all nodes agree on the names",
      "all nodes agree on the groups",
      "no work is left unfinished",
      "no repair runs without message loss",
    ],
    seeds: 790,
  },
  {
    name: "a new peer is sent the whole log instead of a snapshot",
    edits: [
      {
        file: "src/replication/replication.ts",
        find: "const knowsNothing = after === 0 && this.#log.position > 0;",
        replace: "const knowsNothing = false;",
      },
    ],
    detectedBy: ["no repair runs without message loss"],
    seeds: 420,
  },
  {
    name: "each part of a snapshot lacks one entry",
    edits: [
      {
        file: "src/replication/snapshot-server.ts",
        find: "served.nextEntry = start + entries.length;",
        replace: "served.nextEntry = Math.min(start + entries.length + 1, served.entries.length);",
      },
    ],
    detectedBy: [
      "all nodes agree on the names",
      "all nodes agree on the groups",
      "no work is left unfinished",
    ],
    seeds: 80,
  },
  {
    name: "a lost part of a snapshot is skipped",
    edits: [
      {
        file: "src/replication/feed.ts",
        find: "if (chunk.index !== arriving.next) return;",
        replace: "if (chunk.index < arriving.next) return;",
      },
    ],
    detectedBy: [
      "no work is left unfinished",
      "all nodes agree on the names",
      "all nodes agree on the groups",
    ],
    seeds: 890,
  },
  {
    name: "a snapshot is applied before its log position is recorded",
    edits: [
      {
        file: "src/replication/feed.ts",
        find: "if (last) this.#position = upTo;\n    this.#port.applySnapshotPart(this.owner, entries, last);",
        replace: "this.#port.applySnapshotPart(this.owner, entries, last);",
      },
    ],
    detectedBy: ["no work is left unfinished", "all nodes agree on the names"],
    seeds: 1_380,
  },
];
