// Bottleneck: one round trip on the bus, and the caller's writes to the socket. A registration is also sent to all other nodes.
// One name in three needs no round trip, because the node itself is its arbiter. The p99 of `register-cold` comes from V8's
// optimizing compiler, whose threads compete for the cores.
import type { Process } from "../../src/index.ts";
import { erlangRegister } from "../baselines/erlang.ts";
import { plainRequests } from "../baselines/plain-requests.ts";
import { type Benchmark, type Part, PLACES, type Place } from "../contest.ts";
import { fillNames } from "../load/filling.ts";
import { until } from "../measuring/arrivals.ts";
import { oneByOne } from "../measuring/latency.ts";

const WORDS = "sixteen letters.";

/** In a quick run, for any table. */
const FEW = 1_000;

const { plainRequest, replyInbox } = plainRequests("one after the other", (request) => ({
  async prepare() {},
  send: ({ items }) => oneByOne(items, request),
  async arrived() {},
  async clear() {},
}));

const common = {
  unit: "µs (p50)",
  better: "less",
  items: { full: 2_000, quick: 50 },
  // V8 compiles in the background during the first 12,000 or so, which raises the p99.
  warmUpFactor: 8,
  references: [plainRequest],
} as const;

export const callLatency: Benchmark = {
  ...common,
  name: "call",
  what: "one call at a time to a process on another node",
  references: [plainRequest, replyInbox],
  ours: {
    name: "rollcall",
    does: "node.call() of a process on another node, which returns the message, one after the other",
    async open({ index, node }: Place): Promise<Part> {
      if (index === 1)
        await node.names.register(
          "echo",
          node.spawn((message) => message),
        );
      const { pid } = await node.names.waitFor("echo");
      return {
        async prepare() {},
        send: ({ items }) => oneByOne(items, () => node.call(pid, WORDS)),
        async arrived() {},
        async clear() {},
      };
    },
  },
};

/** @param present names that the three nodes hold already, each its share */
function registerAmong(name: string, present: number): Benchmark {
  return {
    ...common,
    name,
    what: `one registration at a time, while the cluster has ${present === 0 ? "no other names" : `${present} names`}`,
    ours: {
      name: "rollcall",
      does: "names.register() of a fresh name, one after the other",
      async open({ index, node, quick }: Place): Promise<Part> {
        await until(() => node.nodes().length === PLACES);
        const share = Math.floor((quick ? Math.min(present, FEW) : present) / PLACES);
        const keeper = node.spawn();
        await fillNames(
          node,
          share,
          (item) => `${index}-${item}`,
          () => keeper,
        );
        await until(() => node.names.count() === share * PLACES, 20);
        let holder: Process | undefined;
        return {
          async prepare() {
            holder = node.spawn();
          },
          async send({ items, number }) {
            const pid = holder?.pid;
            if (pid === undefined) throw new Error("the round was not prepared");
            return oneByOne(items, (item) => node.names.register(`r${number}-${item}`, pid));
          },
          async arrived() {},
          async clear() {
            holder?.exit();
            await until(() => node.names.count() === share * PLACES);
          },
        };
      },
    },
  };
}

const register: Benchmark = {
  ...registerAmong("register", 0),
  references: [plainRequest, ...erlangRegister],
};

export const registerLatencies: readonly Benchmark[] = [
  register,
  {
    ...register,
    name: "register-cold",
    what: "the first registrations of new processes, one at a time",
    cold: true,
    quickAlone: true,
  },
  registerAmong("register-100k", 100_000),
  registerAmong("register-1m", 999_000),
];
