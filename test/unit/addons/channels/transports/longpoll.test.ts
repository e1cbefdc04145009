import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import type { ClientConnection } from "../../../../../src/addons/channels/connection.ts";
import { checkLimits } from "../../../../../src/addons/channels/limits/limits.ts";
import { LongPollTransport } from "../../../../../src/addons/channels/transports/longpoll.ts";
import { fakeRealClock } from "../../../../support/clocks/fake-real-clock.ts";
import { collectGarbage } from "../../../../support/memory/heap.ts";

describe("a long-polling session", () => {
  const ended: string[] = [];

  beforeEach(() => {
    ended.length = 0;
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
    fakeRealClock();
  });

  afterEach(() => {
    vi.useRealTimers();
  });

  function open(connection: object): LongPollTransport {
    const transport = new LongPollTransport(checkLimits({ pollMs: 1_000 }), () => ended.push("ended"));
    transport.serve(
      Object.assign(connection, {
        isRevoked: () => false,
        closeIfDrained() {},
      }) as unknown as ClientConnection,
    );
    return transport;
  }

  const never = (): AbortSignal => new AbortController().signal;
  const idle = { frames: { isPaused: false }, receive: () => true, closed: () => void ended.push("closed") };

  test("a long-polling session expires after 1.5 poll intervals without a client request", async () => {
    const transport = open(idle);
    vi.advanceTimersByTime(1_499);
    expect(await transport.receive([])).toBe(200);
    vi.advanceTimersByTime(1_499);
    expect(ended).toEqual([]);
    vi.advanceTimersByTime(1);
    expect(ended).toEqual(["ended", "closed"]);
    expect(await transport.poll(never())).toEqual({ status: 410, messages: [] });
    expect(await transport.receive(["[]"])).toBe(410);
  });

  test("a long-polling session keeps no answered messages while the client still reads the response", async () => {
    const transport = open(idle);
    const gone = new AbortController();
    transport.send("hello");
    const answered = await transport.poll(gone.signal).then(({ messages }) => new WeakRef(messages));
    // A WeakRef keeps its target until the turn ends.
    await new Promise(setImmediate);
    collectGarbage();
    expect(answered.deref()).toBeUndefined();
    gone.abort();
  });

  test.each(["before", "after"])(
    "a long poll gets the last messages of a session that the server closes (polled %s closing)",
    async (when) => {
      const transport = open(idle);
      const early = when === "before" ? transport.poll(never()) : undefined;
      transport.send("bye");
      transport.close("disconnected");
      expect(await (early ?? transport.poll(never()))).toEqual({ status: 200, messages: ["bye"] });
      expect([await transport.poll(never()), ended]).toEqual([
        { status: 410, messages: [] },
        ["ended", "closed"],
      ]);
    },
  );

  test("client requests do not extend how long a closed long-polling session keeps its messages", async () => {
    const transport = open(idle);
    transport.send("bye");
    transport.close("disconnected");
    vi.advanceTimersByTime(checkLimits().closeMs - 1);
    await transport.receive([]);
    expect(ended).toEqual([]);
    vi.advanceTimersByTime(1);
    expect(await transport.poll(never())).toEqual({ status: 410, messages: [] });
  });

  test("a long-polling session stays open while its client polls, even without messages", async () => {
    const transport = open(idle);
    for (let polls = 0; polls < 5; polls += 1) {
      const poll = transport.poll(never());
      vi.advanceTimersByTime(1_000);
      expect(await poll).toEqual({ status: 204, messages: [] });
    }
    expect(ended).toEqual([]);
  });

  test("a paused long-polling session processes the client's waiting messages once it resumes", async () => {
    const received: unknown[] = [];
    const connection = {
      frames: { isPaused: true },
      receive: (frame: unknown) => received.push(frame) > 0,
      closed: () => {},
    };
    const transport = open(connection);
    const taken = transport.receive(["a", "b"]);
    vi.advanceTimersByTime(900);
    expect(received).toEqual([]);
    connection.frames.isPaused = false;
    transport.resume();
    expect(await taken).toBe(200);
    expect(received).toEqual(["a", "b"]);
  });

  test("a long-polling session accepts only one batch of client messages at a time", async () => {
    const transport = open({ ...idle, frames: { isPaused: true } });
    expect([transport.beginBatch(), transport.beginBatch()]).toEqual([true, false]);
    const taken = transport.receive(["a"]);
    vi.advanceTimersByTime(1_000);
    expect(await taken).toBe(408);
  });

  test("closing a long-polling session answers the client's pending send request at once", async () => {
    const received: unknown[] = [];
    const connection = {
      frames: { isPaused: true },
      receive: (frame: unknown) => received.push(frame) > 0,
      closed: () => {},
    };
    const transport = open(connection);
    const taken = transport.receive(["a"]);
    transport.close();
    // The reply arrives without advancing the clock.
    expect(await taken).toBe(410);
    expect(received).toEqual([]);
    expect(vi.getTimerCount()).toBe(0);
    expect(transport.ended.aborted).toBe(true);
  });
});
