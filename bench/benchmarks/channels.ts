// The sender does not await its broadcasts, so many frames share one write to a socket. The references write each frame by
// itself. In `channel-recovery`, the server's listen backlog is 4,096, because Node's default of 511 slows the reconnects.
//
// `channel-flood` runs ten kinds of flood, in one round whatever `--rounds` says. The console output and the JSON have the
// figures of each kind. Their bottlenecks:
//
// - Large frames: `ws` unmasks and checks each frame of 250 kB, also one that is then refused. Each accepted frame is scanned
//   and parsed. Lower values of `frameBytes`, `bytesPerSecond` and `largeBytesPerSecond` confine that cost.
// - Others: each join or presence update runs in one piece, and then 11 sockets are written. 20 connections cost most while
//   they connect and join.
import { FLOOD_SUMMARY } from "../channels/flood-summary.ts";
import type { ServerKind } from "../channels/servers.ts";
import type { Benchmark, Contestant, Part, Place } from "../contest.ts";

// The contestants are loaded late, because the workers of all other rows import this file too.

const CLIENTS = { full: 1_000, quick: 4 } as const;
const CHATTING = 100;
const TODOS = 1_000;
const CLIENT_PROCESSES = 2;
const BROADCAST_EVERY_MS = 100;

const SERVERS: Readonly<Record<ServerKind, readonly [name: string, does: string]>> = {
  rollcall: ["rollcall", "a channel of rollcall/channels over NATS, which validates each payload with zod"],
  history: ["rollcall", "a channel with history: true over NATS, saved in Redis"],
  ws: ["ws", "a plain NATS subscription that calls send() of each WebSocket with the same bytes"],
  plain: ["Socket.IO", "a room, over WebSockets, with @socket.io/redis-adapter"],
  streams: [
    "Socket.IO",
    "a room, over WebSockets, with @socket.io/redis-streams-adapter and connectionStateRecovery",
  ],
};

function contestants(
  ours: ServerKind,
  references: readonly ServerKind[],
  open: (place: Place, kind: ServerKind) => Promise<Part>,
): Pick<Benchmark, "ours" | "references"> {
  const contestant = (kind: ServerKind): Contestant => {
    const [name, does] = SERVERS[kind];
    return { name, does, open: (place) => open(place, kind) };
  };
  return { ours: contestant(ours), references: references.map(contestant) };
}

const COMMON = { servers: { redis: 1, leases: false }, family: "socket.io" } as const;

function deliveries(name: string, ours: ServerKind, references: readonly ServerKind[]): Benchmark {
  return {
    ...COMMON,
    name,
    what: `broadcasts of 140 bytes, one in a turn, to ${CLIENTS.full} WebSocket clients on two servers. The clients are in two further processes, and only count frames`,
    unit: "deliveries a second",
    better: "more",
    items: { full: 500, quick: 5 },
    unitsPerItem: CLIENTS.full,
    places: 4,
    quickPlaces: 2,
    ...contestants(ours, references, async (place, kind) => {
      const { deliveries } = await import("../channels/fan-out.ts");
      return deliveries(place, name, kind, CLIENTS[place.quick ? "quick" : "full"]);
    }),
  };
}

export const channelRows: readonly Benchmark[] = [
  deliveries("channel-deliveries", "rollcall", ["plain", "ws"]),
  deliveries("channel-history", "history", ["streams"]),
  {
    ...COMMON,
    name: "channel-memory",
    what: "heap and buffers of a server for each idle WebSocket client that has joined one room",
    unit: "bytes",
    better: "less",
    items: { full: 5_000, quick: 100 },
    places: 2,
    rounds: 3,
    ...contestants("rollcall", ["plain"], async (place, kind) =>
      (await import("../channels/fan-out.ts")).idleMemory(place, "channel-memory", kind),
    ),
  },
  {
    ...COMMON,
    name: "channel-recovery",
    what: "SIGKILL of the server that has all clients and owns their room's history, until each client has a broadcast from after the kill. An item is a client",
    unit: "ms",
    better: "less",
    items: CLIENTS,
    places: 1 + CLIENT_PROCESSES,
    rounds: 3,
    ours: {
      name: "rollcall",
      does: `clients of rollcall/channels/client, in ${CLIENT_PROCESSES} processes, move to a second server, which loads the history from Redis and broadcasts every ${BROADCAST_EVERY_MS} ms. Requests are the calls and reads that the history's new owner runs`,
      open: async (place) =>
        (await import("../channels/recovery.ts")).recovery(
          place,
          "channel-recovery",
          BROADCAST_EVERY_MS,
          CLIENT_PROCESSES,
        ),
    },
    references: [
      {
        name: "ws",
        does: "plain ws clients reconnect to a plain ws server, which sends the latest message and keeps broadcasting. There is no login, join or replay",
        open: async (place) =>
          (await import("../channels/plain-recovery.ts")).plainRecovery(
            place,
            "channel-recovery-ws",
            BROADCAST_EVERY_MS,
            CLIENT_PROCESSES,
          ),
      },
    ],
  },
  {
    ...COMMON,
    name: "channel-flood",
    what: `the p99 of ${CHATTING} chatting clients while one other floods the server, in the worst of several ways. An item is a millisecond of each way`,
    unit: "times the p99 without the flood",
    better: "less",
    items: { full: 15_000, quick: 20 },
    places: 4,
    maxRounds: 1,
    tableExtras: Object.values(FLOOD_SUMMARY),
    ours: {
      name: "rollcall",
      does: "default limits. Each client broadcasts five times a second to a room of ten with presence, and times the reply. The flooding client has a process of its own, is in one of the rooms, and reconnects when it is closed. As a control, each flood first goes to a sink for half as long: a plain ws server in another process, which reads all of it",
      open: async (place) =>
        (await import("../channels/flood.ts")).floodedChat(
          place,
          "channel-flood",
          place.quick ? CLIENTS.quick : CHATTING,
        ),
    },
    references: [],
  },
  {
    ...COMMON,
    name: "channel-patch",
    what: `what a client of a live object receives when one of ${TODOS} todos is ticked`,
    unit: "bytes per client",
    better: "less",
    items: { full: 100, quick: 2 },
    places: 1,
    rounds: 1,
    ours: {
      name: "rollcall",
      does: "a live route whose read returns the whole list. WebSocket frame headers count",
      open: async (place) => (await import("../channels/todos.ts")).ticks(place, TODOS),
    },
    references: [],
  },
];
