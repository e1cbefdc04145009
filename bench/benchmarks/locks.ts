import { setTimeout as sleep } from "node:timers/promises";
import { NoQuorumError, natsBus, type StrictNames, startNode, TimeoutError } from "../../src/index.ts";
import type { Benchmark, Findings, Place } from "../contest.ts";
import { leasesOn, patientLogger } from "../leases.ts";
import { runOpenLoop } from "../load/open-loop.ts";
import { oneByOne } from "../measuring/latency.ts";
import { PATIENCE_MS, part, SERVERS, strictPairs } from "./strict.ts";

const NODES = 3;
const HOLD_MS = 5;
const OVERLOAD = 10;
const TIMEOUT_MS = 300;

export const lockCost: Benchmark = {
  ...strictPairs,
  name: "lock",
  what: `a free lock taken and released, one at a time, on ${SERVERS} Redis servers`,
  ours: {
    name: "rollcall",
    does: "strictNames.withLock() of a fresh name, with an empty callback",
    async open({ node }) {
      const lock = (name: string) => node.strictNames.withLock(name, () => {}, { timeoutMs: PATIENCE_MS });
      // New servers grant nothing at first.
      await lock("first");
      return part(({ items, number }) => oneByOne(items, (item) => lock(`lock-${number}-${item}`)));
    },
  },
  references: [
    {
      name: "register and release",
      does: "strictNames.register() of a fresh name with wait: true, as a lock needs, for one shared process, then release()",
      async open({ node }) {
        const holder = node.spawn();
        const lock = async (name: string): Promise<void> =>
          (await node.strictNames.register(name, holder, { wait: true, timeoutMs: PATIENCE_MS })).release();
        await lock("first");
        return part(({ items, number }) => oneByOne(items, (item) => lock(`lease-${number}-${item}`)));
      },
    },
  ],
};

function hold(names: StrictNames, timeoutMs: number): Promise<void> {
  return names.withLock("stock", () => sleep(HOLD_MS), { timeoutMs });
}

function startNodes({ keep, redisUrls, url }: Place, cluster: string): Promise<StrictNames[]> {
  const start = async (): Promise<StrictNames> => {
    const options = { bus: natsBus({ servers: url }), leases: leasesOn(redisUrls, cluster) };
    const { strictNames } = keep(await startNode({ cluster, logger: patientLogger, ...options }));
    // New servers grant nothing at first.
    await hold(strictNames, PATIENCE_MS);
    return strictNames;
  };
  return Promise.all(Array.from({ length: NODES }, start));
}

/** Measures grants a second while the lock always has a waiter, and no waiter times out. */
async function takeTurns(nodes: readonly StrictNames[], durationMs: number) {
  const beganMs = performance.now();
  let grants = 0;
  const lane = async (names: StrictNames): Promise<void> => {
    do {
      await hold(names, PATIENCE_MS);
      grants += 1;
    } while (performance.now() < beganMs + durationMs);
  };
  await Promise.all(nodes.map(lane));
  return { figure: (1_000 * grants) / (performance.now() - beganMs), items: grants };
}

async function overload(
  nodes: readonly StrictNames[],
  perSecond: number,
  durationMs: number,
): Promise<Findings> {
  // Grants count only once the first waiters time out, and only while requests still arrive.
  const fromMs = performance.now() + TIMEOUT_MS;
  let grants = 0;
  const errors: unknown[] = [];
  const requests: Promise<void>[] = [];
  const request = async (names: StrictNames): Promise<void> => {
    try {
      await hold(names, TIMEOUT_MS);
      const elapsedMs = performance.now() - fromMs;
      if (elapsedMs >= 0 && elapsedMs < durationMs) grants += 1;
    } catch (error) {
      // A timeout is reported as a missing quorum if the servers have not answered the request by then.
      if (!(error instanceof TimeoutError || error instanceof NoQuorumError)) errors.push(error);
    }
  };
  const offerMs = TIMEOUT_MS + durationMs;
  await runOpenLoop(perSecond, offerMs, () => {
    requests.push(request(nodes[requests.length % NODES] as StrictNames));
  });
  await Promise.all(requests);
  if (errors.length > 0) throw errors[0];
  return {
    figure: (1_000 * grants) / durationMs,
    items: Math.max(1, requests.length),
    extras: { "between requests, ms": offerMs / Math.max(1, requests.length) },
  };
}

export const overloadedLock: Benchmark = {
  name: "lock-overload",
  what: `one lock that is offered ${OVERLOAD} times what it can grant, on ${SERVERS} Redis servers. An item is a millisecond`,
  unit: "grants a second",
  better: "more",
  // An item is a millisecond of load.
  items: { full: 3_000, quick: 300 },
  places: 1,
  servers: { redis: SERVERS, leases: false },
  ours: {
    name: "rollcall",
    does: `strictNames.withLock() for ${HOLD_MS} ms with a timeout of ${TIMEOUT_MS} ms, from ${NODES} nodes, at ${OVERLOAD} times the rate measured before the round`,
    async open(place) {
      const nodes = await startNodes(place, "overloaded-lock");
      let capacity = 0;
      return {
        ...part(({ items }) => overload(nodes, OVERLOAD * capacity, items)),
        async prepare({ items }) {
          capacity = (await takeTurns(nodes, items / 3)).figure;
        },
      };
    },
  },
  references: [
    {
      name: "without overload",
      does: `strictNames.withLock() for ${HOLD_MS} ms, one request at a time from each of ${NODES} nodes`,
      async open(place) {
        const nodes = await startNodes(place, "busy-lock");
        return part(({ items }) => takeTurns(nodes, items));
      },
    },
  ],
};
