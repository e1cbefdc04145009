import type { Mutant } from "./mutant.ts";

const CONSISTENT_READS_RULE = "all read methods agree";
const LATEST_METADATA_RULE = "a member has its latest metadata";
const JOIN_COUNT_RULE = "joins are counted";
const WATCH_EVENTS_RULE = "watch events match the tables";

/** Bugs in reading groups: members, join counts, metadata and member counts. */
export const GROUPS: readonly Mutant[] = [
  {
    name: "a process listed twice in one join call joins only once",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "joins: (entry?.joins ?? 0) + times,",
        replace: "joins: (entry?.joins ?? 0) + Math.min(1, times),",
      },
    ],
    detectedBy: [JOIN_COUNT_RULE],
    seeds: 30,
  },
  {
    name: "a leave call with several processes removes only the first",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: 'else operations.push({ kind: "memberDrop", group, serial, isShutdown });',
        replace: 'else operations.push({ kind: "memberDrop", group, serial, isShutdown });\n      break;',
      },
    ],
    detectedBy: [JOIN_COUNT_RULE],
    seeds: 460,
  },
  {
    name: "joining a group again without metadata clears the existing metadata",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "meta: meta ?? entry?.meta ?? Value.undefined,",
        replace: "meta: meta ?? Value.undefined,",
      },
    ],
    detectedBy: [LATEST_METADATA_RULE],
    seeds: 80,
  },
  {
    name: "a group member's metadata is never updated",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "group, serial, sequence, owner.sharedFieldsFor(operation));",
        replace: "group, serial, sequence, owner.sharedFieldsFor({ ...operation, meta: entry.meta }));",
      },
    ],
    detectedBy: [LATEST_METADATA_RULE],
    seeds: 30,
  },
  {
    name: "metadata of equal length is treated as equal",
    edits: [
      {
        file: "src/groups/entry.ts",
        find: "this.#latestFields.meta.hasSameBytes(meta)",
        replace: "this.#latestFields.meta.size === meta.size",
      },
    ],
    detectedBy: [LATEST_METADATA_RULE],
    seeds: 30,
  },
  {
    name: "an empty group stays listed",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "this.#groups.delete(group.name);",
        replace: "",
      },
    ],
    detectedBy: [CONSISTENT_READS_RULE],
    seeds: 30,
  },
  {
    name: "a node's member count includes repeated joins",
    edits: [
      {
        file: "src/groups/group.ts",
        find: "(entry.owner.id === node ? count + 1 : count)",
        replace: "(entry.owner.id === node ? count + entry.joins : count)",
      },
    ],
    detectedBy: [CONSISTENT_READS_RULE],
    seeds: 30,
  },
  {
    name: "a large group forgets the first member of a node",
    edits: [
      {
        file: "src/groups/group.ts",
        find: "link(list, list.last, entry);",
        replace: "link(list, list.size === 1 ? undefined : list.last, entry);",
      },
      // In an array of the counted size, the lost member would leave a hole, which throws before any check sees it.
      {
        file: "src/groups/group.ts",
        find: "new Array<Entry>(only === undefined ? this.size : this.countOn(only))",
        replace: "[]",
      },
    ],
    detectedBy: [CONSISTENT_READS_RULE, JOIN_COUNT_RULE],
    seeds: 140,
  },
  {
    name: "a large group keeps listing a node that has no members left",
    edits: [
      {
        file: "src/groups/group.ts",
        find: "if (list.size === 0) this.#byNode.delete(entry.owner.id);",
        replace: "",
      },
    ],
    detectedBy: [CONSISTENT_READS_RULE, "a node that is down has no names or members"],
    seeds: 380,
  },
  {
    name: "no leave events are emitted for the members of a node that goes down",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "this.watched ? entries.sort(inLogOrder) : []",
        replace: "[]",
      },
    ],
    detectedBy: [WATCH_EVENTS_RULE],
    seeds: 50,
  },
  {
    name: "members that joined three times or more outlive their node",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "purge(owner: NodeId): readonly Entry[] {",
        replace:
          "purge(owner: NodeId): readonly Entry[] { const gone = this.entriesOf(owner).filter(({ joins }) => joins < 3).sort(inLogOrder); for (const entry of gone) this.#remove(entry); return gone;",
      },
    ],
    detectedBy: ["a node that is down has no names or members"],
    seeds: 340,
  },
  {
    name: "a member's exit is reported to watchers as a voluntary leave",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "this.#remove(entry, operation.reason, events);",
        replace: "this.#remove(entry, RELEASED, events);",
      },
    ],
    detectedBy: ["exit reasons are accurate"],
    seeds: 30,
  },
  {
    name: "a member update that arrives in a snapshot is reported as a leave and a join",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "    for (const { operation } of entries) {\n      const entry = this.#find(owner, operation.group, operation.serial);\n      if (entry !== undefined) kept.add(entry);",
        replace:
          "    for (const { operation, sequence } of entries) {\n      const entry = this.#find(owner, operation.group, operation.serial);\n      if (entry?.sequence === sequence) kept.add(entry);",
      },
    ],
    detectedBy: ["no false leave or release is reported"],
    seeds: 2_000,
  },
  {
    name: "watchers get update events for unchanged members",
    edits: [
      {
        file: "src/groups/group-table.ts",
        find: "events !== undefined && (entry.joins !== operation.joins || !entry.meta.equals(operation.meta));",
        replace: "events !== undefined;",
      },
    ],
    detectedBy: [WATCH_EVENTS_RULE],
    seeds: 2_000,
  },
];
