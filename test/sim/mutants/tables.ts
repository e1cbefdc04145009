import type { Mutant } from "./mutant.ts";

const GROUPS_DIFFER = [
  "all nodes agree on the groups",
  "groups are the union of each node's local members",
  "no member is dead",
];
const TABLES_DIFFER = [...GROUPS_DIFFER, "all nodes agree on the names", "no dead process holds a name"];

/** So short that nodes have to take snapshots of each other. */
const SHORT_TAIL = {
  file: "src/replication/limits.ts",
  find: "export const RETAINED_OPERATIONS = 65_536;",
  replace: "export const RETAINED_OPERATIONS = 2;",
} as const;

/** Of groups, and of the logs that all tables come from. */
export const TABLES: readonly Mutant[] = [
  {
    name: "the end of a process leaves its memberships",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "for (const entry of this.#owners.get(owner)?.entriesOf(operation.serial) ?? [])\n          this.#remove(entry, operation.reason, events);",
        replace: "",
      },
    ],
    by: ["no group contains a dead process"],
    seeds: 30,
  },
  {
    name: "a snapshot only adds names",
    given: [SHORT_TAIL],
    edits: [
      {
        file: "src/global/name-table.ts",
        find: "if (!kept.has(name)) this.#drop(table, name, RELEASED);",
        replace: "",
      },
    ],
    by: ["all nodes agree on the names", "no dead process holds a name", "no work is left unfinished"],
    seeds: 340,
  },
  {
    name: "a snapshot only adds members",
    given: [SHORT_TAIL],
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "this.#removeAll(owner, (entry) => !kept.has(entry), RELEASED, events);",
        replace: "",
      },
    ],
    by: [...GROUPS_DIFFER, "no work is left unfinished"],
    seeds: 680,
  },
  {
    name: "the members of a node that is down stay",
    edits: [
      {
        file: "src/machine/scope-machine.ts",
        find: "this.#emit(this.groups.purge(node, reason));",
        replace: "",
      },
    ],
    by: [...GROUPS_DIFFER, "a node that is down has no names or members"],
    seeds: 50,
  },
  {
    name: "a join is counted once however often",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "joins: (entry?.joins ?? 0) + times,",
        replace: "joins: Math.min(1, (entry?.joins ?? 0) + times),",
      },
    ],
    by: ["joins are counted"],
    seeds: 30,
  },
  {
    name: "who leaves once has left as often as it joined",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "const joins = entry.joins - times;",
        replace: "const joins = Math.min(0, entry.joins - times);",
      },
    ],
    by: ["joins are counted"],
    seeds: 140,
  },
  {
    name: "frames of who is not up touch the tables",
    edits: [
      {
        file: "src/machine/node-machine.ts",
        find: "if (this.#membership.isUp(from)) this.#peerMessage(from, message);",
        replace: "if (from !== this.id) this.#peerMessage(from, message);",
      },
      {
        file: "src/replication/replication.ts",
        find: "const feed = this.#feeds.get(from);\n    if (feed === undefined) return;",
        replace:
          "const feed = this.#feeds.get(from) ?? this.#newFeed(from);\n    this.#feeds.set(from, feed);",
      },
    ],
    by: [...TABLES_DIFFER, "only nodes that are up own names or members"],
    seeds: 740,
  },
  {
    name: "a gap in a log is passed over",
    edits: [
      {
        file: "src/replication/feed.ts",
        find: "if (first > this.#position + 1 || this.#incomingSnapshot !== undefined) {",
        replace: "if (this.#incomingSnapshot !== undefined) {",
      },
    ],
    by: ["no work is left unfinished", ...TABLES_DIFFER],
    seeds: 240,
  },
  {
    name: "a gap is passed over, and no digest compared",
    edits: [
      {
        file: "src/replication/feed.ts",
        find: "if (first > this.#position + 1 || this.#incomingSnapshot !== undefined) {",
        replace: "if (this.#incomingSnapshot !== undefined) {",
      },
      {
        file: "src/replication/feed.ts",
        find: "} else if (position === this.#position && digest !== this.#port.digest()) {",
        replace: "} else if (position < 0 && digest !== this.#port.digest()) {",
      },
    ],
    by: TABLES_DIFFER,
    seeds: 320,
  },
  {
    name: "the positions in heartbeats are not looked at",
    edits: [
      {
        file: "src/replication/feed.ts",
        find: "if (position > this.#position) {",
        replace: "if (position < 0) {",
      },
    ],
    by: [...TABLES_DIFFER, "every request is answered"],
    seeds: 150,
  },
  {
    name: "a question to a log is asked once only",
    edits: [
      {
        file: "src/replication/fetcher.ts",
        find: "if (!this.#isOverdue(feed, request, nowMs)) continue;",
        replace: "if (!this.#isOverdue(feed, request, nowMs) || nowMs >= 0) continue;",
      },
    ],
    by: [...TABLES_DIFFER, "every request is answered", "every node joins"],
    seeds: 640,
  },
  {
    name: "a name that says something else while it is not heard was released and registered",
    edits: [
      {
        file: "src/global/name-table.ts",
        find: "    this.applySnapshotPart(owner, entries);\n    const table = this.#table(owner);\n",
        replace:
          "    const table = this.#table(owner);\n    for (const { operation, sequence } of entries)\n      if (this.entryOf(owner, operation.name)?.sequence !== sequence) this.#drop(table, operation.name, RELEASED);\n    this.applySnapshotPart(owner, entries);\n",
      },
    ],
    by: ["no false leave or release is reported"],
    seeds: 500,
  },
  {
    name: "a snapshot without members takes none away",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "this.#removeAll(owner, (entry) => !kept.has(entry), RELEASED, events);",
        replace:
          "if (entries.length > 0) this.#removeAll(owner, (entry) => !kept.has(entry), RELEASED, events);",
      },
    ],
    by: ["all nodes agree on the groups", "no work is left unfinished", "all read methods agree"],
    seeds: 2_760,
  },
  {
    name: "a holder of whom only others told is said to have released its name when its node goes",
    edits: [
      {
        file: "src/global/name-table.ts",
        find: "this.#forgetProvisional(owner, Number.POSITIVE_INFINITY, end);",
        replace: "this.#forgetProvisional(owner, Number.POSITIVE_INFINITY);",
      },
    ],
    by: ["no false leave or release is reported"],
    plan: "a-holder-told-ahead-whose-node-goes.json",
    seeds: 2_500,
  },
];
