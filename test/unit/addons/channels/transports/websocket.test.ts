import { AsyncLocalStorage } from "node:async_hooks";
import { EventEmitter } from "node:events";
import { Duplex } from "node:stream";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import type { WebSocket } from "ws";
import type { ClientConnection } from "../../../../../src/addons/channels/connection.ts";
import { checkLimits } from "../../../../../src/addons/channels/limits/limits.ts";
import {
  WebSocketGroup,
  WebSocketTransport,
} from "../../../../../src/addons/channels/transports/websocket.ts";
import { realClock } from "../../../../../src/kernel/time/real-clock.ts";
import { fakeRealClock } from "../../../../support/clocks/fake-real-clock.ts";

/** A fake WebSocket whose client answers a close frame. The server sees the answer only while it is reading. */
class FakeWebSocket extends EventEmitter {
  readonly OPEN = 1;
  readyState = 1;
  readonly written: Buffer[] = [];
  /** The number of frames in each write. */
  readonly writes: number[] = [];
  readonly socket = new Duplex({
    read() {},
    writev: (chunks, done) => {
      this.writes.push(chunks.length);
      this.written.push(...chunks.map(({ chunk }) => chunk));
      done();
    },
  });
  bufferedAmount = 0;
  isPaused = false;
  isTerminated = false;
  code: number | undefined;

  pause(): void {
    this.isPaused = true;
  }

  resume(): void {
    this.isPaused = false;
  }

  close(code: number): void {
    this.code = code;
    queueMicrotask(() => this.isPaused || this.emit("close"));
  }

  pong(data: Buffer, _mask: boolean, written: () => void): void {
    this.socket.write(data, written);
  }

  terminate(): void {
    this.isTerminated = true;
    this.emit("close");
  }
}

let webSocket: FakeWebSocket;
let transport: WebSocketTransport;
let connection: {
  frames: { isPaused: boolean; countExcess(frames: number): void };
  close(cause: string): void;
  closed(): void;
};
let excess: number;
let closes: string[];

beforeEach(() => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "setImmediate", "performance"] });
  fakeRealClock();
  closes = [];
  excess = 0;
  webSocket = new FakeWebSocket();
  const group = new WebSocketGroup(checkLimits({ idleMs: 1_000, closeMs: 100, outboundBytes: 8_192 }));
  transport = new WebSocketTransport(webSocket as unknown as WebSocket, webSocket.socket, group);
  connection = {
    frames: { isPaused: false, countExcess: (frames) => (excess += frames) },
    close: (cause) => closes.push(cause),
    closed() {},
  };
  transport.serve(connection as ClientConnection);
});

afterEach(() => {
  vi.useRealTimers();
});

test("WebSocket frames from one event loop turn are sent in one write", () => {
  for (const frame of ["a", "b", "c"]) transport.send(frame);
  expect(webSocket.writes).toEqual([]);
  vi.advanceTimersByTime(1);
  expect(webSocket.writes).toEqual([3]);
});

test.each([
  [125, "817d"],
  [126, "817e007e"],
  [65_535, "817effff"],
  [65_536, "817f0000000000010000"],
])("a WebSocket text frame of %i bytes has the correct length header", (bytes, header) => {
  const text = `é${"a".repeat(bytes - 2)}`;
  transport.send(text);
  transport.send(Buffer.from(text));
  transport.flush();
  const expected = header + Buffer.from(text).toString("hex");
  expect(webSocket.written.map((frame) => frame.toString("hex"))).toEqual([expected, expected]);
});

test("no frame is written to a WebSocket that is closing", () => {
  webSocket.readyState = 2;
  transport.send("late");
  transport.flush();
  expect(webSocket.written).toEqual([]);
});

/** Sends a frame to each of 100 WebSockets, whose writes take 0.25 ms each. Turns of the event loop run only when asked. */
function broadcastToCrowd() {
  let nowMs = 0;
  const due: (() => void)[] = [];
  vi.spyOn(realClock as Required<typeof realClock>, "monotonicMs").mockImplementation(() => nowMs);
  vi.spyOn(realClock, "endOfTurn").mockImplementation((run) => void due.push(run));
  const after = vi.spyOn(realClock, "after");
  const group = new WebSocketGroup(checkLimits({}));
  const written: number[] = [];
  const open = (index: number) => {
    const client = new FakeWebSocket();
    client.socket._writev = (_chunks, done) => {
      nowMs += 0.25;
      written.push(index);
      done();
    };
    const each = new WebSocketTransport(client as unknown as WebSocket, client.socket, group);
    each.serve({ ...connection, receive: () => each.send("reply") } as unknown as ClientConnection);
    return { client, each };
  };
  const crowd = Array.from({ length: 100 }, (_, index) => open(index));
  /** Returns the sockets that were written. */
  const endTurn = (otherWorkMs = 0): number[] => {
    nowMs += otherWorkMs;
    for (const run of due.splice(0)) run();
    return written.splice(0);
  };
  for (const { each } of crowd) each.send("broadcast");
  return { after, crowd, open, endTurn, first: endTurn() };
}

test("a broadcast to many WebSockets is written over many turns of the event loop", () => {
  const { endTurn, first } = broadcastToCrowd();
  const turns = [first, ...Array.from({ length: 30 }, () => endTurn())];
  expect(Math.max(...turns.map(({ length }) => length))).toBe(5);
  expect(turns.flat()).toEqual([...Array(100).keys()]);
});

test("a busy server spends less time writing broadcasts while a new WebSocket is connecting", () => {
  const { endTurn, open } = broadcastToCrowd();
  expect(endTurn(4)).toHaveLength(17);
  open(100);
  expect(endTurn(4)).toHaveLength(1);
  expect(endTurn(4)).toHaveLength(17);
});

test("the server writes broadcasts less often for a short time after many WebSockets connect", () => {
  const { after, crowd, endTurn } = broadcastToCrowd();
  const pauseAfterRound = (): number | undefined => {
    while (endTurn().length > 0);
    for (const { each } of crowd) each.send("broadcast");
    return after.mock.lastCall?.[0];
  };
  expect(pauseAfterRound()).toBe(250);
  endTurn(250);
  after.mock.lastCall?.[1]();
  expect(pauseAfterRound()).toBe(25);
});

test("a WebSocket's reply does not wait for the broadcasts to other WebSockets", () => {
  const { crowd, endTurn } = broadcastToCrowd();
  crowd[99]?.client.emit("message", Buffer.from("request"), false);
  expect(endTurn()).toContain(99);
});

test("a reply to one client is written ahead of broadcasts already queued for other clients", () => {
  const { crowd, endTurn } = broadcastToCrowd();
  crowd[99]?.each.send("reply", true);
  expect(endTurn()[0]).toBe(99);
});

test("an asynchronous handler's reply does not wait for the broadcasts to other WebSockets", () => {
  const { crowd, endTurn } = broadcastToCrowd();
  crowd[99]?.each.send("reply", true);
  expect(endTurn()).toContain(99);
});

test("a pong does not wait for the broadcasts to other WebSockets", () => {
  const { crowd, endTurn } = broadcastToCrowd();
  crowd[99]?.client.emit("ping", Buffer.from("a"));
  expect(endTurn()).toContain(99);
});

test("the server does not slow its broadcast writes when only a few WebSockets connect", () => {
  const { after, crowd, endTurn, open } = broadcastToCrowd();
  const broadcast = (): void => {
    for (const { each } of crowd) each.send("broadcast");
  };
  while (endTurn().length > 0);
  endTurn(250);
  for (const index of [100, 101, 102]) open(index);
  broadcast();
  while (endTurn().length > 0);
  broadcast();
  expect(after.mock.lastCall?.[0]).toBe(25);
});

test("frames queued for a slow client are copied, so that they do not retain a larger pooled buffer", () => {
  webSocket.bufferedAmount = 1_000;
  transport.send("a");
  transport.send(Buffer.from("b"));
  transport.flush();
  expect(webSocket.written.map((frame) => [frame.toString("hex"), frame.buffer.byteLength])).toEqual([
    ["810161", 3],
    ["810162", 3],
  ]);
});

test("a WebSocket client that sends pings but never reads is disconnected as too slow", () => {
  webSocket.bufferedAmount = 8_193;
  webSocket.emit("ping", Buffer.from("a"));
  expect(closes).toEqual(["slow"]);
});

test("pings, and fragments that never complete a message, count against a WebSocket's rate limit", () => {
  webSocket.emit("ping", Buffer.from("a"));
  expect(excess).toBe(1);
  webSocket.socket.emit("data", Buffer.alloc(256 * 1024));
  expect(excess).toBe(1);
  webSocket.socket.emit("data", Buffer.alloc(800));
  expect(excess).toBe(101);
});

test("the server stops reading an oversized frame once it has discarded too much data from that client", () => {
  const answers = [true, false];
  Object.assign(connection, { budget: { takeDiscarded: () => answers.shift() } });
  webSocket.emit("error", { code: "WS_ERR_UNSUPPORTED_MESSAGE_LENGTH" });
  const pauses = [1, 2].map(() => {
    webSocket.socket.emit("data", Buffer.alloc(2 ** 20));
    vi.advanceTimersByTime(1);
    return webSocket.isPaused;
  });
  expect([pauses, excess]).toEqual([[false, true], 0]);
});

test("a WebSocket that has read 64 KiB lets other sockets read before it continues", () => {
  webSocket.socket.emit("data", Buffer.alloc(32 * 1024));
  expect(webSocket.isPaused).toBe(false);
  webSocket.socket.emit("data", Buffer.alloc(32 * 1024));
  expect(webSocket.isPaused).toBe(true);
  vi.advanceTimersByTime(1);
  expect(webSocket.isPaused).toBe(false);
});

test("a paused WebSocket is not resumed by the end of its short break after a large read", () => {
  webSocket.socket.emit("data", Buffer.alloc(64 * 1024));
  transport.pause();
  vi.advanceTimersByTime(1);
  expect(webSocket.isPaused).toBe(true);
});

test("the server delays closing a flooding client's WebSocket by no more than the close timeout", () => {
  transport.close("flooding", 4_000);
  transport.pause();
  vi.advanceTimersByTime(99);
  expect(webSocket.code).toBeUndefined();
  vi.advanceTimersByTime(1);
  expect(webSocket).toMatchObject({ code: 1008, isPaused: true });
  vi.advanceTimersByTime(100);
  expect(webSocket.isTerminated).toBe(true);
});

test("a WebSocket's idle timeout does not run while reading is paused", () => {
  connection.frames.isPaused = true;
  vi.advanceTimersByTime(10_500);
  connection.frames.isPaused = false;
  transport.resume();
  vi.advanceTimersByTime(999);
  expect(closes).toEqual([]);
  vi.advanceTimersByTime(1);
  expect(closes).toEqual(["idle"]);
});

/** Adds a WebSocket to the group. When the server closes it, it calls `onClose` and never answers. */
function openIn(group: WebSocketGroup, onClose: () => void): FakeWebSocket {
  const client = Object.assign(new FakeWebSocket(), { close: onClose });
  const each = new WebSocketTransport(client as unknown as WebSocket, client.socket, group);
  each.serve({ ...connection, close: () => each.close("idle") } as unknown as ClientConnection);
  return client;
}

test("WebSockets share one idle timer, and keep their own deadlines", () => {
  webSocket.emit("close");
  const group = new WebSocketGroup(checkLimits({ idleMs: 1_000 }));
  const startMs = performance.now();
  const closedAtMs: number[] = [];
  const [first] = [0, 1, 2].map((index) => {
    vi.advanceTimersByTime(100);
    return openIn(group, () => (closedAtMs[index] = performance.now() - startMs));
  });
  vi.advanceTimersByTime(200);
  first?.emit("pong");
  expect(vi.getTimerCount()).toBe(1);
  vi.advanceTimersByTime(3_000);
  expect(closedAtMs).toEqual([1_500, 1_200, 1_300]);
});

test("an idle WebSocket is not closed in another user's async context", () => {
  const storage = new AsyncLocalStorage<string>();
  onTestFinished(() => storage.disable());
  const seen: unknown[] = [];
  openIn(new WebSocketGroup(checkLimits({ idleMs: 1_000 })), () => seen.push(storage.getStore()));
  storage.run("ann", () => vi.advanceTimersByTime(1_000));
  expect(seen).toEqual([undefined]);
});

test("closing a WebSocket resumes reading, to receive the client's close frame", async () => {
  transport.pause();
  transport.close("expired");
  await Promise.resolve();
  expect(webSocket).toMatchObject({ code: 1001, isTerminated: false });
  expect(vi.getTimerCount()).toBe(0);
});

test("a client that does not answer a close frame is disconnected after closeMs", () => {
  webSocket.close = () => {};
  transport.close("restart");
  vi.advanceTimersByTime(99);
  expect(webSocket.isTerminated).toBe(false);
  vi.advanceTimersByTime(1);
  expect(webSocket.isTerminated).toBe(true);
});
