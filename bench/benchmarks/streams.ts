import { randomBytes, randomInt } from "node:crypto";
import { readFileSync } from "node:fs";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { natsBus, startNode } from "../../src/index.ts";
import type { Benchmark, Contestant, Findings, Part, Place } from "../contest.ts";
import { measureCost } from "../measuring/cost.ts";
import { values } from "../services/system.ts";
import { startDistantLink } from "../streams/distant-link.ts";
import { moleculer } from "../streams/moleculer.ts";
import { resumableStream } from "../streams/resumable-stream.ts";
import { serviceStreams, streams } from "../streams/rollcall.ts";
import { answer, ask, type OpenStream, type Source, type StreamSystem } from "../streams/system.ts";

const STREAMS = 100;
const TOKEN = " token";
const TOKEN_MS = 20;
const CHUNK_BYTES = 64 * 1024;
const ROUND_TRIP_MS = 20;
const DISTANT_ROW = "stream-file-distant";
const MICROSECONDS_PER_TICK = 10_000;

const RESTING: Part = { async prepare() {}, async send() {}, async arrived() {}, async clear() {} };

interface Entrant extends Omit<Contestant, "open"> {
  readonly system: StreamSystem;
}

/** The first place reads, the second produces, and a third runs the link of a distant reader. */
interface Scenario {
  readonly source: Source;
  readonly isDistant?: boolean;
  read(open: OpenStream, items: number, otherPids: readonly number[]): Promise<Findings> | Promise<void>;
}

const OURS: Entrant = {
  name: "rollcall",
  does: "a call spawns a stream and registers a name for it, and the caller reads that name, with all defaults",
  system: streams,
};

function contest({ source, isDistant = false, read }: Scenario, peer: Entrant) {
  const contestant = ({ system, ...description }: Entrant, index: number): Contestant => ({
    ...description,
    async open(place) {
      const [pidSubject, linkSubject] = [`pid.${index}`, `link.${index}`];
      if (place.index === 1) {
        await system.produce(place, source);
        await answer(place, pidSubject, async () => String(process.pid));
      }
      if (place.index === 2) await answer(place, linkSubject, () => startDistantLink(place, ROUND_TRIP_MS));
      if (place.index > 0) return RESTING;
      let open: OpenStream;
      let pids: readonly number[];
      return {
        ...RESTING,
        // Only now are the other places sure to answer.
        async prepare() {
          open ??= await system.connect(
            isDistant ? await behind(await ask(place, linkSubject), place, system) : place,
          );
          pids ??= [Number(await ask(place, pidSubject)), ...place.serverPids];
        },
        // A quick run also works where there is no /proc.
        send: ({ items }) => read(open, items, place.quick && process.platform !== "linux" ? [] : pids),
      };
    },
  });
  return { places: isDistant ? 3 : 2, ours: contestant(OURS, 0), references: [contestant(peer, 1)] };
}

async function behind(url: string, place: Place, system: StreamSystem): Promise<Place> {
  if (system !== streams) return { ...place, url };
  const node = await startNode({
    cluster: `bench-${DISTANT_ROW}`,
    name: "distant",
    bus: natsBus({ servers: url }),
  });
  return { ...place, url, node: place.keep(node) };
}

/** Each stream has its own phase, as independent answers do. Tokens that came in step would share their writes. */
async function* tokens(count: number): AsyncGenerator<string> {
  const beganMs = performance.now() + randomInt(TOKEN_MS);
  for (let index = 1; index <= count; index += 1)
    yield await sleep(Math.max(1, Math.round(beganMs + index * TOKEN_MS - performance.now())), TOKEN);
}

/** One chunk in each turn of the event loop, as from a file, but without the cost of reading one. */
async function* chunks(count: number): AsyncGenerator<Buffer> {
  const chunk = randomBytes(CHUNK_BYTES);
  for (let index = 0; index < count; index += 1) yield await nextTurn(chunk);
}

/** Counts characters or bytes where items have a length, because a peer may join items. */
async function readAll(open: OpenStream, count: number, itemLength = 1): Promise<void> {
  let length = 0;
  for await (const item of await open(count)) length += (item as { length?: number }).length ?? 1;
  if (length !== count * itemLength)
    throw new Error(`the stream had ${length / itemLength} items instead of ${count}`);
}

function cpuMicrosecondsOf(pids: readonly number[]): number {
  let ticks = 0;
  for (const pid of pids) {
    const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
    const [user, system] = stat.slice(stat.lastIndexOf(")")).split(" ").slice(12);
    ticks += Number(user) + Number(system);
  }
  return ticks * MICROSECONDS_PER_TICK;
}

async function readTokens(open: OpenStream, items: number, otherPids: readonly number[]): Promise<Findings> {
  const count = Math.ceil(items / STREAMS);
  const before = cpuMicrosecondsOf(otherPids);
  const ownCost = measureCost(false);
  await Promise.all(Array.from({ length: STREAMS }, () => readAll(open, count, TOKEN.length)));
  return { figure: (ownCost().cpuMicroseconds + cpuMicrosecondsOf(otherPids) - before) / (count * STREAMS) };
}

function fileRow(isDistant: boolean) {
  return {
    unit: "MB a second",
    better: "more",
    unitsPerItem: CHUNK_BYTES / 1e6,
    rounds: 5,
    quickAlone: true,
    packages: ["cbor-x@1.6.9"],
    // Moleculer's producer does not wait for its reader, which the server would cut off as a slow consumer.
    servers: { natsConfig: "max_pending: 1GB" },
    ...contest(
      { source: chunks, isDistant, read: (open, items) => readAll(open, items, CHUNK_BYTES) },
      {
        name: "Moleculer",
        does: "an action that returns a stream, over the NATS transporter with CBOR. It has no backpressure",
        system: moleculer,
      },
    ),
  } as const;
}

export const streamRows: readonly Benchmark[] = [
  {
    name: "stream-tokens",
    what: `${STREAMS} streams of ${1_000 / TOKEN_MS} tokens a second, read in another process. The time is that of both processes and the servers. It needs Linux`,
    unit: "µs of processor time per token",
    better: "less",
    items: { full: 12_500, quick: STREAMS },
    rounds: 3,
    quickAlone: true,
    packages: ["resumable-stream@2.2.13", "@redis/client@5.12.5"],
    servers: { redis: 1, leases: false },
    ...contest(
      { source: tokens, read: readTokens },
      {
        name: "resumable-stream",
        does: "on Redis, a request calls createNewResumableStream(), and the caller reads resumeExistingStream(). Each process has one node-redis client that publishes and one that subscribes",
        system: resumableStream,
      },
    ),
  },
  {
    name: "stream-file",
    what: "one stream of Buffers of 64 KiB, read in another process",
    items: { full: 4_000, quick: 4 },
    ...fileRow(false),
  },
  {
    name: DISTANT_ROW,
    what: `as stream-file, through a proxy that adds a round trip of ${ROUND_TRIP_MS} ms between the reader and NATS`,
    items: { full: 500, quick: 4 },
    ...fileRow(true),
  },
  {
    name: "stream-values",
    what: "one stream of the small objects of service-stream, read in another process",
    unit: "values a second",
    better: "more",
    items: { full: 100_000, quick: 50 },
    rounds: 3,
    ...contest(
      { source: values, read: (open, items) => readAll(open, items) },
      {
        name: "a service's stream",
        does: "a method in `streams` of a Rollcall service, with all defaults",
        system: serviceStreams(values),
      },
    ),
  },
];
