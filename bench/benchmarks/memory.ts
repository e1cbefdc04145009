import type { ClusterNode, Process } from "../../src/index.ts";
import { until } from "../arrivals.ts";
import type { Benchmark, Contestant, Part, Place, Round } from "../contest.ts";
import { fillNames } from "../filling.ts";

const GROUPS = 1_000;

/** Two: one has the entries, and the first is looked at. */
const PLACES = 2;

/** After all garbage is gone. */
function heapBytes(): number {
  globalThis.gc?.();
  // Buffers that one collection finds are counted until the next.
  globalThis.gc?.();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}

/** What one entry takes in the first process, which has nothing to do with making it. */
function growth(fill: (round: Round) => Promise<void>, clear: () => Promise<void>): Part {
  let beforeBytes = 0;
  return {
    async prepare() {
      beforeBytes = heapBytes();
    },
    async send(round) {
      await fill(round);
      return { figure: (heapBytes() - beforeBytes) / round.items };
    },
    async arrived() {},
    clear,
  };
}

function missing(item: number): never {
  throw new Error(`there is no process ${item}`);
}

function table(
  does: string,
  put: (node: ClusterNode, holders: readonly Process[], round: Round) => Promise<void>,
  count: (node: ClusterNode) => number,
): Contestant {
  return {
    name: "rollcall",
    does,
    async open({ index, node }: Place): Promise<Part> {
      await until(() => node.nodes().length === PLACES);
      if (index === 0) {
        return growth(
          ({ items }) => until(() => count(node) === items, 20),
          () => until(() => count(node) === 0, 20),
        );
      }
      let holders: readonly Process[] = [];
      return {
        async prepare({ items }) {
          holders = Array.from({ length: items }, () => node.spawn());
        },
        async send() {},
        arrived: (round) => put(node, holders, round),
        async clear() {
          for (const holder of holders) holder.exit();
          holders = [];
        },
      };
    },
  };
}

const mapOfObjects: Contestant = {
  name: "Map",
  does: "a Map of as many strings to objects of two fields, a text of its own and undefined",
  async open() {
    let entries = new Map<string, { readonly pid: string; readonly meta: unknown }>();
    const textOf = (words: string): string => Buffer.from(words).toString("latin1");
    return growth(
      async ({ items }) => {
        for (let item = 0; item < items; item += 1) {
          entries.set(textOf(`name-${item}`), {
            pid: textOf(`bench-1@0123456789abcdefg/${item}`),
            meta: undefined,
          });
        }
      },
      async () => {
        entries = new Map();
      },
    );
  },
};

const common = {
  unit: "bytes",
  better: "less",
  // With fewer, what a process forgets meanwhile may be more than they take.
  items: { full: 100_000, quick: 10_000 },
  places: PLACES,
  references: [mapOfObjects],
} as const;

export const nameMemory: Benchmark = {
  ...common,
  name: "name-memory",
  what: "the memory that a name of another node takes",
  wanted: { figure: 200 },
  ours: table(
    "the heap's growth by names that another node registers, each for a process of its own and without metadata",
    (node, holders, { number }) =>
      fillNames(
        node,
        holders.length,
        (item) => `name-${number}-${item}`,
        (item) => holders[item] ?? missing(item),
      ),
    (node) => node.names.count(),
  ),
};

export const memberMemory: Benchmark = {
  ...common,
  name: "member-memory",
  what: "the memory that a group's member on another node takes",
  wanted: { figure: 120 },
  ours: table(
    `the heap's growth by processes of another node that join ${GROUPS} groups, without metadata`,
    async (node, holders) => {
      const size = Math.ceil(holders.length / GROUPS);
      for (let first = 0; first < holders.length; first += size) {
        node.groups.join(`group-${first}`, holders.slice(first, first + size));
      }
    },
    (node) => node.groups.list().reduce((sum, group) => sum + node.groups.count(group), 0),
  ),
};
