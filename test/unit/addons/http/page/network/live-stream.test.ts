import { beforeEach, describe, expect, test } from "vitest";
import { LiveStream, type Status } from "../../../../../../src/addons/http/page/network/live-stream.js";
import { eventually } from "../../../../../support/eventually.ts";

/** One request from the dashboard, with a response that the test controls. */
class FakeRequest {
  readonly headers: Headers;
  readonly signal: AbortSignal;
  readonly #answer: (response: Response) => void;
  #stream: ReadableStreamDefaultController<Uint8Array> | undefined;

  constructor(init: RequestInit, answer: (response: Response) => void, fail: (error: unknown) => void) {
    this.headers = new Headers(init.headers);
    this.signal = init.signal ?? new AbortController().signal;
    this.#answer = answer;
    this.signal.addEventListener("abort", () => {
      fail(this.signal.reason);
      this.#stream?.error(this.signal.reason);
    });
  }

  refuse(status: number, detail: string): void {
    this.#answer(new Response(JSON.stringify({ detail }), { status }));
  }

  accept(): void {
    const body = new ReadableStream<Uint8Array>({
      start: (stream) => {
        this.#stream = stream;
      },
    });
    this.#answer(new Response(body));
  }

  say(text: string): void {
    this.#stream?.enqueue(new TextEncoder().encode(text));
  }

  end(): void {
    this.#stream?.close();
  }
}

describe("the live page's event stream", () => {
  let asked: FakeRequest[];
  let timers: Map<() => void, number>;
  let statuses: Status[];
  let received: string[];
  let token: string | undefined;
  let takes: () => void;
  let live: LiveStream;

  beforeEach(() => {
    asked = [];
    timers = new Map();
    statuses = [];
    received = [];
    token = undefined;
    takes = () => {};
    live = new LiveStream({
      url: "v1/watch/all",
      fetch: (_url, init) =>
        new Promise((answer, fail) => {
          asked.push(new FakeRequest(init ?? {}, answer, fail));
        }),
      after: (ms, run) => {
        const timer = () => {
          timers.delete(timer);
          run();
        };
        timers.set(timer, ms);
        return () => timers.delete(timer);
      },
      random: () => 1,
      token: () => token,
      onEvents: (events) => {
        takes();
        received.push(...events.map(({ data }) => data));
      },
      onStatus: (status) => statuses.push(status),
    });
  });

  const kinds = () => statuses.map(({ kind }) => kind);
  const last = (): FakeRequest => {
    const latest = asked.at(-1);
    if (latest === undefined) throw new Error("nothing was asked");
    return latest;
  };
  const settle = (kind: Status["kind"]) => eventually(() => statuses.at(-1)?.kind === kind);
  const fire = () => {
    for (const timer of [...timers.keys()]) timer();
  };
  const accepted = async () => {
    last().accept();
    await settle("live");
  };

  test("the live page's event stream delivers events once the server has responded", async () => {
    live.start();
    await accepted();
    last().say("id: 1\ndata: one\n\ndata: tw");
    last().say("o\n\n");
    await eventually(() => received.length === 2);
    expect(received).toEqual(["one", "two"]);
    expect(last().headers.has("last-event-id")).toBe(false);
    expect(last().headers.has("authorization")).toBe(false);
  });

  test("the live page's event stream resumes from its last event id, with the current token", async () => {
    live.start();
    await accepted();
    last().say("id: 7\ndata: one\n\n");
    await eventually(() => received.length === 1);
    last().end();
    await settle("waiting");
    token = "secret";
    fire();
    expect(asked).toHaveLength(2);
    expect(last().headers.get("last-event-id")).toBe("7");
    expect(last().headers.get("authorization")).toBe("Bearer secret");
  });

  test("the live page's event stream starts from scratch after its handler throws", async () => {
    live.start();
    await accepted();
    takes = () => {
      throw new Error("it is broken");
    };
    last().say("id: 7\ndata: one\n\n");
    await settle("waiting");
    expect(statuses.at(-1)).toMatchObject({ why: "it is broken" });
    fire();
    expect(last().headers.has("last-event-id")).toBe(false);
  });

  test("the live page's event stream backs off up to a limit, and resets the delay after receiving data", async () => {
    const waits: number[] = [];
    live.start();
    for (let tries = 0; tries < 6; tries += 1) {
      last().refuse(503, "leaving");
      await settle("waiting");
      waits.push([...timers.values()][0] ?? 0);
      fire();
    }
    expect(waits).toEqual([1_000, 2_000, 4_000, 8_000, 15_000, 15_000]);
    await accepted();
    last().say("retry: 300\ndata: one\n\n");
    await eventually(() => received.length === 1);
    last().end();
    await settle("waiting");
    expect([...timers.values()]).toEqual([300]);
  });

  test("the live page's event stream does not reconnect after a refusal until it is restarted", async () => {
    live.start();
    last().refuse(401, "this takes a token");
    await settle("refused");
    expect(statuses.at(-1)).toEqual({ kind: "refused", status: 401, why: "this takes a token" });
    expect(timers.size).toBe(0);
    live.start();
    await accepted();
    expect(kinds()).toEqual(["connecting", "refused", "connecting", "live"]);
  });

  test("the live page's event stream drops a connection that sends nothing, not even a comment", async () => {
    live.start();
    await accepted();
    const [before] = timers.keys();
    last().say(": still here\n\n");
    // Any received data restarts the silence timer.
    await eventually(() => timers.size === 1 && [...timers.keys()][0] !== before);
    fire();
    await settle("waiting");
    expect(last().signal.aborted).toBe(true);
    expect(statuses.at(-1)).toMatchObject({ why: "the server stopped answering" });
  });

  test("the live page's event stream disconnects while paused, and resumes where it left off", async () => {
    live.start();
    await accepted();
    last().say("id: 7\ndata: one\n\n");
    await eventually(() => received.length === 1);
    live.pause();
    await settle("paused");
    expect(last().signal.aborted).toBe(true);
    await eventually(() => timers.size === 0);
    live.start();
    expect(last().headers.get("last-event-id")).toBe("7");
    await accepted();
    expect(kinds()).toEqual(["connecting", "live", "paused", "connecting", "live"]);
  });
});
