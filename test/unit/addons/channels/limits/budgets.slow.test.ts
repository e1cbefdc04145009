import type { IncomingMessage } from "node:http";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { z } from "zod";
import type { ClientConnection } from "../../../../../src/addons/channels/connection.ts";
import type { ChannelLimits } from "../../../../../src/channels.ts";
import { checked, defineObject } from "../../../../../src/index.ts";
import { realClock } from "../../../../../src/kernel/time/real-clock.ts";
import {
  RecordingTransport,
  type Served,
  serveWithoutSockets,
} from "../../../../support/channels/channels-connection.ts";
import { fakeRealClock } from "../../../../support/clocks/fake-real-clock.ts";
import { Shells } from "../../../../support/clusters/shells.ts";

const Any = z.looseObject({});
const Tags = z.object({ tags: z.array(z.unknown()) }).refine(({ tags }) => {
  if (tags[0] === "slow") workedMs += 500;
  return tags[0] === 1;
});
const Counter = defineObject("counter", {
  state: () => ({ count: 0 }),
  calls: { tag: checked(Tags, () => {}) },
  reads: { count: ({ count }) => count },
});
const INVALID = { tags: Array(50_000).fill(0) };
const DENSE = { tags: Array(50_000).fill(1) };
const UPLOAD = { text: "x".repeat(250_000) };

let shells: Shells;
let served: Served;
/** The protocol version of new clients. Phoenix's client sends 2.0.0. */
let vsn: string;
let held: (() => void)[];
/** Synchronous work moves the clock, but fires no timer. */
let workedMs: number;

beforeEach(() => {
  shells = new Shells("budgets");
  vsn = "2.1.0";
  held = [];
  workedMs = 0;
});

afterEach(async () => {
  for (const connection of served?.clients.connections ?? []) connection.close("restart");
  if (vi.isFakeTimers()) await vi.advanceTimersByTimeAsync(5_000);
  vi.useRealTimers();
});

async function serve(limits: Partial<ChannelLimits> = {}, nodeLimits = {}): Promise<void> {
  const node = await shells.start("a", { limits: nodeLimits });
  node.host(Counter);
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance", "Date"] });
  fakeRealClock();
  vi.spyOn(realClock, "endOfTurn").mockImplementation((run) => void setTimeout(run, 0));
  vi.spyOn(realClock as Required<typeof realClock>, "monotonicMs").mockImplementation(
    () => performance.now() + workedMs,
  );
  served = serveWithoutSockets(node, { limits, connect: ({ token = "" }) => ({ id: token }) });
  served.app
    .channel("work:*", {
      join: () => true,
      accepts: { any: Any, tag: Tags, hold: Any, compute: Any },
      on: {
        any() {},
        tag() {},
        hold: () => new Promise<void>((resolve) => held.push(resolve)),
        compute() {
          workedMs += 20;
        },
      },
    })
    .channel("heavy:*", { emits: { state: Any }, join: ({ push }) => push("state", UPLOAD) !== undefined })
    .channel("seen:*", { presence: true, join: () => true })
    .live("counter:*", Counter, { join: () => true, read: "count", calls: ["tag"] });
}

function admit(user: string, remoteAddress = "127.0.0.1") {
  const request = { headers: {}, socket: { remoteAddress } } as IncomingMessage;
  return served.clients.admit(request, new URLSearchParams({ vsn }), user);
}

async function open(user: string, address?: string) {
  const admission = await admit(user, address);
  if (admission.kind !== "admitted") throw new Error(`${user} was not admitted: ${admission.kind}`);
  const transport = new RecordingTransport();
  admission.open(transport);
  const connection = served.clients.connections.at(-1) as ClientConnection;
  const send = (event: string, payload: object = {}, times = 1, topic = "work:1"): void => {
    const frame = JSON.stringify(["1", "2", topic, event, payload]);
    for (let sent = 0; sent < times && !connection.isClosed; sent += 1) connection.receive(frame);
  };
  /** Counts the replies since the last call, by their code, reason or status. */
  const replies = (): Record<string, number> => {
    const counts: Record<string, number> = {};
    for (const [, , , event, payload] of transport.take()) {
      const { response, status } = Object(payload);
      const kind = response?.code ?? response?.reason ?? status;
      if (event === "phx_reply") counts[kind] = (counts[kind] ?? 0) + 1;
    }
    return counts;
  };
  const join = async (...topics: string[]): Promise<Record<string, number>> => {
    for (const topic of topics) send("phx_join", {}, 1, topic);
    await shells.run(200);
    return replies();
  };
  return { connection, join, replies, send, transport };
}

async function joined(user: string, topic = "work:1") {
  const client = await open(user);
  await client.join(topic);
  await vi.advanceTimersByTimeAsync(10);
  return client;
}

/** Adds 100 other clients that the server keeps answering. */
async function addCrowd(): Promise<void> {
  for (let index = 0; index < 100; index += 1) {
    const { connection, send } = await open(`user-${index}`);
    const beat = (): void => {
      send("heartbeat", {}, 1, "phoenix");
      if (!connection.isClosed) setTimeout(beat, 500);
    };
    beat();
  }
}

const topics = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, index) => `${prefix}${index}`);

describe("bursts of client events", () => {
  test("the channel server refuses events that would wait more than 10 s in its queue", async () => {
    await serve();
    const { replies, send, transport } = await joined("ann");
    send("any", {}, 2_000);
    expect(replies()).toEqual({ ok: 100, RATE_LIMITED: 930 });
    send("heartbeat", {}, 1, "phoenix");
    send("phx_join", {}, 1, "work:2");
    expect(replies()).toEqual({ ok: 1, "rate limited": 1 });
    await vi.advanceTimersByTimeAsync(9_700);
    expect([replies(), transport.closes, transport.isPaused]).toEqual([{ ok: 970 }, [], false]);
    expect([served.app.stats().refused.rate, served.problems.length]).toEqual([931, 1]);
  });

  test("a Phoenix client's burst is slowed, as far as it can start within handlerMs", async () => {
    await serve();
    vsn = "2.0.0";
    const { replies, send } = await joined("ann");
    send("any", {}, 12_105);
    expect(replies()).toEqual({ ok: 100, RATE_LIMITED: 5 });
    await vi.advanceTimersByTimeAsync(120_000);
    expect(replies()).toEqual({ ok: 12_000 });
  });

  test("a Phoenix client's upload to a slow handler pauses reading, and loses nothing", async () => {
    await serve();
    vsn = "2.0.0";
    const { replies, send, transport } = await joined("ann");
    for (let sent = 0, seconds = 0; seconds <= 100; seconds += 1) {
      for (; sent < 100 && !transport.isPaused; sent += 1) send("hold", UPLOAD);
      expect(served.clients.budget.queuedBytes).toBeLessThan(17 * 2 ** 20);
      await vi.advanceTimersByTimeAsync(1_000);
      held.shift()?.();
    }
    expect(replies()).toEqual({ ok: 100 });
  });

  test("a Phoenix client's queue is limited even if its socket cannot pause", async () => {
    await serve({ eventsPerSecond: 10 });
    vsn = "2.0.0";
    (await joined("ann")).send("any", UPLOAD, 300);
    expect(served.clients.budget.queuedBytes / 2 ** 20).toBeCloseTo(64, 0);
  });

  test("a request to leave a channel is never refused, even if the client's event queue is full", async () => {
    await serve();
    const { send } = await joined("ann");
    send("any", {}, 2_000);
    send("phx_leave");
    await vi.advanceTimersByTimeAsync(9_800);
    expect(served.app.stats().channels).toBe(0);
  });

  test("channel leave requests with large payloads add little memory to a full event queue", async () => {
    await serve();
    const { send } = await joined("ann");
    send("any", {}, 1_100);
    const { budget } = served.clients;
    const before = budget.queuedBytes;
    send("phx_leave", UPLOAD, 100, "work:2");
    expect(budget.queuedBytes - before).toBeLessThan(2 ** 20);
  });

  test("the channel server refuses to join a topic whose name is megabytes long", async () => {
    await serve({ frameBytes: 2 ** 25 });
    expect(await (await open("ann")).join("x".repeat(2 ** 24))).toEqual({ refused: 1 });
  });

  test("events beyond inboundMessages wait for a slow handler", async () => {
    await serve({ inboundMessages: 2 });
    const { replies, send } = await joined("ann");
    send("hold");
    send("any", {}, 300);
    await vi.advanceTimersByTimeAsync(60_000);
    held.shift()?.();
    await vi.advanceTimersByTimeAsync(3_000);
    expect(replies()).toEqual({ ok: 301 });
  });

  test("an upload larger than the channel server's queue pauses reading from the socket, and loses nothing", async () => {
    await serve();
    const { replies, send, transport } = await joined("ann");
    let pauses = 0;
    for (let sent = 0; sent < 200; sent += 1) {
      send("any", UPLOAD);
      for (; transport.isPaused; pauses += 1) await vi.advanceTimersByTimeAsync(10);
    }
    await vi.advanceTimersByTimeAsync(1_000);
    expect([replies(), pauses > 0]).toEqual([{ ok: 200 }, true]);
  });

  test("the server resumes reading a socket after 1 s, and refuses its events if the queue is still full", async () => {
    await serve();
    const { replies, send, transport } = await joined("ann");
    send("hold", UPLOAD, 73);
    expect(transport.isPaused).toBe(true);
    await vi.advanceTimersByTimeAsync(1_000);
    send("hold", UPLOAD);
    expect([transport.isPaused, replies()]).toEqual([false, { RATE_LIMITED: 1 }]);
  });

  test("the bytesPerSecond limit throttles a channel client's events", async () => {
    await serve({ bytesPerSecond: 1_000 });
    const { replies, send } = await joined("ann");
    send("any", { text: "x".repeat(1_000) }, 20);
    await vi.advanceTimersByTimeAsync(10_000);
    expect(replies()).toEqual({ ok: 11, RATE_LIMITED: 9 });
  });

  test("joins refused at the channel limit do not use up a client's event rate limit", async () => {
    await serve({ channels: 1 });
    const { join, replies, send } = await joined("ann");
    expect(await join(...topics("work:x", 500))).toEqual({ "too many channels joined": 500 });
    send("any");
    expect([replies(), served.problems]).toEqual([{ ok: 1 }, [expect.stringContaining("limits.channels")]]);
  });
});

describe("clients that flood the server", () => {
  test.each([
    ["events", "any", "work:1"],
    ["events for a topic that is not joined", "any", "work:2"],
    ["heartbeats", "heartbeat", "phoenix"],
  ])("the server disconnects a client that floods it with %s", async (_what, event, topic) => {
    await serve();
    const { send, transport } = await joined("ann");
    send(event, {}, 12_000, topic);
    expect([transport.closes, transport.isPaused]).toEqual([["flooding"], true]);
  });

  test("a user who overloads the node is disconnected and must wait to reconnect", async () => {
    await serve();
    const clients = [await open("guest"), await open("guest"), await open("guest")];
    for (const { connection } of clients.slice(1)) connection.frames.countExcess(50_000);
    clients[0]?.send("heartbeat", {}, 300, "phoenix");
    expect(clients[0]?.transport.closes).toEqual(["flooding"]);
    for (const [user, address] of [
      ["bob", "127.0.0.1"],
      ["guest", "127.0.0.2"],
      ["guest", "127.0.0.1"],
    ] as const)
      void open(user, address);
    await vi.advanceTimersByTimeAsync(999);
    expect(served.clients.connections).toHaveLength(2);
    await vi.advanceTimersByTimeAsync(1);
    expect(served.clients.connections).toHaveLength(3);
  });

  test("a user who repeatedly floods the server with large frames must wait to reconnect", async () => {
    await serve();
    await addCrowd();
    for (const _ of [1, 2]) {
      const { connection, send } = await joined("ann");
      send("any", UPLOAD, 45);
      connection.frames.countExcess(11_000);
      await vi.advanceTimersByTimeAsync(2_000);
    }
    void open("ann");
    await vi.advanceTimersByTimeAsync(999);
    expect(served.clients.connectionsOf("ann").size).toBe(0);
    await vi.advanceTimersByTimeAsync(1);
    expect(served.clients.connectionsOf("ann").size).toBe(1);
  });

  test("a user who floods the server a second time is cut off sooner", async () => {
    await serve();
    (await joined("ann")).connection.frames.countExcess(11_000);
    const [again, other] = [await joined("ann"), await joined("bob")];
    again.send("any", {}, 3_000);
    expect(again.transport.closes).toEqual([]);
    again.send("any", {}, 1_000);
    other.send("any", {}, 4_000);
    expect([again.transport.closes, other.transport.closes]).toEqual([["flooding"], []]);
    other.connection.frames.countExcess(11_000);
    expect([again.transport.holdMs, other.transport.holdMs]).toEqual([expect.closeTo(4_000, -3), 0]);
  });

  test("reconnecting after a flood does not refill a user's burst allowance for large frames", async () => {
    await serve();
    await addCrowd();
    const flooder = await joined("guest");
    flooder.send("any", UPLOAD, 45);
    flooder.connection.frames.countExcess(11_000);
    const { replies, send, transport } = await joined("guest");
    send("any", UPLOAD, 10);
    expect([replies()["ok"], transport.isPaused]).toEqual([expect.toSatisfy((count) => count < 4), true]);
    await vi.advanceTimersByTimeAsync(3_000);
    expect([replies()["RATE_LIMITED"], transport.closes]).toEqual([undefined, []]);
  });

  test("a client's large events all succeed, even after another client of the same user flooded the server", async () => {
    await serve();
    (await joined("guest")).connection.frames.countExcess(11_000);
    const { replies, send, transport } = await joined("guest");
    for (let sent = 0, ms = 0; ms < 8_000; ms += 100) {
      for (; sent < 15 && !transport.isPaused; sent += 1) send("hold", UPLOAD);
      await vi.advanceTimersByTimeAsync(100);
      if (ms >= 1_500) held.shift()?.();
    }
    expect(replies()).toEqual({ ok: 15 });
  });

  test("the stricter rate limit on a user who flooded the server ends within 20 s", async () => {
    await serve();
    (await joined("guest")).connection.frames.countExcess(11_000);
    const { send, transport } = await joined("guest");
    await vi.advanceTimersByTimeAsync(20_000);
    send("any", {}, 4_000);
    expect(transport.closes).toEqual([]);
  });

  test("on an idle node, flooding by one client does not throttle the same user's other clients", async () => {
    await serve();
    await addCrowd();
    for (const _ of [1, 2, 3, 4]) {
      const opening = joined("guest");
      await vi.advanceTimersByTimeAsync(1_000);
      const { connection, send } = await opening;
      send("any", UPLOAD);
      connection.frames.countExcess(11_000);
    }
    const opening = open("guest");
    await vi.advanceTimersByTimeAsync(0);
    expect(served.clients.connectionsOf("guest").size).toBe(1);
    const { join, replies, send } = await opening;
    await join("work:1");
    send("any", UPLOAD);
    send("heartbeat", {}, 300, "phoenix");
    await vi.advanceTimersByTimeAsync(10);
    expect(replies()).toEqual({ ok: 301 });
  });
});

describe("large frames", () => {
  test.each([
    ["an event", "work:1", "tag", (input: object) => input],
    ["a call to an object", "counter:1", "call", (input: object) => ({ name: "tag", input })],
  ])(
    "a client that sends large invalid input in %s is throttled, but other clients are not",
    async (_what, topic, event, wrap) => {
      await serve();
      await addCrowd();
      const [sender, other] = [await joined("guest", topic), await joined("guest", topic)];
      const ask = async ({ replies, send }: typeof sender, input: object) => {
        send(event, wrap(input), 1, topic);
        await shells.run(200);
        return replies();
      };
      expect(await ask(sender, INVALID)).toEqual({ INVALID_ARGUMENT: 1 });
      expect(await ask(sender, INVALID)).toEqual({ RATE_LIMITED: 1 });
      expect(await ask(sender, { tags: [1] })).toEqual({ ok: 1 });
      expect(await ask(other, DENSE)).toEqual({ ok: 1 });
    },
  );

  test.each([
    ["an event", "work:1", "tag", (input: object) => input],
    ["a call to an object", "counter:1", "call", (input: object) => ({ name: "tag", input })],
  ])(
    "input that is slow to validate throttles only its own connection (%s)",
    async (_what, topic, event, wrap) => {
      await serve();
      const [sender, other] = [await joined("guest", topic), await joined("guest", topic)];
      const ask = async ({ replies, send }: typeof sender, input: object) => {
        send(event, wrap(input), 1, topic);
        await shells.run(200);
        await vi.advanceTimersByTimeAsync(1_000);
        return replies();
      };
      const slow = { tags: Array(30_000).fill("slow") };
      expect(await ask(sender, slow)).toEqual({ INVALID_ARGUMENT: 1 });
      expect(await ask(sender, slow)).toEqual({ RATE_LIMITED: 1 });
      expect([await ask(sender, { tags: [1], ...UPLOAD }), await ask(other, DENSE)]).toEqual([
        { ok: 1 },
        { ok: 1 },
      ]);
      await vi.advanceTimersByTimeAsync(30_000);
      expect(await ask(sender, DENSE)).toEqual({ ok: 1 });
    },
  );

  test("large frames wait while invalid input from a user's many connections keeps the node busy", async () => {
    await serve();
    const slow = { tags: Array(300).fill("slow") };
    for (let count = 0; count < 8; count += 1) (await joined("ann")).send("tag", slow);
    expect(served.app.stats().refused.event).toBe(2);
  });

  test.each([
    ["accepted in full when no other client is active", false, { ok: 30 }],
    ["partly refused when 100 other clients are active", true, { ok: 13, RATE_LIMITED: 17 }],
  ])("a client's burst of large frames is %s", async (_what, isCrowded, expected) => {
    await serve();
    if (isCrowded) await addCrowd();
    const { replies, send } = await joined("ann");
    send("tag", DENSE, 30);
    await vi.advanceTimersByTimeAsync(10_000);
    expect(replies()).toEqual(expected);
  });

  test("repeated joins of a channel that sends much data on each join are rate-limited", async () => {
    await serve();
    await addCrowd();
    const { join } = await open("ann");
    let admitted = 0;
    for (let count = 0; count < 60; count += 1) admitted += (await join("heavy:1"))["ok"] ?? 0;
    expect(admitted).toBe(43);
  });
});

test("failed broadcasts are all counted, but logged only ten times a minute per event", async () => {
  await serve();
  const app = served.app.channel("news", { join: () => true, emits: { first: Tags, second: Tags } });
  const fail = (event: "first" | "second") =>
    app
      .to("news")
      .broadcast(event, { tags: [] })
      .catch(() => {});
  for (let count = 0; count < 50; count += 1) await fail("first");
  await fail("second");
  expect([served.problems.length, app.stats().errors]).toEqual([11, 51]);
  await vi.advanceTimersByTimeAsync(60_000);
  await fail("first");
  expect(served.problems).toHaveLength(12);
});

describe("a node at full capacity", () => {
  test.each([
    ["another user", "bob"],
    ["the same user", "ann"],
  ])("one client's CPU-heavy events do not starve a second client (belonging to %s)", async (_what, user) => {
    await serve();
    const [busy, other] = [await joined("ann"), await joined(user)];
    busy.send("compute", {}, 100);
    other.send("any");
    expect([busy.replies(), other.replies()]).toEqual([{ ok: 1 }, { ok: 1 }]);
    await vi.advanceTimersByTimeAsync(200);
    // Half a second at full speed, and then as long as it has waited.
    expect(workedMs).toBeGreaterThan(1_000);
    expect(workedMs).toBeLessThan(1_300);
  });

  test("a heartbeat reply does not overtake the replies to the client's earlier events", async () => {
    await serve();
    const { send, transport } = await joined("ann");
    send("compute", {}, 3);
    send("heartbeat", {}, 1, "phoenix");
    send("any");
    await vi.advanceTimersByTimeAsync(10);
    expect(transport.take().map((frame) => frame[2])).toEqual([
      "work:1",
      "work:1",
      "work:1",
      "phoenix",
      "work:1",
    ]);
  });

  test("events that a client sent just before it closed still run", async () => {
    await serve();
    const { connection, send } = await joined("ann");
    send("compute");
    send("hold");
    connection.closed();
    expect(held).toHaveLength(1);
  });

  test("a node at its socket limit admits new users by disconnecting sockets of the user with the most", async () => {
    await serve({ sockets: 6 });
    for (let count = 0; count < 6; count += 1) await open("guest");
    expect((await admit("guest")).kind).toBe("full");
    for (const user of ["ann", "bob", "ann"]) await open(user);
    expect((await admit("ann")).kind).toBe("full");
    expect(served.clients.connectionsOf("guest").size).toBe(3);
    expect(served.app.stats().closed.displaced).toBe(3);
  });

  test("at the presence subscription limit, the user with the most subscriptions loses one to a new user", async () => {
    // The server watches the nodes too.
    await serve({}, { watches: 11 });
    const greedy = await open("ann");
    expect(await greedy.join(...topics("seen:", 11), "work:1")).toHaveProperty("join crashed");
    expect(await (await open("bob")).join("seen:bob")).toEqual({ ok: 1 });
    expect(greedy.transport.takeEvents()).toEqual(["phx_error"]);
    expect(await greedy.join("seen:10")).toEqual({ "join crashed": 1 });
  });

  test("a node at its object subscription limit refuses further subscriptions from the user with the most", async () => {
    await serve({}, { objectWatches: 8 });
    const greedy = await open("ann");
    expect(await greedy.join(...topics("counter:", 8))).toEqual({ ok: 8 });
    expect(await (await open("bob")).join("counter:bob")).toEqual({ ok: 1 });
    expect(greedy.transport.takeEvents()).toEqual(["phx_error"]);
    const { errors } = served.app.stats();
    expect(await greedy.join("counter:more")).toEqual({ "rate limited": 1 });
    expect(served.app.stats().errors).toBe(errors);
  });

  test("when memory is low, only users with many connections are refused new joins", async () => {
    await serve();
    for (let count = 0; count < 10; count += 1) await open("ann");
    const [greedy, other] = [await joined("ann"), await open("bob")];
    vi.spyOn(served.clients.budget, "isMemoryShort").mockReturnValue(true);
    expect([await greedy.join("work:2"), await other.join("work:2")]).toEqual([{}, { ok: 1 }]);
    await vi.advanceTimersByTimeAsync(9_800);
    expect(greedy.replies()).toEqual({ "rate limited": 1 });
  });
});
