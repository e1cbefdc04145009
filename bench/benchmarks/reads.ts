// Bottleneck of `whereis` and `shared-members`: one lookup in a hash table, and its cache misses. `members()` also copies the
// array, because a caller may change it.
import { ERLANG_NAMES, erlangMembers, erlangWhereis } from "../baselines/erlang.ts";
import type { Benchmark, Part, Place } from "../contest.ts";
import { fillNames } from "../load/filling.ts";

const GROUP = "group";

/** Names in a quick run. */
const FEW = 1_000;

/** Names are looked up in an order that no processor foresees, and that is the same for all. */
const STRIDE = 7_919;

/** Reads between two looks at the clock. */
const BATCH = 500;

/** Of processor time, in microseconds: a slow reader does not get through all items. */
const ROUND_US = 300_000;
const ROUND_LIMIT = `A round ends after at most ${ROUND_US / 1_000} ms of processor time`;

/**
 * Reads in a loop, and finds how many nanoseconds one takes: of processor time, so that what others do on the machine meanwhile
 * is not counted.
 */
function reading(read: (item: number) => number): Part {
  return {
    async prepare() {},
    async send({ items }) {
      const began = process.cpuUsage();
      let item = 0;
      let sum = 0;
      let tookUs = 0;
      while (item < items && tookUs < ROUND_US) {
        for (const end = item + BATCH; item < end; item += 1) sum += read(item);
        const { user, system } = process.cpuUsage(began);
        tookUs = user + system;
      }
      if (sum !== item) throw new Error(`${item - sum} of ${item} reads found something else`);
      return { figure: (tookUs * 1_000) / item, items: item };
    },
    async arrived() {},
    async clear() {},
  };
}

/** Names, and the order in which they are looked up. */
function namesFor(
  { quick }: Place,
  count: number,
): { readonly names: readonly string[]; nameAt(item: number): string } {
  const names = Array.from({ length: quick ? FEW : count }, (_, index) => `name-${index}`);
  const mixed = names.map((_, index) => names[(index * STRIDE) % names.length] ?? "");
  return { names, nameAt: (item) => mixed[item % mixed.length] ?? "" };
}

const common = {
  unit: "ns",
  better: "less",
  items: { full: 5_000_000, quick: 20_000 },
  rounds: 7,
  places: 1,
} as const;

function whereisAmong(row: string, count: number): Benchmark {
  return {
    ...common,
    name: row,
    what: `one look at who holds a name, of ${count}. ${ROUND_LIMIT}`,
    ours: {
      name: "rollcall",
      does: "names.whereis() of all names in turn, on the node that holds them",
      async open(place) {
        const { node } = place;
        const { names, nameAt } = namesFor(place, count);
        const holder = node.spawn();
        await fillNames(
          node,
          names.length,
          (item) => names[item] ?? "",
          () => holder,
        );
        return reading((item) => (node.names.whereis(nameAt(item)) === undefined ? 0 : 1));
      },
    },
    references: [
      {
        name: "Map.get",
        does: "the same of a Map with as many entries",
        async open(place) {
          const { names, nameAt } = namesFor(place, count);
          const table = new Map(names.map((name) => [name, { pid: name, meta: undefined }]));
          return reading((item) => (table.get(nameAt(item)) === undefined ? 0 : 1));
        },
      },
      ...(count === ERLANG_NAMES.full ? erlangWhereis : []),
    ],
  };
}

export const lookups = [whereisAmong("whereis", 100_000), whereisAmong("whereis-1k", ERLANG_NAMES.full)];

function membersOf(name: string, count: number, method: "members" | "sharedMembers"): Benchmark {
  return {
    ...common,
    name,
    what: `one look at the ${count} members of a group. ${ROUND_LIMIT}`,
    ours: {
      name: "rollcall",
      does: `groups.${method}() of a group that does not change meanwhile`,
      async open({ node }) {
        node.groups.join(
          GROUP,
          Array.from({ length: count }, () => node.spawn()),
        );
        return reading(() => (node.groups[method](GROUP).length === count ? 1 : 0));
      },
    },
    references: [
      {
        name: "Map.get",
        does: "of a Map whose only entry is an array of as many objects",
        async open() {
          const members = Array.from({ length: count }, (_, index) => ({
            pid: String(index),
            meta: undefined,
          }));
          const table = new Map([[GROUP, members]]);
          return reading(() => (table.get(GROUP)?.length === count ? 1 : 0));
        },
      },
      ...(method === "members" ? erlangMembers(count) : []),
    ],
  };
}

export const memberLists = [
  membersOf("members-10", 10, "members"),
  membersOf("members-1000", 1_000, "members"),
  membersOf("shared-members", 1_000, "sharedMembers"),
];
