import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import type { Context, User } from "../../../../../src/channels.ts";
import { checked, defineObject, InvalidArgumentError } from "../../../../../src/index.ts";
import { failed, ok, twoServers } from "../../../../support/channels/channels-joins.ts";
import { addSlow } from "../../../../support/channels/rooms.ts";

const OUTBOUND_BYTES = 10_000;
const world = twoServers({ limits: { outboundBytes: OUTBOUND_BYTES } });
const { join } = world;
const Any = z.looseObject({});

describe("slow handlers", () => {
  const expired = failed({ outcome: "none", code: "TIMEOUT", message: expect.any(String) });

  async function behindSlowHandler(clientId: string | null) {
    const running: (() => void)[] = [];
    addSlow(world.here.app, running);
    const client = await join("slow", { clientId });
    client.push("do");
    client.push("do");
    return { ...client, running };
  }

  test("the node warns about a handler that is still running after slowCallbackMs", async () => {
    const { running } = await behindSlowHandler("tab");
    await world.shells.run(11_000);
    expect(world.shells.log.filter(({ level }) => level === "warn")).toMatchObject([
      { message: expect.stringContaining('on.do (topic "slow") is still running') },
    ]);
    vi.advanceTimersByTime(9_000);
    running.shift()?.();
  });

  test("time spent waiting for the rate limit counts towards a client event's deadline", async () => {
    const { connection, running, take } = await behindSlowHandler("tab");
    running.shift()?.();
    await take();
    const message = { joinRef: "1", ref: "3", topic: "slow", event: "do", payload: {}, queuedMs: 119_000 };
    connection.report({ kind: "received", message });
    vi.advanceTimersByTime(1_000);
    expect(await take()).toEqual([expired]);
    running.shift()?.();
  });

  test.each(["tab", null])("an event waits a minute behind a slow handler (client id: %s)", async (id) => {
    const { running, take } = await behindSlowHandler(id);
    vi.advanceTimersByTime(60_000);
    running.shift()?.();
    expect([await take(), running.length]).toEqual([[ok()], 1]);
    running.shift()?.();
  });

  test("a channel crashes when a handler blocks another event for longer than handlerMs", async () => {
    const { take } = await behindSlowHandler(null);
    vi.advanceTimersByTime(125_000);
    expect(await take()).toEqual([expired, ["phx_error", { reason: "crashed" }]]);
    expect(world.here.problems).toEqual([expect.stringContaining("limits.handlerMs")]);
  });
});

describe("back-pressure", () => {
  const CHUNKS = 20;
  type Sender = Context<User, { chunk: Record<string, unknown> }>;

  async function stream({ push, signal }: Sender): Promise<void> {
    for (let n = 0; n < CHUNKS && !signal.aborted; n += 1)
      await push("chunk", { n, text: "x".repeat(2_000) });
  }

  /** Starts a stream to a client that reads only when the test takes its frames. */
  async function start(from: "join" | "handler") {
    const done = vi.fn();
    world.here.app.channel("export", {
      accepts: { start: Any },
      emits: { chunk: Any },
      join(context) {
        if (from === "join") void stream(context).then(done);
        return true;
      },
      on: { start: (_input, context) => stream(context).then(done) },
    });
    const { send, transport, connection } = world.here.connect();
    Object.defineProperty(transport, "unreadBytes", { get: () => transport.sent.join("").length });
    send("1", "1", "export", "phx_join", {});
    if (from === "handler") send("1", "2", "export", "start", {});
    await world.shells.run(200);
    return { connection, done, transport };
  }

  test.each(["handler", "join"] as const)(
    "pushing in a loop waits for a slow client to read (in the %s callback)",
    async (from) => {
      const { done, transport } = await start(from);
      const chunks: unknown[] = [];
      for (let round = 0; round < CHUNKS; round += 1) {
        await vi.advanceTimersByTimeAsync(1_000);
        expect(transport.unreadBytes).toBeLessThan(OUTBOUND_BYTES);
        for (const frame of transport.take()) if (frame[3] === "chunk") chunks.push(Object(frame[4]).n);
      }
      expect([chunks, transport.closes, done.mock.calls.length]).toEqual([[...Array(CHUNKS).keys()], [], 1]);
    },
  );

  test("a server push stops waiting for a client that has read nothing for idleMs", async () => {
    const { done, transport } = await start("handler");
    await vi.advanceTimersByTimeAsync(59_000);
    expect([transport.closes, done.mock.calls.length]).toEqual([[], 0]);
    await vi.advanceTimersByTimeAsync(2_000);
    expect([transport.closes, done.mock.calls.length]).toEqual([["slow"], 1]);
  });
});

describe.each(["a handler", "an object's call"] as const)("errors thrown in %s", (place) => {
  const Input = z.object({ counts: z.record(z.string(), z.number()) });
  const fail = (error: unknown): never => {
    throw error;
  };

  /** Returns the response to an event whose work is `run`. */
  async function responseTo(run: () => unknown, input: object = { counts: {} }): Promise<unknown> {
    const Job = defineObject("job", {
      state: () => ({}),
      calls: { run: checked(Input, run) },
      reads: { all: (state) => state },
    });
    world.b.host(Job);
    world.here.app
      .channel("a handler", { accepts: { run: Input }, join: () => true, on: { run } })
      .live("an object's call", Job, { join: () => true, read: "all", calls: ["run"] });
    const { push, take } = await join(place);
    if (place === "a handler") push("run", input);
    else push("call", { name: "run", input });
    return Object((await take()).at(-1)?.[1]).response;
  }

  test.each<[string, () => unknown]>([
    ["an unknown topic", () => world.here.app.to("internal" as "lobby")],
    ["an invalid option", () => world.b.spawn(undefined, { mailbox: -1 })],
    ["an invalid name", () => world.b.call("" as never, {})],
  ])(
    "the error from passing %s to the library is logged, but hidden from the client",
    async (_label, mistake) => {
      expect(await responseTo(mistake)).toEqual({ outcome: expect.any(String) });
      expect([world.here.problems.length, world.here.app.stats().errors]).toEqual([1, 1]);
    },
  );

  class TooLong extends InvalidArgumentError {}
  test.each([
    [
      "a plain error with the code INVALID_ARGUMENT",
      Object.assign(new Error("answer is too long"), { code: "INVALID_ARGUMENT" }),
    ],
    ["an InvalidArgumentError", new InvalidArgumentError("answer", "", "shorter", "answer is too long")],
    ["a subclass of InvalidArgumentError", new TooLong("answer", "", "shorter", "answer is too long")],
  ])("the client sees the error message when the application throws %s", async (_label, error) => {
    expect(await responseTo(() => fail(error))).toMatchObject({
      code: "INVALID_ARGUMENT",
      message: error.message,
    });
    expect([world.here.problems, world.here.app.stats().errors]).toEqual([[], 0]);
  });

  test.each([
    ["a plain key", "apples"],
    ["a key that looks like a secret", "redis://ann:hunter2@host"],
  ])(
    "a validation error tells the client which input field is invalid, for input with %s",
    async (_label, key) => {
      expect(await responseTo(() => {}, { counts: { [key]: "many" } })).toMatchObject({
        code: "INVALID_ARGUMENT",
        message: expect.stringContaining("input.counts"),
      });
      expect(world.here.problems).toEqual([]);
    },
  );
});
