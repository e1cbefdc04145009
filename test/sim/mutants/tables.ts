import type { Mutant } from "./mutant.ts";

const GROUP_AGREEMENT_RULES = [
  "all nodes agree on the groups",
  "groups are the union of each node's local members",
  "no group contains a dead process",
];
const TABLE_AGREEMENT_RULES = [
  ...GROUP_AGREEMENT_RULES,
  "all nodes agree on the names",
  "no dead process holds a name",
];

/** Retains so few log entries that nodes must catch up from snapshots. */
const SHORT_LOG_RETENTION = {
  file: "src/replication/limits.ts",
  find: "export const RETAINED_OPERATIONS = 65_536;",
  replace: "export const RETAINED_OPERATIONS = 2;",
} as const;

/** Bugs in the name and group tables, and in the replicated logs that they are built from. */
export const TABLES: readonly Mutant[] = [
  {
    name: "a process stays in its groups after it exits",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "for (const entry of this.#owners.get(owner)?.entriesOf(operation.serial) ?? [])\n          this.#remove(entry, operation.reason, events);",
        replace: "",
      },
    ],
    detectedBy: ["no group contains a dead process"],
    seeds: 30,
  },
  {
    name: "applying a snapshot does not remove stale names",
    setupEdits: [SHORT_LOG_RETENTION],
    edits: [
      {
        file: "src/global/table/name-table.ts",
        find: "if (!kept.has(name)) this.#drop(table, name, RELEASED);",
        replace: "",
      },
    ],
    detectedBy: [
      "all nodes agree on the names",
      "no dead process holds a name",
      "no work is left unfinished",
    ],
    seeds: 340,
  },
  {
    name: "applying a snapshot does not remove stale group members",
    setupEdits: [SHORT_LOG_RETENTION],
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "for (const entry of leaving) this.#remove(entry, RELEASED, events);",
        replace: "",
      },
    ],
    detectedBy: [...GROUP_AGREEMENT_RULES, "no work is left unfinished"],
    seeds: 680,
  },
  {
    name: "group members stay after their node goes down",
    edits: [
      {
        file: "src/machine/scope-machine.ts",
        find: "this.groups.purge(node)",
        replace: "[]",
      },
    ],
    detectedBy: [...GROUP_AGREEMENT_RULES, "a node that is down has no names or members"],
    seeds: 50,
  },
  {
    name: "repeated joins of a group count as one",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "joins: (entry?.joins ?? 0) + times,",
        replace: "joins: Math.min(1, (entry?.joins ?? 0) + times),",
      },
    ],
    detectedBy: ["joins are counted"],
    seeds: 30,
  },
  {
    name: "one leave undoes all of a process's joins of a group",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "const joins = entry.joins - times;",
        replace: "const joins = Math.min(0, entry.joins - times);",
      },
    ],
    detectedBy: ["joins are counted"],
    seeds: 140,
  },
  {
    name: "frames from a node that is not up change the tables",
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
          "const feed = this.#feeds.get(from) ?? new Feed(from, this, this.#port, this.#fetcher, this.#budgets.held);\n    this.#feeds.set(from, feed);",
      },
    ],
    detectedBy: [...TABLE_AGREEMENT_RULES, "only nodes that are up own names or members"],
    seeds: 740,
  },
  {
    name: "a gap in a replicated log is ignored",
    edits: [
      {
        file: "src/replication/feed.ts",
        find: "if (first > this.#position + 1 || this.#incomingSnapshot !== undefined) {",
        replace: "if (this.#incomingSnapshot !== undefined) {",
      },
    ],
    detectedBy: ["no work is left unfinished", ...TABLE_AGREEMENT_RULES],
    seeds: 240,
  },
  {
    name: "a gap in a replicated log is ignored and digests are not compared",
    edits: [
      {
        file: "src/replication/feed.ts",
        find: "if (first > this.#position + 1 || this.#incomingSnapshot !== undefined) {",
        replace: "if (this.#incomingSnapshot !== undefined) {",
      },
      {
        file: "src/replication/feed.ts",
        find: "} else if (isComparable && digest !== this.#port.digestOf(this.owner)) {",
        replace: "} else if (position < 0 && isComparable) {",
      },
    ],
    detectedBy: TABLE_AGREEMENT_RULES,
    seeds: 320,
  },
  {
    name: "log positions in heartbeats are ignored",
    edits: [
      {
        file: "src/replication/feed.ts",
        find: "if (position > this.#position) {",
        replace: "if (position < 0) {",
      },
    ],
    detectedBy: [...TABLE_AGREEMENT_RULES, "every request is answered"],
    seeds: 150,
  },
  {
    name: "a request for missing log entries is never retried",
    edits: [
      {
        file: "src/replication/fetcher.ts",
        find: "if (!this.#isOverdue(feed, request, nowMs)) continue;",
        replace: "if (!this.#isOverdue(feed, request, nowMs) || nowMs >= 0) continue;",
      },
    ],
    detectedBy: [...TABLE_AGREEMENT_RULES, "every request is answered", "every node joins"],
    seeds: 640,
  },
  {
    name: "a name update that arrives in a snapshot is reported as a release and a registration",
    edits: [
      {
        file: "src/global/table/name-table.ts",
        find: "    this.applySnapshotPart(owner, entries);\n    const table = this.#table(owner);\n",
        replace:
          "    const table = this.#table(owner);\n    for (const { operation, sequence } of entries)\n      if (this.entryOf(owner, operation.name)?.sequence !== sequence) this.#drop(table, operation.name, RELEASED);\n    this.applySnapshotPart(owner, entries);\n",
      },
    ],
    detectedBy: ["no false leave or release is reported"],
    seeds: 500,
  },
  {
    name: "an empty snapshot does not remove stale group members",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "for (const entry of leaving) this.#remove(entry, RELEASED, events);",
        replace:
          "if (entries.length > 0) for (const entry of leaving) this.#remove(entry, RELEASED, events);",
      },
    ],
    detectedBy: ["all nodes agree on the groups", "no work is left unfinished", "all read methods agree"],
    seeds: 2_760,
  },
  {
    name: "a holder known only through other nodes is reported as released when its node goes down",
    edits: [
      {
        file: "src/global/table/name-table.ts",
        find: "this.#forgetProvisional(owner, Number.POSITIVE_INFINITY, end);",
        replace: "this.#forgetProvisional(owner, Number.POSITIVE_INFINITY);",
      },
    ],
    detectedBy: ["no false leave or release is reported"],
    plan: "node-of-indirectly-known-name-holder-goes-down.json",
    seeds: 2_500,
  },
];
