// The caller and each instance have their own process. All systems answer the same small object. Rollcall's method is in
// `reads`, so it may be repeated, like a Moleculer action with retries on.
//
// Moleculer is at 0.14, because 0.15 needs Node.js 22. Its metrics and tracing are off, as by default. Without a request
// timeout, a read of a killed instance waits until its heartbeats time out, so Moleculer runs only one round of
// `service-sigkill`. Only the instance that gets SIGTERM has context tracking, which costs time in each call.
//
// Bottleneck of `service-call`: one socket read and write per call on each side, as in Moleculer, and the code between them.
// `service-meta` adds encoding and decoding `meta` to the work of `service-calls`.
import type { Benchmark, Contestant, Findings, Part, Place } from "../contest.ts";
import { sendInLanes } from "../load/sending.ts";
import { oneByOne } from "../measuring/latency.ts";
import { percentile } from "../results/statistics.ts";
import { READ_MS, READERS, signalling } from "../services/signals.ts";
import type { Client, Host } from "../services/system.ts";
import { SYSTEMS, type SystemKind } from "../services/systems.ts";

/** A quick run has fewer, so that it needs no more processes than the other rows. */
const INSTANCES = { full: 3, quick: 2 } as const;
const IN_FLIGHT = 256;
const SLOW_MS = 50;

const DESCRIPTIONS: Readonly<Record<SystemKind, Pick<Contestant, "name" | "does">>> = {
  rollcall: { name: "rollcall", does: "a service's read or stream, with all defaults; drain() on SIGTERM" },
  moleculer: {
    name: "Moleculer",
    does: "an action over the NATS transporter, with retries on and otherwise the defaults: round robin, JSON, no request timeout, and 30 s until a silent node counts as dead. Streams are in object mode. On SIGTERM, broker.stop() with context tracking",
  },
  nats: {
    name: "NATS services",
    does: "request() of JSON, with noAsyncTraces, to an endpoint of the services API, with a timeout of 5 s and no retries. On SIGTERM, it stops the service, finishes its reads and drains the connection",
  },
  pick: {
    name: "pick and call",
    does: "groups.pick() by round robin and node.call(), with a concurrency of 1,000 and no retries; drain() on SIGTERM",
  },
};

/** The first place calls, and each of the others runs an instance. */
interface Scenario {
  /** Default: all other systems. */
  readonly peers?: readonly SystemKind[];
  /** Instances that the caller's part starts itself, instead of a place. Default: 0. */
  readonly victims?: number;
  /** How long a read takes at the place with this index. Default: 0. */
  delayMs?(index: number): number;
  readonly checksUser?: boolean;
  /** Peers that wait for a long timeout, and so run only one round. */
  readonly slowPeers?: readonly SystemKind[];
  caller(client: Client, place: Place, kind: SystemKind): Part;
}

const RESTING: Part = { async prepare() {}, async send() {}, async arrived() {}, async clear() {} };

function contest(scenario: Scenario) {
  const {
    peers = ["moleculer", "nats", "pick"],
    victims = 0,
    checksUser = false,
    delayMs,
    caller,
  } = scenario;
  const contestant = (kind: SystemKind): Contestant => ({
    ...DESCRIPTIONS[kind],
    runsOnce: scenario.slowPeers?.includes(kind) === true,
    async open(place) {
      const { index, url, node, quick, keep } = place;
      const system = await SYSTEMS[kind]();
      const host: Host = { url, node: async () => node };
      if (index === 0) {
        const instances = INSTANCES[quick ? "quick" : "full"] - victims;
        return caller(keep(await system.connect(host, instances)), place, kind);
      }
      keep(await system.serve(host, { delayMs: delayMs?.(index) ?? 0, isVictim: false, checksUser }));
      return RESTING;
    },
  });
  return {
    family: "services",
    places: 1 + INSTANCES.full - victims,
    quickPlaces: 1 + INSTANCES.quick - victims,
    ours: contestant("rollcall"),
    references: peers.map(contestant),
  };
}

async function tailLatency(client: Client, items: number): Promise<Findings> {
  const tookMs = new Float64Array(items);
  await sendInLanes(items, READERS, async (item) => {
    const beganMs = performance.now();
    await client.read();
    tookMs[item] = performance.now() - beganMs;
  });
  return { figure: percentile(tookMs, 0.99) };
}

async function readStream(client: Client, items: number): Promise<void> {
  let count = 0;
  for await (const _value of (await client.stream?.(items)) ?? []) count += 1;
  if (count !== items) throw new Error(`the stream had ${count} values instead of ${items}`);
}

function signalRow(signal: NodeJS.Signals): Benchmark {
  return {
    name: `service-${signal.toLowerCase()}`,
    what: `${READERS} reads of ${READ_MS} ms are under way, and one of ${INSTANCES.full} instances gets ${signal}. An item is a read that it answers before that. Reads go on until 1 s after its exit, and the figures count from the signal on`,
    unit: "failed reads",
    better: "less",
    items: { full: 500, quick: 1 },
    rounds: 3,
    ...contest({
      victims: 1,
      slowPeers: signal === "SIGKILL" ? ["moleculer"] : [],
      delayMs: () => READ_MS,
      caller: (client, place, kind) => signalling(place, kind, client, signal),
    }),
  };
}

export const serviceRows: readonly Benchmark[] = [
  {
    name: "service-calls",
    what: `reads of a service with ${INSTANCES.full} instances, ${IN_FLIGHT} under way at once`,
    unit: "calls a second",
    better: "more",
    quickAlone: true,
    // Each of the four processes must have compiled its code before the rounds that count.
    items: { full: 100_000, quick: 50 },
    ...contest({
      caller: (client) => ({
        ...RESTING,
        send: ({ items }) => sendInLanes(items, IN_FLIGHT, () => client.read()),
      }),
    }),
  },
  {
    name: "service-meta",
    what: `as service-calls, but each read carries a user in its meta, which one middleware checks. Rollcall makes a new handle for each read, and checks in around`,
    unit: "calls a second",
    better: "more",
    quickAlone: true,
    items: { full: 100_000, quick: 50 },
    ...contest({
      peers: ["moleculer"],
      checksUser: true,
      caller: ({ readAs }) => ({
        ...RESTING,
        send({ items }) {
          if (readAs === undefined) throw new Error("this system has no meta");
          return sendInLanes(items, IN_FLIGHT, (id) => readAs({ user: { id, role: "member" } }));
        },
      }),
    }),
  },
  {
    name: "service-call",
    what: `one read at a time of a service with ${INSTANCES.full} instances`,
    unit: "µs (p50)",
    better: "less",
    rivals: 2,
    quickAlone: true,
    items: { full: 8_000, quick: 10 },
    // As for plain calls: it takes some thousands until the engine has compiled all that they need.
    rounds: 5,
    ...contest({
      caller: (client) => ({ ...RESTING, send: ({ items }) => oneByOne(items, () => client.read()) }),
    }),
  },
  {
    name: "service-slow",
    what: `${READERS} reads are under way, and one of ${INSTANCES.full} instances takes ${SLOW_MS} ms for each`,
    unit: "ms (p99)",
    better: "less",
    quickAlone: true,
    items: { full: 5_000, quick: 4 },
    rounds: 3,
    ...contest({
      delayMs: (index) => (index === 1 ? SLOW_MS : 0),
      caller: (client) => ({ ...RESTING, send: ({ items }) => tailLatency(client, items) }),
    }),
  },
  signalRow("SIGTERM"),
  // Moleculer takes half a minute to notice a killed instance.
  { ...signalRow("SIGKILL"), quickAlone: true },
  {
    name: "service-stream",
    what: "one stream of small objects from an async generator, read with for await",
    unit: "values a second",
    better: "more",
    items: { full: 100_000, quick: 50 },
    ...contest({
      peers: ["moleculer"],
      caller: (client) => ({ ...RESTING, send: ({ items }) => readStream(client, items) }),
    }),
  },
];
