// A name takes one object and two rows in a hash table, and a member one object and one row. An idle object takes its encoded
// state and its bookkeeping.
import { setImmediate } from "node:timers/promises";
import { type ClusterNode, defineObject, type ObjectStore, type Process } from "../../src/index.ts";
import type { Benchmark, Contestant, Part, Place, Round } from "../contest.ts";
import { fillNames } from "../load/filling.ts";
import { until } from "../measuring/arrivals.ts";

const GROUPS = 1_000;

/** Two: one has the entries, and the first is looked at. */
const PLACES = 2;

/** After all garbage is gone. */
export function heapBytes(): number {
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

/** The encoded size of one row of a state. */
const ROW_BYTES = 100;
const CALLS_AT_ONCE = 200;

/** Keeps nothing, so that only the host's memory is measured. */
const forgetfulStore: ObjectStore = {
  claim: async () => ({ turn: 1n }),
  save: async () => "saved",
  due: async () => [],
};

const rowsOf = (key: unknown, bytes: number): unknown[] =>
  Array.from({ length: bytes / ROW_BYTES }, (_, id) => ({
    id,
    text: `${key} ${id}`.padEnd(82),
    done: false,
  }));

const Cart = defineObject("cart", {
  idleMs: 3_600_000,
  state: () => ({ rows: [] as unknown[] }),
  calls: {
    fill(self, bytes: number) {
      self.state.rows = rowsOf(self.key, bytes);
    },
    stop: (self) => self.end(),
  },
  reads: { count: (state) => state.rows.length },
});

function idleObjects(bytes: number): Contestant {
  return {
    name: "rollcall",
    does: `the growth of heap and buffers by objects with ${bytes} bytes of state, each changed, saved and read once`,
    async open({ index, node }: Place): Promise<Part> {
      if (index !== 0) return { async prepare() {}, async send() {}, async arrived() {}, async clear() {} };
      node.host(Cart, { store: forgetfulStore });
      const cart = (item: number) => node.object(Cart, `cart-${item}`, { timeoutMs: 30_000 });
      const forAll = async (items: number, use: (item: number) => Promise<unknown>): Promise<void> => {
        for (let first = 0; first < items; first += CALLS_AT_ONCE)
          await Promise.all(Array.from({ length: CALLS_AT_ONCE }, (_, item) => use(first + item)));
        // Weakly held objects cannot be collected in the turn that used them.
        await setImmediate();
      };
      const use = async (item: number): Promise<void> => {
        await cart(item).fill(bytes);
        await cart(item).count();
      };
      return growth(
        ({ items }) => forAll(items, use),
        async () => {
          await forAll(node.stats().objects.active, (item) => cart(item).stop());
          await until(() => node.stats().objects.active === 0, 20);
        },
      );
    },
  };
}

function decodedStates(bytes: number): Contestant {
  return {
    name: "Map",
    does: "a Map of as many strings to the same states, as JSON.parse() gives them",
    async open() {
      const states = new Map<string, unknown>();
      return growth(
        async ({ items }) => {
          for (let item = 0; item < items; item += 1)
            states.set(`cart-${item}`, JSON.parse(JSON.stringify({ rows: rowsOf(`cart-${item}`, bytes) })));
        },
        async () => states.clear(),
      );
    },
  };
}

export const objectMemories: readonly Benchmark[] = [1, 10].map((kb) => ({
  ...common,
  name: `object-memory-${kb}k`,
  what: `the memory that an idle object with ${kb} KB of state takes, after garbage collection. The store keeps nothing`,
  items: { full: 5_000, quick: 1_000 },
  rounds: 3,
  ours: idleObjects(kb * 1_000),
  references: [decodedStates(kb * 1_000)],
}));
