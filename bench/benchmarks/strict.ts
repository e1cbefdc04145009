// Bottlenecks:
//
// - `strict`: six requests to Redis. Each makes Redis check that it was not restarted or replaced, and keep tokens, sessions
//   and queues. With a bare client, these scripts alone take longer than Redlock.
// - `strict-64`: processor time, which the three servers share with the node.
// - `contenders`: 16 releases and grants for each wait. All nodes run in one process, which spends much of its time sending
//   requests.
import { createRequire } from "node:module";
import { Redis } from "ioredis";
import { natsBus, type StrictNames, startNode } from "../../src/index.ts";
import type { Benchmark, Contestant, Findings, Part, Place, Round } from "../contest.ts";
import { leasesOn, patientLogger } from "../leases.ts";
import { sendInLanes } from "../load/sending.ts";
import { oneByOne } from "../measuring/latency.ts";
import { percentile } from "../results/statistics.ts";

/** What we use of package `redlock`, which has no types. */
interface Redlock {
  /** -1: without end. Read before each retry. */
  retryCount: number;
  lock(resource: string, ttlMs: number): Promise<{ unlock(): Promise<void> }>;
}

export const SERVERS = 3;
const MAJORITY = 2;
export const TTL_MS = 10_000;
const IN_FLIGHT = 64;
const CONTENDERS = 16;

/** Above what anybody waits on a busy machine. */
export const PATIENCE_MS = 60_000;

/** Takes a name and gives it back. */
type Pair = (name: string) => Promise<void>;

export function part(send: (round: Round) => Promise<Findings | undefined>): Part {
  return {
    async prepare() {},
    send: async (round) => (await send(round)) ?? {},
    async arrived() {},
    async clear() {},
  };
}

/** @param enableAutoPipelining helps concurrent commands, and only delays a single one */
export async function connectAll(
  { redisUrls, keep }: Place,
  enableAutoPipelining = false,
): Promise<readonly Redis[]> {
  const clients = redisUrls.map((url) => new Redis(url, { enableAutoPipelining }));
  for (const client of clients) keep({ [Symbol.asyncDispose]: async () => client.disconnect() });
  await Promise.all(clients.map((client) => client.ping()));
  return clients;
}

/** @param patient whether it tries for as long as it takes. Delays are the package's own */
export function redlockOn(clients: readonly Redis[], patient: boolean): Redlock {
  const Constructor = createRequire(import.meta.url)("redlock") as new (
    clients: readonly Redis[],
    options?: object,
  ) => Redlock;
  return new Constructor(clients, patient ? { retryCount: -1 } : {});
}

async function rollcallPair({ node }: Place): Promise<Pair> {
  const holder = node.spawn();
  const pair: Pair = async (name) => {
    const lease = await node.strictNames.register(name, holder, { timeoutMs: PATIENCE_MS });
    await lease.release();
  };
  // New servers give nothing out at first.
  await pair("first");
  return pair;
}

async function redlockPair(place: Place, pipelines: boolean): Promise<Pair> {
  const redlock = redlockOn(await connectAll(place, pipelines), false);
  return async (name) => {
    const lock = await redlock.lock(name, TTL_MS);
    await lock.unlock();
  };
}

const TAKE = `if redis.call("exists", KEYS[1]) == 1 then return 0 end
redis.call("set", KEYS[1], ARGV[1], "PX", ARGV[2])
return 1`;
const GIVE_BACK = `if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) end
return 0`;

/** One script on all servers, until a majority has answered yes. */
async function rawPair(place: Place, pipelines: boolean): Promise<Pair> {
  const clients = await connectAll(place, pipelines);
  const take = await Promise.all(clients.map((client) => client.script("LOAD", TAKE)));
  const giveBack = await Promise.all(clients.map((client) => client.script("LOAD", GIVE_BACK)));
  const onMajority = (hashes: readonly unknown[], ...args: readonly string[]): Promise<void> =>
    new Promise((resolve, reject) => {
      let votes = 0;
      for (const [index, client] of clients.entries()) {
        client.evalsha(String(hashes[index]), 1, ...args).then((vote) => {
          if (vote === 1) votes += 1;
          if (votes === MAJORITY) resolve();
        }, reject);
      }
    });
  return async (name) => {
    await onMajority(take, name, "holder", String(TTL_MS));
    await onMajority(giveBack, name, "holder");
  };
}

type Use = (pair: Pair, round: Round) => Promise<Findings | undefined>;

const PAIRS = [
  { name: "rollcall", does: "strictNames.register() of a fresh name, then release()", open: rollcallPair },
  {
    name: "raw scripts",
    does: "a script of three lines to set a key, and one to delete it, each on all three servers until a majority has done it",
    open: rawPair,
  },
  {
    name: "redlock",
    does: "lock() of a fresh name, then unlock(), of package redlock with its defaults",
    open: redlockPair,
  },
] as const;

function contestants(
  { pipelines }: { readonly pipelines: boolean },
  use: Use,
): readonly [Contestant, Contestant, Contestant] {
  const [ours, raw, redlock] = PAIRS.map(({ name, does, open }) => ({
    name,
    does: pipelines && open !== rollcallPair ? `${does}; ioredis has enableAutoPipelining` : does,
    async open(place: Place): Promise<Part> {
      const pair = await open(place, pipelines);
      return part((round) => use(pair, round));
    },
  }));
  if (ours === undefined || raw === undefined || redlock === undefined) throw new Error("there are three");
  return [ours, raw, redlock];
}

const [oneOurs, oneRaw, oneRedlock] = contestants({ pipelines: false }, (pair, { items, number }) =>
  oneByOne(items, (item) => pair(`one-${number}-${item}`)),
);
const [manyOurs, manyRaw, manyRedlock] = contestants({ pipelines: true }, async (pair, { items, number }) => {
  await sendInLanes(items, IN_FLIGHT, (item) => pair(`many-${number}-${item}`));
  return undefined;
});

const common = { places: 1, servers: { redis: SERVERS } } as const;

export const strictPairs: Benchmark = {
  ...common,
  name: "strict",
  what: `a strict name registered and released, one at a time, on ${SERVERS} Redis servers`,
  unit: "µs (p50)",
  better: "less",
  items: { full: 1_000, quick: 20 },
  warmUpFactor: 10,
  ours: oneOurs,
  references: [oneRedlock, oneRaw],
};

export const coldStrictPairs: Benchmark = {
  ...strictPairs,
  name: "strict-cold",
  what: `the first strict names of a new process, registered and released one at a time, on ${SERVERS} Redis servers`,
  cold: true,
  quickAlone: true,
  references: [oneRedlock],
};

export const strictThroughput: Benchmark = {
  ...common,
  name: "strict-64",
  what: `strict names registered and released, ${IN_FLIGHT} under way, on ${SERVERS} Redis servers`,
  unit: "pairs a second",
  better: "more",
  items: { full: 15_000, quick: 200 },
  ours: manyOurs,
  references: [manyRedlock, manyRaw],
};

const LOOKUPS_IN_FLIGHT = 1_000;
const HELD_NAMES = Array.from({ length: 1_000 }, (_, index) => `held-${index}`);

function lookups(lookUp: (name: string) => Promise<unknown>): Part {
  return part(async ({ items }) => {
    await sendInLanes(items, LOOKUPS_IN_FLIGHT, async (item) => {
      const name = `held-${item % HELD_NAMES.length}`;
      if (!(await lookUp(name))) throw new Error(`${name} was not found`);
    });
    return undefined;
  });
}

export const strictLookups: Benchmark = {
  ...common,
  name: "strict-lookups",
  what: `lookups of held strict names, ${LOOKUPS_IN_FLIGHT} under way, on ${SERVERS} Redis servers`,
  unit: "lookups a second",
  better: "more",
  items: { full: 50_000, quick: 200 },
  ours: {
    name: "rollcall",
    does: "strictNames.lookup(), which asks all three servers and waits for a majority",
    async open({ node }: Place): Promise<Part> {
      const holder = node.spawn();
      const wait = { timeoutMs: PATIENCE_MS };
      await Promise.all(HELD_NAMES.map((name) => node.strictNames.register(name, holder, wait)));
      return lookups((name) => node.strictNames.lookup(name, wait));
    },
  },
  references: [
    {
      name: "plain GET",
      does: "GET on all three servers, until all have answered; ioredis has enableAutoPipelining",
      async open(place: Place): Promise<Part> {
        const clients = await connectAll(place, true);
        await Promise.all(
          clients.map((client) => client.mset(HELD_NAMES.flatMap((name) => [name, "holder"]))),
        );
        return lookups(async (name) => (await Promise.all(clients.map((client) => client.get(name))))[0]);
      },
    },
  ],
};

type Take = () => Promise<() => Promise<unknown>>;

/** All want the same name, again and again, and let go of it at once. */
async function contend(takers: readonly Take[], items: number): Promise<Findings> {
  const waitedMs: number[] = [];
  let left = items;
  const contender = async (take: Take): Promise<void> => {
    while (left > 0) {
      left -= 1;
      const began = process.hrtime.bigint();
      const giveBack = await take();
      waitedMs.push(Number(process.hrtime.bigint() - began) / 1e6);
      await giveBack();
    }
  };
  await Promise.all(takers.map(contender));
  return { figure: percentile(waitedMs, 0.99), extras: { "p50, ms": percentile(waitedMs, 0.5) } };
}

function wait(names: StrictNames, holder: Parameters<StrictNames["register"]>[1]): Take {
  return async () => {
    const lease = await names.register("wanted", holder, { wait: true, timeoutMs: PATIENCE_MS });
    return () => lease.release();
  };
}

export const contenders: Benchmark = {
  ...common,
  name: "contenders",
  what: `the wait of ${CONTENDERS} contenders for one strict name, who all want it again and again`,
  unit: "ms (p99)",
  better: "less",
  items: { full: 400, quick: 32 },
  ours: {
    name: "rollcall",
    does: "strictNames.register() with wait, each contender on a node of its own, then release() at once",
    async open({ url, redisUrls, keep }: Place): Promise<Part> {
      const takers = await Promise.all(
        Array.from({ length: CONTENDERS }, async (_, index) => {
          const started = await startNode({
            cluster: "contenders",
            name: `contender-${index}`,
            bus: natsBus({ servers: url }),
            leases: leasesOn(redisUrls, "many-nodes"),
            logger: patientLogger,
          });
          const node = keep(started);
          return wait(node.strictNames, node.spawn());
        }),
      );
      // New servers give nothing out at first.
      await contend(takers, CONTENDERS);
      return part(({ items }) => contend(takers, items));
    },
  },
  references: [
    {
      name: "redlock",
      does: "lock() of package redlock, which tries until it has it, each contender with connections of its own, then unlock() at once",
      async open(place: Place): Promise<Part> {
        const takers = await Promise.all(
          Array.from({ length: CONTENDERS }, async (): Promise<Take> => {
            const redlock = redlockOn(await connectAll(place), true);
            return async () => {
              const lock = await redlock.lock("wanted", TTL_MS);
              return () => lock.unlock();
            };
          }),
        );
        return part(({ items }) => contend(takers, items));
      },
    },
  ],
};
