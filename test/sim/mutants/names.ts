import type { Mutant } from "./mutant.ts";

const NAMES_DIFFER = ["all nodes agree on the names", "no dead process holds a name"];
const TWO_HOLD = [
  "no clash without partition or crash",
  "one of several racers wins",
  "a caller reads its own writes",
];

/** Of the names of one node, and of how they are given out. */
export const NAMES: readonly Mutant[] = [
  {
    name: "a registration is taken back though somebody else has asked for it",
    edits: [
      {
        file: "src/global/owner.ts",
        find: "if (others > 0) this.#repeatCounts.set(name, others - 1);\n    else this.execute",
        replace: "if (others < 0) this.#repeatCounts.set(name, others - 1);\n    else this.execute",
      },
    ],
    by: ["no name is released without a request"],
    seeds: 600,
  },
  {
    name: "behind a command that was given up the next does not begin",
    edits: [
      {
        file: "src/global/owner.ts",
        find: "this.#abort(task);\n    this.#next(task);",
        replace: "this.#abort(task);",
      },
    ],
    by: ["no work is left unfinished"],
    seeds: 200,
  },
  {
    name: "two updates of one revision are made",
    edits: [
      {
        file: "src/global/owner.ts",
        find: "entry.id !== command.id || entry.sequence !== command.sequence",
        replace: "entry.id !== command.id",
      },
    ],
    by: ["only one update per revision succeeds"],
    seeds: 3_000,
  },
  {
    name: "unregister ignores the process",
    edits: [
      {
        file: "src/global/owner.ts",
        find: "const mine = entry !== undefined && (command.pid === undefined || pidOf(entry) === command.pid);",
        replace: "const mine = entry !== undefined;",
      },
    ],
    by: ["a release matches a pending request"],
    seeds: 1360,
  },
  {
    name: "the end of a process leaves its names",
    edits: [
      {
        file: "src/global/name-table.ts",
        find: "for (const entry of this.entriesOfSerial(owner, operation.serial)) this.#drop(table, entry.name, end);",
        replace: "void end;",
      },
    ],
    by: NAMES_DIFFER,
    seeds: 40,
  },
  {
    name: "the names of a node that is down stay",
    edits: [
      {
        file: "src/global/name-table.ts",
        find: "if (table !== undefined) for (const name of names) this.#remove(table, name, end);",
        replace: "",
      },
      { file: "src/global/name-table.ts", find: "    this.#owners.delete(owner);\n", replace: "" },
    ],
    by: [...NAMES_DIFFER, "a node that is down has no names or members"],
    seeds: 30,
  },
  {
    name: "a takeover does not supersede",
    edits: [
      {
        file: "src/global/owner.ts",
        find: "const replaced = collectSuperseded(end.current, table.supersededFor(command.name), ended, taken);",
        replace: "const replaced: readonly Superseded[] = [];",
      },
    ],
    by: [...TWO_HOLD, "every request is answered"],
    seeds: 50,
  },
  {
    name: "a release leaves no trace of what it superseded",
    edits: [
      {
        file: "src/global/owner.ts",
        find: "if (supersedes.length > 0) this.#writeTombstone(",
        replace: "if (supersedes.length < 0) this.#writeTombstone(",
      },
    ],
    by: [...TWO_HOLD, "an ended registration does not reappear"],
    seeds: 1360,
  },
  {
    name: "the arbiter grants a name twice",
    edits: [
      {
        file: "src/global/arbiter.ts",
        find: "if (queue.granted !== undefined) {\n        this.#requestConfirm(",
        replace: "if (queue.granted === first) {\n        this.#requestConfirm(",
      },
    ],
    by: TWO_HOLD,
    seeds: 80,
  },
  {
    name: "names are kept for one that is down",
    edits: [
      {
        file: "src/global/arbiter.ts",
        find: "      this.#remove(queue, (waiting) => waiting.from === node);\n",
        replace: "",
      },
    ],
    by: ["no work is left unfinished", "every request is answered"],
    seeds: 820,
  },
  {
    name: "a newcomer is asked alone",
    edits: [
      {
        file: "src/global/arbiter-membership.ts",
        find: 'status: "joining",',
        replace: 'status: "active",',
      },
    ],
    by: TWO_HOLD,
    seeds: 1020,
  },
  {
    name: "a leaver is asked alone",
    edits: [
      {
        file: "src/global/arbiter-choice.ts",
        find: 'const active = peer.status === "active";',
        replace: 'const active = peer.status === "active" || (peer !== self && peer.status === "leaving");',
      },
    ],
    by: TWO_HOLD,
    seeds: 5_900,
  },
  {
    name: "a leaver waits for nobody",
    edits: [
      {
        file: "src/global/arbiter-handover.ts",
        find: "return this.#areSuspected(this.#unconfirmed.keys());",
        replace: "return this.#unconfirmed.size < this.#acked.size;",
      },
    ],
    by: TWO_HOLD,
    seeds: 5_990,
  },
  {
    name: "the first arbiter that grants is enough",
    edits: [
      {
        file: "src/global/claimer.ts",
        find: "if (this.#membership.isActive(from)) this.#complete(open, nowMs);",
        replace: 'if (from !== "") this.#complete(open, nowMs);',
      },
    ],
    by: TWO_HOLD,
    seeds: 1_590,
  },
  {
    name: "claims overtake what was written",
    edits: [
      {
        file: "src/machine/node-machine.ts",
        find: "if (this.#hasUnsentWrites && this.#mustFollowWrites(effect)) this.#flush();",
        replace: "",
      },
    ],
    by: [...TWO_HOLD, "no repair runs without message loss"],
    seeds: 2040,
  },
  {
    name: "a registration is answered before it is applied",
    edits: [
      {
        file: "src/global/local-commands.ts",
        find: "if (!this.#applied(owner, position)) return;\n    const { name }",
        replace: "const { name }",
      },
    ],
    by: ["a caller finds what it registered"],
    seeds: 580,
  },
  {
    name: "a registration that was given up is not withdrawn",
    edits: [
      {
        file: "src/global/remote-commands.ts",
        find: "this.#owner.undoRegistration(serving.name, serving.registered);",
        replace: "",
      },
    ],
    by: ["a cancelled registration is rolled back"],
    seeds: 4080,
  },
  {
    name: "a name that goes is still counted for its node",
    edits: [
      {
        file: "src/global/name-table.ts",
        find: "this.#table(entry.owner).heldCount += by;",
        replace: "if (by > 0) this.#table(entry.owner).heldCount += by;",
      },
    ],
    by: ["all read methods agree"],
    seeds: 30,
  },
  {
    name: "a process that lost a name has it still",
    edits: [
      {
        file: "src/global/name-table.ts",
        find: "return holder !== undefined && holder.owner === owner && holder.serial === serial;",
        replace: "return holder !== undefined;",
      },
    ],
    by: ["all read methods agree"],
    seeds: 160,
  },
  {
    name: "a name handed to another node arrives without its metadata",
    edits: [
      {
        file: "src/global/owner.ts",
        find: "          : command.meta;\n    const takes",
        replace:
          '          : command.kind === "adopt"\n            ? Value.undefined\n            : command.meta;\n    const takes',
      },
    ],
    by: ["a name has metadata that a caller supplied"],
    seeds: 80,
  },
  {
    name: "who wins a clash loses what was said of it",
    edits: [
      {
        file: "src/global/owner.ts",
        find: "meta: meta ?? entry.meta,",
        replace: "meta: meta ?? Value.undefined,",
      },
    ],
    by: ["a name has metadata that a caller supplied"],
    seeds: 80,
  },
  {
    name: "an update is answered and not made",
    edits: [
      {
        file: "src/global/owner.ts",
        find: "if (entry.meta.equals(meta)) return entry.sequence;",
        replace: "if (entry.meta.equals(meta) || meta !== entry.meta) return entry.sequence;",
      },
    ],
    by: ["a successful update is applied"],
    seeds: 30,
  },
  {
    name: "the process that a name is taken from is not told",
    edits: [
      {
        file: "src/global/owner.ts",
        find: 'this.#notify(pid, { kind: "nameTakenOver", name, scope, by: newHolder });',
        replace: "void newHolder;",
      },
    ],
    by: ["a former holder is notified of a takeover"],
    seeds: 60,
  },
  {
    name: "a release is answered before it is applied",
    edits: [
      {
        file: "src/global/local-commands.ts",
        find: "if (!this.#applied(pending.owner, outcome.position)) return;\n        if (!outcome.value",
        replace: "if (!outcome.value",
      },
    ],
    by: ["an unregistered name is gone for its caller"],
    seeds: 2700,
  },
  {
    name: "a command that was given up while it waited is carried out",
    edits: [
      {
        file: "src/global/owner.ts",
        find: "queue.tasks.splice(index, 1);\n      return;",
        replace: "return;",
      },
    ],
    by: ["a cancelled registration is rolled back"],
    seeds: 1_650,
  },
  {
    name: "the resolver of a name is kept when that is released",
    edits: [
      {
        file: "src/global/owner.ts",
        find: "this.#setResolver(entry.name, 0);\n    this.#end(entry, reason);",
        replace: "this.#end(entry, reason);",
      },
    ],
    by: ["a resolver is forgotten with its registration"],
    seeds: 60,
  },
];
