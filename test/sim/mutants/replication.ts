import type { Mutant } from "./mutant.ts";

/** Of how logs get everywhere: mostly one off at the end of a tail, a message or a part. */
export const REPLICATION: readonly Mutant[] = [
  {
    name: "the tail of a log is one longer than it turns",
    edits: [
      {
        file: "src/kernel/numbered-log.ts",
        find: "this.#tail.length < this.#tailOperations",
        replace: "this.#tail.length <= this.#tailOperations",
      },
    ],
    by: ["no work is left unfinished", "all nodes agree on the names", "all nodes agree on the groups"],
    seeds: 230,
  },
  {
    name: "the tail of a log reaches back one too far",
    edits: [
      {
        file: "src/kernel/numbered-log.ts",
        find: "missing < 0 || missing > this.#tail.length",
        replace: "missing < 0 || missing > this.#tail.length + 1",
      },
    ],
    by: ["no work is left unfinished", "no machine throws"],
    seeds: 610,
  },
  {
    name: "a full message of a log is numbered one too high",
    edits: [
      {
        file: "src/replication/replication.ts",
        find: "this.#broadcastUnsent(sequence - 1);",
        replace: "this.#broadcastUnsent(sequence);",
      },
    ],
    by: [
      "all nodes agree on the names",
      "all nodes agree on the groups",
      "no work is left unfinished",
      "no repair runs without message loss",
    ],
    seeds: 130,
  },
  {
    name: "the second message of an answer begins one too late",
    edits: [
      { file: "src/replication/replication.ts", find: "first: sent + 1,", replace: "first: sent + 2," },
    ],
    by: [
      "all nodes agree on the names",
      "all nodes agree on the groups",
      "no work is left unfinished",
      "no repair runs without message loss",
    ],
    seeds: 790,
  },
  {
    name: "whoever knows nothing is told all that ever was",
    edits: [
      {
        file: "src/replication/replication.ts",
        find: "const knowsNothing = after === 0 && this.#log.position > 0;",
        replace: "const knowsNothing = false;",
      },
    ],
    by: ["no repair runs without message loss"],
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
    by: ["all nodes agree on the names", "all nodes agree on the groups", "no work is left unfinished"],
    seeds: 80,
  },
  {
    name: "a lost part of a snapshot is passed over",
    edits: [
      {
        file: "src/replication/feed.ts",
        find: "if (chunk.index !== arriving.next) return;",
        replace: "if (chunk.index < arriving.next) return;",
      },
    ],
    by: ["no work is left unfinished", "all nodes agree on the names", "all nodes agree on the groups"],
    seeds: 890,
  },
  {
    name: "a snapshot is read before it is known how far it goes",
    edits: [
      {
        file: "src/replication/feed.ts",
        find: "if (last) this.#position = upTo;\n    this.#port.applySnapshotPart(entries, last);",
        replace: "this.#port.applySnapshotPart(entries, last);",
      },
    ],
    by: ["no work is left unfinished", "all nodes agree on the names"],
    seeds: 1_380,
  },
];
