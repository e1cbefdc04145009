// For 0.5 s the caller keeps 8 calls under way, which gives the capacity. The handler's wait bounds it. Then the caller starts
// calls at a fixed multiple of that rate, without waiting for answers (an open loop). After 1 s, in which the queue fills, it
// counts for 1.5 s. The figure is the calls answered per second, divided by the capacity. The other calls are refused with
// `LimitExceededError` or time out.
import { setTimeout as sleep } from "node:timers/promises";
import { defineObject, LimitExceededError, TimeoutError } from "../../src/index.ts";
import type { Benchmark, Findings, Part, Place } from "../contest.ts";
import { measureCapacity, runOpenLoop } from "../load/open-loop.ts";
import { until } from "../measuring/arrivals.ts";
import { redisStore } from "./redis-store.ts";

/** What each call waits for, as for a query. */
const WORK_MS = 4;
const TIMEOUT_MS = 250;
/** The calls that are kept under way to measure the capacity: enough that the callee is never idle. */
const LANES = 8;
const PATIENT_MS = 60_000;
const LOADS = [1, 3, 10] as const;

/** The shares of a round's time. Answers count only after the ramp-up, in which the queue fills. */
const SHARES = { capacity: 1 / 6, rampUp: 2 / 6, counted: 3 / 6 } as const;

type Call = (timeoutMs: number) => Promise<unknown>;

async function openProcess({ index, node }: Place): Promise<Call> {
  if (index === 1)
    await node.names.register(
      "worker",
      node.spawn(() => sleep(WORK_MS)),
    );
  const { pid } = await node.names.waitFor("worker");
  return (timeoutMs) => node.call(pid, "job", { timeoutMs });
}

const Worker = defineObject("worker", {
  state: () => ({ jobs: 0 }),
  calls: {
    async work(self) {
      await sleep(WORK_MS);
      self.state.jobs += 1;
    },
  },
});

async function openObject({ index, node, redisUrls: [url = ""] }: Place): Promise<Call> {
  if (index === 1) node.host(Worker, { store: redisStore(url) });
  await until(() => node.groups.list().some((group) => group.startsWith("objects:")));
  // Benchmarks share the Redis server.
  return (timeoutMs) => node.object(Worker, node.cluster, { timeoutMs }).work();
}

/** Offers `load` times the capacity. The figure is the share of the capacity that is answered in time, in percent. */
async function measure(call: Call, load: number, roundMs: number): Promise<Findings> {
  const capacity = await measureCapacity(LANES, roundMs * SHARES.capacity, () => call(PATIENT_MS));
  const countedMs = roundMs * SHARES.counted;
  const countFromMs = performance.now() + roundMs * SHARES.rampUp;
  const seen = { answered: 0, timedOut: 0, refused: 0 };
  const unexpected: unknown[] = [];
  const count = (result: keyof typeof seen): void => {
    const sinceMs = performance.now() - countFromMs;
    if (sinceMs >= 0 && sinceMs < countedMs) seen[result] += 1;
  };
  const countFailure = (error: unknown): void => {
    if (error instanceof LimitExceededError) count("refused");
    else if (error instanceof TimeoutError) count("timedOut");
    else unexpected.push(error);
  };
  await runOpenLoop(capacity * load, roundMs * (SHARES.rampUp + SHARES.counted), () => {
    call(TIMEOUT_MS).then(() => count("answered"), countFailure);
  });
  if (unexpected.length > 0) throw unexpected[0];
  const ended = Math.max(1, seen.answered + seen.timedOut + seen.refused);
  return {
    figure: (100 * seen.answered) / ((capacity * countedMs) / 1_000),
    extras: { "timed out, % of the calls": (100 * seen.timedOut) / ended },
  };
}

function overload(
  kind: string,
  callee: string,
  open: (place: Place) => Promise<Call>,
  load: number,
): Benchmark {
  return {
    name: `${kind}-load-${load}x`,
    what: `calls answered in time by ${callee}, at ${load} times its capacity. An item is a millisecond`,
    unit: "% of capacity",
    better: "more",
    items: { full: 3_000, quick: 300 },
    rounds: 3,
    places: 2,
    ...(kind === "object" && { servers: { redis: 3 } }),
    ours: {
      name: "rollcall",
      does: `calls from another process at a fixed rate, with a timeout of ${TIMEOUT_MS} ms. Each waits for ${WORK_MS} ms in the callee`,
      async open(place): Promise<Part> {
        const call = await open(place);
        return {
          async prepare() {
            // Also waits out the calls of the round before.
            if (place.index === 0) await call(PATIENT_MS);
          },
          send: ({ items }) => measure(call, load, items),
          async arrived() {},
          async clear() {},
        };
      },
    },
    references: [],
  };
}

export const overloads: readonly Benchmark[] = [
  ...LOADS.map((load) => overload("process", "a process", openProcess, load)),
  ...LOADS.map((load) => overload("object", "an object that saves each call in Redis", openObject, load)),
];
