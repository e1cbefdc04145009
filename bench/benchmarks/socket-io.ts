// Four processes each have a real `Server` for every adapter: Rollcall's, `@socket.io/redis-adapter` plain and sharded, and
// `@socket.io/redis-streams-adapter`. Except in `socket-io-all` and `socket-io-bursts`, their transport only counts encoded
// packets, so that the adapter is the bottleneck. One more socket on each server receives a marker at the end of a round.
//
// Recovery is off, and options that the report does not name have their defaults. Except in `socket-io-all`, a sender is paced
// as in `socket-io-rooms`. With the in-memory adapter, one server has all sockets, and there is no bus. It works on one core,
// while the others can use several, so it is no limit for the rows with real WebSockets.
//
// Bottlenecks:
//
// - `socket-io-rooms`: processor time of the servers.
// - `socket-io-all`: one system call for each client, with every adapter. Rollcall's also sends each server a numbered frame of
//   its own, which that server acknowledges, where the others publish once.
// - `socket-io-bursts`: system calls. Rollcall's adapter writes a socket's queued packets with one, and the others with one for
//   each.
// - `socket-io-fetch`: one round trip to the room's server.
// - `socket-io-joins`: announcing each change to three servers. For the plain Redis adapter and the Streams adapter, a join is
//   local.
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import type { Socket } from "socket.io";
import { answer, ask } from "../channels/requests.ts";
import type { Benchmark, Contestant, Findings, Part, Place } from "../contest.ts";
import { Arrivals, until } from "../measuring/arrivals.ts";
import { processorMs, processorMsOf } from "../measuring/event-loop.ts";
import { oneByOne, P99 } from "../measuring/latency.ts";
import { percentile } from "../results/statistics.ts";
import type { AdapterKind } from "../socket-io/adapters.ts";
import type { BenchServer } from "../socket-io/server.ts";

const SERVERS = 4;
const QUICK_SERVERS = 2;
const ROOMS = { full: 1_000, quick: 5 } as const;
const ROOM_SIZE = 2;
/** On each server, in the row of emits to everybody. */
const WEB_SOCKETS = { full: 25, quick: 2 } as const;
const PER_TURN = 100;
/** Low enough that an emit has usually reached all clients before the next one. */
const STEADY_PER_SECOND = 100;
/** Receivers report their progress after this many emits. */
const REPORT_EVERY = 1_000;
/** How many emits the sender may be ahead of the slowest receiver. The Streams adapter keeps only 10,000. */
const AHEAD = 4_000;
/** In the row of joins: the sockets, and how many joins later a room is left. */
const CHURN = { sockets: 10, rooms: 1_000 } as const;
const MESSAGE = { user: "ann", sentAt: 1_700_000_000_000, text: "a".repeat(100) };
const SENT_AT = /"sentAt":(\d+)/;

export const LATENCY = "median latency, µs";

const REDIS = "over ioredis, with one write per turn";
const ADAPTERS: Readonly<Record<AdapterKind, readonly [name: string, does: string]>> = {
  rollcall: ["rollcall", "createAdapter(node) over NATS"],
  plain: [
    "Redis adapter",
    `createAdapter() of @socket.io/redis-adapter with publishOnSpecificResponseChannel, ${REDIS}`,
  ],
  sharded: ["sharded Redis adapter", `createShardedAdapter() of @socket.io/redis-adapter, ${REDIS}`],
  streams: ["Redis Streams adapter", `@socket.io/redis-streams-adapter with onlyPlaintext, ${REDIS}`],
  memory: ["in-memory adapter", "one server that has all sockets, and no bus: the limit"],
};

/** One contestant in one process. */
interface Site {
  readonly server: BenchServer;
  readonly place: Place;
  /** Unique to the row and the contestant. */
  readonly subject: string;
  /** The process that has the sockets of a server. With the in-memory adapter, the sender has all. */
  hostOf(server: number): number;
}

/** Connects sockets, and returns what a round does. The sender's `send` is followed by a marker. */
type Workload = (site: Site) => Promise<Partial<Part>>;

const IDLE: Part = { async prepare() {}, async send() {}, async arrived() {}, async clear() {} };

function contestant(row: string, kind: AdapterKind, workload: Workload): Contestant {
  const [name, does] = ADAPTERS[kind];
  return {
    name,
    does,
    async open(place) {
      const subject = `${row}.${kind}`;
      const hostOf = (index: number): number => (kind === "memory" ? 0 : index);
      if (place.index > lastServer(place))
        return webSocketClients({ place, subject, hostOf }, workload === steadyEmits);
      if (kind === "memory" && place.index > 0) return IDLE;
      // Loaded late, because the workers of all other rows import this file too.
      const { BenchServer } = await import("../socket-io/server.ts");
      const server = await BenchServer.open(kind, place, row);
      const part = { ...IDLE, ...(await workload({ server, place, subject, hostOf })) };
      await server.ready(place.index === 0);
      return {
        ...part,
        prepare(round) {
          server.stopGreeting();
          return part.prepare(round);
        },
        async send(round) {
          const findings = (await part.send(round)) ?? {};
          server.mark(round.number);
          return findings;
        },
        // A server without members must not still be reading during the next contestant's round.
        clear: ({ number }) => server.marked(number),
      };
    },
  };
}

/** Puts `ROOM_SIZE` sockets into each room on that server. Returns the rooms. */
async function fillRooms({ hostOf, place, server }: Site, on: number, onEvent: () => void) {
  const rooms = Array.from({ length: ROOMS[place.quick ? "quick" : "full"] }, (_, index) => `room:${index}`);
  if (hostOf(on) !== place.index) return rooms;
  for (const room of rooms)
    for (let member = 0; member < ROOM_SIZE; member += 1) await server.connect(room, onEvent);
  return rooms;
}

const lastServer = ({ quick }: Place): number => (quick ? QUICK_SERVERS : SERVERS) - 1;

/** @param to the server that has the rooms */
function emits(to: number): Workload {
  return async (site) => {
    const { connection, index } = site.place;
    const arrivals = new Arrivals();
    let received = 0;
    const rooms = await fillRooms(site, to, () => {
      arrivals.add();
      received += 1;
      if (index > 0 && received % (REPORT_EVERY * ROOM_SIZE) === 0)
        connection.publish(site.subject, String(received / ROOM_SIZE));
    });
    // Over all rounds.
    let confirmed = 0;
    let onProgress = (): void => {};
    if (index === 0) {
      connection.subscribe(site.subject, {
        callback(_error, message) {
          confirmed = message.json<number>();
          onProgress();
        },
      });
      await connection.flush();
    }
    const { io } = site.server;
    let sent = 0;
    return {
      prepare: async ({ items }) => arrivals.expect(items * ROOM_SIZE),
      async send({ items }) {
        for (let item = 0; item < items; item += 1) {
          io.to(rooms[item % rooms.length] ?? "").emit("message", MESSAGE);
          sent += 1;
          if (sent % PER_TURN > 0) continue;
          await nextTurn();
          while (site.hostOf(to) > 0 && sent - confirmed >= AHEAD)
            await new Promise<void>((resolve) => (onProgress = resolve));
        }
      },
      arrived: async () => (site.hostOf(to) === index ? arrivals.completion : undefined),
    };
  };
}

async function serveClients({ place, server, subject }: Site): Promise<void> {
  const port = await server.listen();
  answer(place, `${subject}.port.${place.index}`, () => port);
}

/**
 * Emits at a fixed rate. In a loop at full speed, an adapter that delivers later gets its work in clumps, which cost less than single
 * emits do.
 */
const steadyEmits: Workload = async (site) => {
  const { place, server, subject } = site;
  await serveClients(site);
  answer(place, `${subject}.processorMs.${place.index}`, processorMs);
  const serversMs = async (): Promise<number> => {
    const servers = Array.from({ length: lastServer(place) + 1 }, (_, index) => index);
    const each = servers.map((index) => ask<number>(place, `${subject}.processorMs.${index}`));
    return (await Promise.all(each)).reduce((sum, ms) => sum + ms);
  };
  let sent = 0;
  return {
    async send({ items, number }) {
      const before = { serversMs: await serversMs(), brokersMs: processorMsOf(place.serverPids) };
      const beganMs = performance.now();
      for (let item = 0; item < items; item += 1) {
        const waitMs = beganMs + (item * 1_000) / STEADY_PER_SECOND - performance.now();
        // The warm-up is not paced, so that it can be long enough for the compiler.
        await (number === 0 ? nextTurn() : sleep(Math.max(0, waitMs)));
        server.io.emit("message", { ...MESSAGE, sentAt: nowMicroseconds() });
      }
      sent += items;
      const latencies = await ask<Findings["extras"]>(place, `${subject}.received`, sent);
      const brokersUs = ((processorMsOf(place.serverPids) - before.brokersMs) * 1_000) / items;
      const serversUs = (((await serversMs()) - before.serversMs) * 1_000) / items;
      return {
        figure: serversUs + brokersUs,
        extras: { ...latencies, "processor time of NATS and Redis, µs": brokersUs },
      };
    },
  };
};

const bursts: Workload = async (site) => {
  const { place, server, subject } = site;
  await serveClients(site);
  let sent = 0;
  return {
    async send({ items }) {
      for (let item = 1; item <= items; item += 1) {
        server.io.emit("message", MESSAGE);
        sent += 1;
        if (item % PER_TURN === 0) await nextTurn();
        if (item % AHEAD === 0 || item === items) await ask(place, `${subject}.received`, sent);
      }
    },
  };
};

/** The same in every process of the machine. */
const nowMicroseconds = (): number => Number(process.hrtime.bigint() / 1_000n);

/** The clients of `steadyEmits` and `bursts`, in the place after the servers. */
async function webSocketClients(
  { hostOf, place, subject }: Omit<Site, "server">,
  isTimed: boolean,
): Promise<Part> {
  const { Crowd, PROTOCOLS } = await import("../channels/crowd.ts");
  const servers = lastServer(place) + 1;
  const each = WEB_SOCKETS[place.quick ? "quick" : "full"];
  let frames = 0;
  const tookUs: number[] = [];
  const crowd = new Crowd(PROTOCOLS.plain, (_bytes, frame) => {
    frames += 1;
    if (isTimed) tookUs.push(nowMicroseconds() - Number(SENT_AT.exec(frame.toString())?.[1]));
  });
  place.keep(crowd);
  answer<number>(place, `${subject}.received`, async (sent) => {
    await until(() => frames === sent * servers * each);
    const all = tookUs.splice(0);
    return isTimed ? { [LATENCY]: percentile(all, 0.5), [P99]: percentile(all, 0.99) } : undefined;
  });
  for (let server = 0; server < servers; server += 1)
    await crowd.connect(await ask(place, `${subject}.port.${hostOf(server)}`), each);
  return IDLE;
}

const bytes: Workload = async (site) => {
  const { place, server } = site;
  const part = await emits(lastServer(place) - 1)(site);
  if (place.index !== lastServer(place)) return part;
  let before = 0;
  return {
    async prepare() {
      before = server.backend.bytesRead();
    },
    async arrived({ items, number }) {
      await server.marked(number);
      return { figure: Math.round((server.backend.bytesRead() - before) / items) };
    },
  };
};

const fetches: Workload = async (site) => {
  const rooms = await fillRooms(site, 1, () => {});
  const fetch = async (item: number): Promise<void> => {
    const { length } = await site.server.io.in(rooms[item % rooms.length] ?? "").fetchSockets();
    if (length !== ROOM_SIZE) throw new Error(`${length} sockets of ${ROOM_SIZE}`);
  };
  return { send: ({ items }) => oneByOne(items, fetch) };
};

const joins: Workload = async ({ place, server }) => {
  const sockets: Socket[] = [];
  while (place.index === 0 && sockets.length < CHURN.sockets)
    sockets.push(await server.connect("lobby", () => {}));
  return {
    async send({ items, number }) {
      // A room is left in a later turn, so that its join and leave cannot cancel out.
      const lag = Math.min(CHURN.rooms, items);
      for (let step = 0; step < items + lag; step += 1) {
        const left = step - lag;
        if (step < items) void sockets[step % sockets.length]?.join(`room:${number}:${step}`);
        if (left >= 0) void sockets[left % sockets.length]?.leave(`room:${number}:${left}`);
        if (step % PER_TURN === PER_TURN - 1) await nextTurn();
      }
      await server.backend.subscribed?.();
    },
    arrived: ({ number }) => server.marked(number),
  };
};

type Description = Omit<Benchmark, "ours" | "references">;

function row(
  description: Description,
  workload: Workload,
  limit: readonly AdapterKind[] = ["memory"],
): Benchmark {
  const redis = ["plain", "sharded", "streams"] as const;
  return {
    places: SERVERS,
    quickPlaces: QUICK_SERVERS,
    ...description,
    servers: { redis: 1, leases: false },
    family: "socket.io",
    rivals: redis.length,
    ours: contestant(description.name, "rollcall", workload),
    references: [...redis, ...limit].map((kind) => contestant(description.name, kind, workload)),
  };
}

const EMITS = { unit: "emits a second", better: "more" } as const;
const WITH_CLIENTS = { places: SERVERS + 1, quickPlaces: QUICK_SERVERS + 1 };
const PACING = `${PER_TURN} in a turn, and at most ${AHEAD} ahead of the slowest receiver`;

export const socketIoRows: readonly Benchmark[] = [
  row(
    {
      ...EMITS,
      name: "socket-io-rooms",
      what: `emits of an object with 100 characters of text into ${ROOMS.full} rooms of ${ROOM_SIZE} sockets on one other of ${SERVERS} servers, ${PACING}`,
      items: { full: 60_000, quick: 20 },
    },
    emits(1),
  ),
  row(
    {
      ...WITH_CLIENTS,
      name: "socket-io-all",
      what: `the emits of socket-io-rooms to everybody, with ${WEB_SOCKETS.full} WebSockets on each of ${SERVERS} servers, ${STEADY_PER_SECOND} a second. The clients are in a further process. The processor time is that of the servers, NATS and Redis, and a latency lasts from the emit until one client has it`,
      unit: "µs of processor time per emit",
      better: "less",
      items: { full: 100, quick: 4 },
      warmUpFactor: 8,
      rounds: 4,
    },
    steadyEmits,
    [],
  ),
  row(
    {
      ...EMITS,
      ...WITH_CLIENTS,
      name: "socket-io-bursts",
      what: `as socket-io-all, but at full speed, with ${PER_TURN} emits in a turn`,
      items: { full: 1_500, quick: 20 },
    },
    bursts,
  ),
  row(
    {
      name: "socket-io-bytes",
      what: "what a server without members reads from NATS or Redis during emits into rooms, in whole bytes. Heartbeats count too",
      unit: "bytes per emit",
      better: "less",
      items: { full: 30_000, quick: 20 },
      rounds: 3,
    },
    bytes,
    [],
  ),
  row(
    {
      name: "socket-io-fetch",
      what: `fetchSockets() of a room of ${ROOM_SIZE} sockets on one other of ${SERVERS} servers, one after the other`,
      unit: "µs (p50)",
      better: "less",
      items: { full: 2_000, quick: 3 },
    },
    fetches,
  ),
  row(
    {
      name: "socket-io-joins",
      what: `sockets join a new room and leave it ${CHURN.rooms} joins later, without await, until an emit behind them has reached all ${SERVERS} servers`,
      unit: "joins and leaves a second",
      better: "more",
      items: { full: 50_000, quick: 20 },
      unitsPerItem: 2,
    },
    joins,
  ),
];
