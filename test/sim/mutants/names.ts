import type { Mutant } from "./mutant.ts";

const NAME_AGREEMENT_RULES = ["all nodes agree on the names", "no dead process holds a name"];
const DUPLICATE_HOLDER_RULES = [
  "no clash without partition or crash",
  "one of several racers wins",
  "a caller reads its own writes",
];

/** Bugs in registering, updating and releasing global names. */
export const NAMES: readonly Mutant[] = [
  {
    name: "a cancelled registration is undone although another caller also requested it",
    edits: [
      {
        file: "src/global/own-entries.ts",
        find: "repeats.count === 0) return entry;",
        replace: "repeats.count >= 0) return entry;",
      },
    ],
    detectedBy: ["no name is released without a request"],
    seeds: 600,
  },
  {
    name: "the next queued command does not start after a command is cancelled",
    edits: [
      {
        file: "src/global/commands/owner.ts",
        find: "this.#abort(task);\n    this.#next(task);",
        replace: "this.#abort(task);",
      },
    ],
    detectedBy: ["no work is left unfinished"],
    seeds: 200,
  },
  {
    name: "two concurrent updates of the same revision both succeed",
    edits: [
      {
        file: "src/global/commands/owner.ts",
        find: "entry.id !== command.id || entry.sequence !== command.sequence",
        replace: "entry.id !== command.id",
      },
    ],
    detectedBy: ["only one update per revision succeeds"],
    seeds: 3_000,
  },
  {
    name: "unregister ignores its pid argument",
    edits: [
      {
        file: "src/global/commands/owner.ts",
        find: "const mine = entry !== undefined && (command.pid === undefined || pidOf(entry) === command.pid);",
        replace: "const mine = entry !== undefined;",
      },
    ],
    detectedBy: ["a release matches a pending request"],
    seeds: 1360,
  },
  {
    name: "a process keeps its names after it exits",
    edits: [
      {
        file: "src/global/table/name-table.ts",
        find: "for (const entry of this.entriesOfSerial(owner, operation.serial)) this.#drop(table, entry.name, end);",
        replace: "void end;",
      },
    ],
    detectedBy: NAME_AGREEMENT_RULES,
    seeds: 40,
  },
  {
    name: "a node keeps its names after it goes down",
    edits: [
      {
        file: "src/global/table/name-table.ts",
        find: "this.#owners.get(owner)?.entries.release() ?? []",
        replace: "[]",
      },
      {
        file: "src/global/table/name-table.ts",
        find: "    this.#owners.delete(owner);\n",
        replace: "",
      },
    ],
    detectedBy: [...NAME_AGREEMENT_RULES, "a node that is down has no names or members"],
    seeds: 30,
  },
  {
    name: "a takeover does not supersede the previous registration",
    edits: [
      {
        file: "src/global/commands/owner.ts",
        find: "const replaced = collectSuperseded(end.current, table.supersededFor(command.name), ended, taken);",
        replace: "const replaced = EMPTY;",
      },
    ],
    detectedBy: [...DUPLICATE_HOLDER_RULES, "every request is answered"],
    seeds: 50,
  },
  {
    name: "releasing a name writes no tombstone for the registrations it superseded",
    edits: [
      {
        file: "src/global/own-entries.ts",
        find: "if (supersedes.length > 0) this.#writeTombstone(",
        replace: "if (supersedes.length < 0) this.#writeTombstone(",
      },
    ],
    detectedBy: [...DUPLICATE_HOLDER_RULES, "an ended registration does not reappear"],
    seeds: 1360,
  },
  {
    name: "the arbiter grants a name twice",
    edits: [
      {
        file: "src/global/arbiter/arbiter.ts",
        find: "if (queue.granted !== undefined) {\n        this.#requestConfirm(",
        replace: "if (queue.granted === first) {\n        this.#requestConfirm(",
      },
    ],
    detectedBy: DUPLICATE_HOLDER_RULES,
    seeds: 80,
  },
  {
    name: "the arbiter keeps the queued claims of a node that is down",
    edits: [
      {
        file: "src/global/arbiter/arbiter.ts",
        find: "      this.#remove(queue, (waiting) => waiting.from === node);\n",
        replace: "",
      },
    ],
    detectedBy: ["no work is left unfinished", "every request is answered"],
    seeds: 12_000,
  },
  {
    name: "a joining node counts as an active arbiter too early",
    edits: [
      {
        file: "src/global/arbiter/arbiter-membership.ts",
        find: 'status: "joining",',
        replace: 'status: "active",',
      },
    ],
    detectedBy: DUPLICATE_HOLDER_RULES,
    seeds: 1020,
  },
  {
    name: "a leaving node still counts as an active arbiter",
    edits: [
      {
        file: "src/global/arbiter/arbiter-choice.ts",
        find: 'const active = peer.status === "active";',
        replace: 'const active = peer.status === "active" || (peer !== self && peer.status === "leaving");',
      },
    ],
    detectedBy: DUPLICATE_HOLDER_RULES,
    seeds: 5_900,
  },
  {
    name: "a leaving node does not wait for peers to confirm its arbiter handover",
    edits: [
      {
        file: "src/global/arbiter/arbiter-handover.ts",
        find: "return this.#areSuspected(this.#unconfirmed.keys());",
        replace: "return this.#unconfirmed.size < this.#acked.size;",
      },
    ],
    detectedBy: DUPLICATE_HOLDER_RULES,
    seeds: 5_990,
  },
  {
    name: "a claim completes on a grant from an arbiter that is not active",
    edits: [
      {
        file: "src/global/arbiter/claimer.ts",
        find: "if (this.#membership.isActive(from)) this.#complete(open, nowMs);",
        replace: 'if (from !== "") this.#complete(open, nowMs);',
      },
    ],
    detectedBy: DUPLICATE_HOLDER_RULES,
    seeds: 1_590,
  },
  {
    name: "claim messages overtake the node's earlier log writes",
    edits: [
      {
        file: "src/machine/node-machine.ts",
        find: "if (this.#hasUnsentWrites && this.#mustFollowWrites(effect)) this.#flush();",
        replace: "",
      },
    ],
    detectedBy: [...DUPLICATE_HOLDER_RULES, "no repair runs without message loss"],
    seeds: 2040,
  },
  {
    name: "register resolves before the registration is applied locally",
    edits: [
      {
        file: "src/global/commands/local-commands.ts",
        find: "if (this.#deferUntilApplied(request, owner, position)) return;\n    const { name }",
        replace: "const { name }",
      },
    ],
    detectedBy: ["a caller finds what it registered"],
    seeds: 580,
  },
  {
    name: "a cancelled registration is not undone",
    edits: [
      {
        file: "src/global/commands/remote-commands.ts",
        find: "this.#owner.undoRegistration(serving.name, serving.registered);",
        replace: "",
      },
    ],
    detectedBy: ["a cancelled registration is rolled back"],
    seeds: 4080,
  },
  {
    name: "a node's name count does not decrease when a name is removed",
    edits: [
      {
        file: "src/global/table/name-table.ts",
        find: "this.#table(entry.owner).heldCount += by;",
        replace: "if (by > 0) this.#table(entry.owner).heldCount += by;",
      },
    ],
    detectedBy: ["all read methods agree"],
    seeds: 30,
  },
  {
    name: "a process that lost a name is still listed as holding it",
    edits: [
      {
        file: "src/global/table/name-table.ts",
        find: "return holder !== undefined && holder.owner === owner && holder.serial === serial;",
        replace: "return holder !== undefined;",
      },
    ],
    detectedBy: ["all read methods agree"],
    seeds: 160,
  },
  {
    name: "a name transferred to another node loses its metadata",
    edits: [
      {
        file: "src/global/commands/owner.ts",
        find: 'const given = "meta" in command ?',
        replace: 'const given = command.kind === "register" ?',
      },
    ],
    detectedBy: ["a name has metadata that a caller supplied"],
    seeds: 80,
  },
  {
    name: "the winner of a name clash loses its metadata",
    edits: [
      {
        file: "src/global/own-entries.ts",
        find: "meta: meta ?? entry.meta,",
        replace: "meta: meta ?? Value.undefined,",
      },
    ],
    detectedBy: ["a name has metadata that a caller supplied"],
    seeds: 80,
  },
  {
    name: "a metadata update is acknowledged but not applied",
    edits: [
      {
        file: "src/global/own-entries.ts",
        find: "if (entry.meta.equals(meta)) return entry.sequence;",
        replace: "if (entry.meta.equals(meta) || meta !== entry.meta) return entry.sequence;",
      },
    ],
    detectedBy: ["a successful update is applied"],
    seeds: 30,
  },
  {
    name: "a process is not notified when its name is taken over",
    edits: [
      {
        file: "src/global/clash/loser.ts",
        find: 'notify({ kind: "nameTakenOver", name, scope, by: newHolder });',
        replace: "void newHolder;",
      },
    ],
    detectedBy: ["a former holder is notified of a takeover"],
    seeds: 60,
  },
  {
    name: "unregister resolves before the release is applied locally",
    edits: [
      {
        file: "src/global/commands/local-commands.ts",
        find: "if (this.#deferUntilApplied(request, pending.owner, outcome.position)) return;\n        if (!outcome.value",
        replace: "if (!outcome.value",
      },
    ],
    detectedBy: ["an unregistered name is gone for its caller"],
    seeds: 2700,
  },
  {
    name: "a command that was cancelled while queued still runs",
    edits: [
      {
        file: "src/global/commands/owner.ts",
        find: "task.list.remove(task);\n      return;",
        replace: "return;",
      },
    ],
    detectedBy: ["a cancelled registration is rolled back"],
    seeds: 1_650,
  },
  {
    name: "a name's resolver is kept after the name is released",
    edits: [
      {
        file: "src/global/own-entries.ts",
        find: "this.#setResolver(entry.name, 0);\n    this.#end(entry, reason);",
        replace: "this.#end(entry, reason);",
      },
    ],
    detectedBy: ["a resolver is forgotten with its registration"],
    seeds: 60,
  },
];
