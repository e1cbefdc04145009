// Bottleneck: each turn takes a release, a notification and a grant.
import { embeddedBus, type NodeOptions, natsBus, startNode } from "../../src/index.ts";
import { jetstreamLeases } from "../../src/jetstream.ts";
import { freePort } from "../../test/support/network/free-port.ts";
import type { Benchmark, Contestant, Findings, Place, Servers } from "../contest.ts";
import { leasesOn, patientLogger } from "../leases.ts";
import { connectAll, part, redlockOn, SERVERS, TTL_MS } from "./strict.ts";

const NODES = 2;
const WAITERS = { few: 10, many: 1_000, most: 3_000 } as const;
/** Ends a round early, because a slow contestant would need minutes for its items. */
const MAX_ROUND_MS = 5_000;
/** Enough for the longest queue on a busy machine. */
const WAIT_MS = 180_000;

/** Waits for the name, and releases it at once. */
type Turn = () => Promise<void>;
/** Returns a function that makes the bus and lease store for each node of one cluster. */
type Store = (place: Place, cluster: string) => Promise<() => Pick<NodeOptions, "bus" | "leases">>;

/** Measures grants a second while the queue is full. Then calls `onEnd`, and waits for the remaining waiters. */
async function takeTurns(
  turns: readonly Turn[],
  waiters: number,
  items: number,
  onEnd?: () => void,
): Promise<Findings> {
  const beganMs = performance.now();
  let grants = 0;
  let findings: Findings | undefined;
  const end = (): Findings => {
    clearTimeout(timer);
    onEnd?.();
    findings ??= { figure: (1_000 * grants) / (performance.now() - beganMs) };
    return findings;
  };
  const timer = setTimeout(end, MAX_ROUND_MS);
  const waiter = async (turn: Turn): Promise<void> => {
    while (findings === undefined) {
      await turn();
      grants += 1;
      if (grants === items) end();
    }
  };
  await Promise.all(turns.flatMap((turn) => Array.from({ length: waiters / NODES }, () => waiter(turn))));
  return { ...end(), items: grants };
}

function rollcall(name: string, waiters: number, store: Store): Contestant {
  return {
    name,
    does: `strictNames.register() with wait, then release() at once, by ${waiters} waiters on ${NODES} nodes. Every waiter must be served`,
    async open(place) {
      const cluster = `queue-${waiters}`;
      const options = await store(place, cluster);
      const turns: Turn[] = [];
      while (turns.length < NODES) {
        const node = place.keep(await startNode({ cluster, logger: patientLogger, ...options() }));
        const holder = node.spawn();
        turns.push(async () => {
          const lease = await node.strictNames.register(cluster, holder, {
            wait: true,
            timeoutMs: WAIT_MS,
          });
          await lease.release();
        });
      }
      // New servers grant nothing at first.
      for (const turn of turns) await turn();
      return part(({ items }) => takeTurns(turns, place.quick ? WAITERS.few : waiters, items));
    },
  };
}

function redlock(waiters: number): Contestant {
  return {
    name: `redlock, ${waiters} waiters`,
    does: `lock() of package redlock, which retries until the round ends, then unlock() at once, by ${waiters} waiters on ${NODES} clients; ioredis has enableAutoPipelining`,
    async open(place) {
      const connections = await Promise.all(Array.from({ length: NODES }, () => connectAll(place, true)));
      return part(({ items }) => {
        const clients = connections.map((each) => redlockOn(each, true));
        const turns = clients.map((client) => async () => {
          try {
            await (await client.lock(`queue-${waiters}`, TTL_MS)).unlock();
          } catch (error) {
            if (client.retryCount !== 0) throw error;
          }
        });
        return takeTurns(turns, waiters, items, () => {
          for (const client of clients) client.retryCount = 0;
        });
      });
    },
  };
}

function queue(name: string, where: string, servers: Servers, store: Store): Benchmark {
  const { few, many, most } = WAITERS;
  return {
    name: `queue-${name}`,
    what: `one strict name that ${many} waiters take in turn, on ${where}. Each queues again after its turn, and a round ends early after ${MAX_ROUND_MS} ms`,
    unit: "grants a second",
    better: "more",
    items: { full: 3_000, quick: 20 },
    rounds: 3,
    places: 1,
    quickAlone: true,
    servers,
    ours: rollcall("rollcall", many, store),
    references: [
      ...[few, most].map((waiters) => rollcall(`${waiters} waiters`, waiters, store)),
      ...(servers.redis === undefined ? [] : [many, few].map(redlock)),
    ],
  };
}

export const strictQueues: readonly Benchmark[] = [
  queue(
    "redis",
    `${SERVERS} Redis servers`,
    { redis: SERVERS, leases: false },
    async ({ url, redisUrls }, cluster) =>
      () => ({
        bus: natsBus({ servers: url }),
        leases: leasesOn(redisUrls, cluster),
      }),
  ),
  queue("jetstream", "one JetStream server", { jetstream: true }, async ({ url }, bucket) => () => ({
    bus: natsBus({ servers: url }),
    leases: jetstreamLeases({ servers: url, replicas: 1, bucket }),
  })),
  queue("embedded", "the embedded bus", {}, async () => {
    const port = await freePort();
    return () => ({ bus: embeddedBus({ port }) });
  }),
];
