import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as pause } from "node:timers/promises";
import { WebSocket, WebSocketServer } from "ws";
import { z } from "zod";
import { createChannels } from "../../src/channels.ts";
import { heapBytes } from "../benchmarks/memory.ts";
import type { Findings, Part, Place, Round } from "../contest.ts";
import { percentile } from "../results/statistics.ts";
import { IDLE } from "./fan-out.ts";
import { FLOOD_SUMMARY } from "./flood-summary.ts";
import { answer, ask } from "./requests.ts";
import { listen } from "./rooms.ts";

const ROOMS = 10;
const SAY_EVERY_MS = 200;
/** The default of `limits.eventsPerSecond`. */
const SEND_EVERY_MS = 10;
const WARM_UP_MS = 2_000;
/** A control has no bursts or debts, so it needs less time than its flood. */
const CONTROL_SHARE = 0.5;
const MIB = 2 ** 20;

const frameOf = (event: string, payload: object, topic = "room:0"): string =>
  JSON.stringify(["1", "2", topic, event, payload]);
const JOIN = frameOf("phx_join", {});

interface Flood {
  readonly connections?: number;
  /** Called every `SEND_EVERY_MS` for each open connection. */
  send(socket: WebSocket): void;
}

function sending(frame: string | Buffer, times = 1): Flood {
  const bytes = Buffer.from(frame);
  return {
    send(socket) {
      for (let sent = 0; sent < times; sent += 1) socket.send(bytes, { binary: typeof frame !== "string" });
    },
  };
}

const FLOODS: Readonly<Record<string, () => Flood>> = {
  "invalid arrays": () => sending(frameOf("tag", { tags: Array(120_000).fill(0) })),
  "valid arrays": () => sending(frameOf("tag", { tags: [], ignored: Array(80_000).fill([]) })),
  "long strings": () => sending(frameOf("tag", { tags: ["a".repeat(250_000)] })),
  "small events": () => sending(frameOf("tag", { tags: [] }), 100),
  "binary frames": () => sending(Buffer.alloc(250_000)),
  pings: () => ({ send: (socket) => Array.from({ length: 100 }, () => socket.ping()) }),
  joins: () => sending(JOIN),
  "presence updates": () => sending(frameOf("status", { text: "a".repeat(100) })),
  renewals: () => sending(frameOf("renew", { token: "renewals" }, "phoenix"), 5),
  "20 connections": () => ({ ...sending(frameOf("tag", { tags: [] })), connections: 20 }),
};

/** The first place serves, the second has the clients that chat, the third has the one that floods, and the fourth is a sink. */
export async function floodedChat(place: Place, row: string, clients: number): Promise<Part> {
  if (place.index === 0) return serve(place, row);
  if (place.index === 1) await openChat(place, row, await ask<number>(place, `${row}.port`), clients);
  else if (place.index === 2)
    answer<[number, string, number]>(place, `${row}.flood`, ([port, name, ms]) => flood(port, name, ms));
  else await openSink(place, row);
  return IDLE;
}

/** A flood at this server shows what the chat loses only by sharing the machine with the flooding process and a reader. */
async function openSink(place: Place, row: string): Promise<void> {
  const http = createServer();
  const server = new WebSocketServer({ server: http });
  server.on("connection", (socket) => socket.on("error", () => {}));
  const port = await listen(http);
  answer(place, `${row}.sink`, () => port);
  place.keep({
    async [Symbol.asyncDispose]() {
      for (const socket of server.clients) socket.terminate();
      http.close();
    },
  });
}

async function serve(place: Place, row: string): Promise<Part> {
  const http = createServer();
  const Text = z.object({ text: z.string().max(1_000) });
  const app = createChannels(place.node, {
    name: row,
    connect: ({ token = "" }) => ({ id: token, expiresMs: Date.now() + 3_600_000 }),
    // The refusals are expected.
    logger: { debug() {}, info() {}, warn() {}, error: console.error },
  })
    .channel("room:*", {
      presence: true,
      join: () => true,
      accepts: { say: Text, status: Text, tag: z.object({ tags: z.array(z.string()).max(10) }) },
      emits: { said: Text },
      on: {
        say: (line, { broadcast }) => broadcast("said", line),
        status: (meta, { track }) => track(meta),
        tag() {},
      },
    })
    .attach(http);
  const port = await listen(http);
  answer(place, `${row}.port`, () => port);
  place.keep({
    async [Symbol.asyncDispose]() {
      await app.close();
      http.close();
    },
  });
  return { ...IDLE, send: (round) => measureRound(place, row, port, round) };
}

async function measureRound(place: Place, row: string, port: number, round: Round): Promise<Findings> {
  const floodMs = round.number === 0 ? Math.min(round.items, WARM_UP_MS) : round.items;
  const sinkPort = await ask<number>(place, `${row}.sink`);
  const beforeBytes = heapBytes();
  let peakBytes = 0;
  const sampling = setInterval(() => {
    peakBytes = Math.max(peakBytes, process.memoryUsage.rss());
  }, 100);
  const extras: Record<string, number> = {};
  const chat = async (ms: number, target?: readonly [port: number, name: string]): Promise<number> => {
    const flooding = target === undefined ? undefined : ask(place, `${row}.flood`, [...target, ms]);
    const [p99Ms] = await Promise.all([ask<number>(place, `${row}.chat`, ms), flooding]);
    return p99Ms;
  };
  const measure = async (label: string, name?: string): Promise<number> => {
    const before = process.cpuUsage();
    const p99Ms = await chat(floodMs, name === undefined ? undefined : [port, name]);
    const { system, user } = process.cpuUsage(before);
    extras[`server's CPU ${label}, %`] = (system + user) / floodMs / 10;
    return p99Ms;
  };
  const aloneMs = await measure("without a flood");
  let [worstMs, worstToControl] = [0, 0];
  // The warm-up has no floods, whose debts the users would take into the next round.
  for (const name of round.number === 0 ? [] : Object.keys(FLOODS)) {
    const controlMs = await chat(floodMs * CONTROL_SHARE, [sinkPort, name]);
    const p99Ms = await measure(`with ${name}`, name);
    extras[`p99 with ${name}, ms`] = p99Ms;
    extras[`p99 with ${name} at the sink, ms`] = controlMs;
    worstMs = Math.max(worstMs, p99Ms);
    worstToControl = Math.max(worstToControl, p99Ms / controlMs);
  }
  clearInterval(sampling);
  extras[FLOOD_SUMMARY.alone] = aloneMs;
  extras[FLOOD_SUMMARY.worst] = worstMs;
  extras[FLOOD_SUMMARY.toControl] = worstToControl;
  extras[FLOOD_SUMMARY.peak] = peakBytes / MIB;
  extras[FLOOD_SUMMARY.growth] = Math.max(0, heapBytes() - beforeBytes) / MIB;
  return { figure: worstMs / aloneMs, extras };
}

function socketOf(port: number, user: string): WebSocket {
  return new WebSocket(`ws://127.0.0.1:${port}/socket/websocket?vsn=2.1.0&token=${encodeURIComponent(user)}`);
}

async function openChat(place: Place, row: string, port: number, clients: number): Promise<void> {
  const says: (() => Promise<number>)[] = [];
  for (let index = 0; index < clients; index += 1) {
    const socket = socketOf(port, `user-${index}`);
    place.keep({ [Symbol.asyncDispose]: async () => socket.terminate() });
    await once(socket, "open");
    const waiting: (() => void)[] = [];
    socket.on("message", (data: Buffer) => {
      if (data.includes('"status":"error"')) throw new Error(`a chatting client was refused: ${data}`);
      if (data.includes('"phx_reply"')) waiting.shift()?.();
    });
    const push = (event: string, payload: object): Promise<number> =>
      new Promise((resolve) => {
        const startMs = performance.now();
        waiting.push(() => resolve(performance.now() - startMs));
        socket.send(frameOf(event, payload, `room:${index % ROOMS}`));
      });
    await push("phx_join", {});
    says.push(() => push("say", { text: "a".repeat(100) }));
  }
  // No client waits for its reply before it sends again, so a stall counts for every message that it delays.
  answer<number>(place, `${row}.chat`, async (ms) => {
    const times: Promise<number>[] = [];
    const endMs = performance.now() + ms;
    do {
      for (const say of says) {
        times.push(say());
        await pause(Math.min(ms, SAY_EVERY_MS) / clients);
      }
    } while (performance.now() < endMs);
    return percentile(await Promise.all(times), 0.99);
  });
}

/** Each flood has its own user. It reconnects at once whenever the server closes it. */
async function flood(port: number, name: string, ms: number): Promise<void> {
  const { connections = 1, send } = FLOODS[name]?.() ?? { send() {} };
  const open = (): WebSocket => {
    const socket = socketOf(port, name).on("error", () => {});
    return socket.once("open", () => socket.send(JOIN));
  };
  const sockets = Array.from({ length: connections }, open);
  for (const endMs = performance.now() + ms; performance.now() < endMs; await pause(SEND_EVERY_MS))
    for (const [index, socket] of sockets.entries()) {
      if (socket.readyState === WebSocket.OPEN && socket.bufferedAmount < MIB) send(socket);
      if (socket.readyState < WebSocket.CLOSING) continue;
      socket.terminate();
      sockets[index] = open();
    }
  for (const socket of sockets) socket.terminate();
}
