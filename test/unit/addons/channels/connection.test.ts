import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { z } from "zod";
import type { Transport } from "../../../../src/addons/channels/connection.ts";
import type { Context, User } from "../../../../src/channels.ts";
import { type ClusterNode, checked, defineObject } from "../../../../src/index.ts";
import { type Served, serveWithoutSockets } from "../../../support/channels/channels-connection.ts";
import { addSlow } from "../../../support/channels/rooms.ts";
import { fakeRealClock } from "../../../support/clocks/fake-real-clock.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const Any = z.looseObject({});
const OK = { status: "ok", response: {} };
const FAILED = { status: "error", response: { outcome: "unknown" } };
const SILENT = { accepts: {}, emits: {}, on: {} };

let shells: Shells;
let a: ClusterNode;
let b: ClusterNode;
let here: Served;

beforeEach(async () => {
  shells = new Shells("channels");
  [a, b] = await shells.startAll("a", "b");
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance", "Date"] });
  fakeRealClock();
  here = serveWithoutSockets(a, { limits: { outboundBytes: 8_192 } });
});

afterEach(() => {
  vi.useRealTimers();
});

/** Returns a client whose join has been answered, and the frames that it has received so far. */
async function join(topic: string, { params = {}, served = here, user = { id: "ann" } as User } = {}) {
  const client = served.connect(user);
  client.send("1", "1", topic, "phx_join", params);
  await shells.run(200);
  const push = async (event: string, input: unknown = {}): Promise<unknown> => {
    client.send("1", "2", topic, event, input);
    await shells.run(200);
    return client.transport.take().at(-1)?.[4];
  };
  return { ...client, push, first: client.transport.take() };
}

describe("joins", () => {
  test("a channel join is answered only after all nodes know of the subscription", async () => {
    const { send, transport } = here.connect();
    send("1", "1", "room:1", "phx_join", {});
    expect(transport.sent).toEqual([]);
    await shells.eventually(() => transport.sent.length > 0);
    await serveWithoutSockets(b).app.to("room:1").broadcast("said", { n: 1 });
    await shells.run(100);
    expect(transport.take().slice(1)).toEqual([[null, null, "room:1", "said", { n: 1 }]]);
  });

  test("a connection tells its transport which outgoing frames are replies rather than broadcasts", async () => {
    const { send, transport } = here.connect();
    using sent = vi.spyOn(transport as Transport, "send");
    send("1", "1", "room:1", "phx_join", {});
    await shells.run(200);
    await here.app.to("room:1").broadcast("said", {});
    expect(transport.takeEvents()).toEqual(["phx_reply", "said"]);
    expect(sent.mock.calls.map(([, isReply]) => isReply)).toEqual([true, false]);
  });

  test("WebSocket clients of one topic share a pub-sub subscription, and each message is encoded once", async () => {
    const before = a.stats();
    const clients = [await join("room:1"), await join("room:1")];
    expect(a.stats()).toMatchObject({
      subscriptions: before.subscriptions + 1,
      processes: before.processes + 1,
    });
    await here.app.to("room:1").broadcast("said", {});
    expect(clients[0]?.transport.sent[0]).toBeInstanceOf(Buffer);
    expect(clients[0]?.transport.sent[0]).toBe(clients[1]?.transport.sent[0]);
    for (const { connection } of clients) connection.closed();
    await shells.run(10);
    expect(a.stats()).toMatchObject({ subscriptions: before.subscriptions, processes: before.processes });
    expect(here.app.stats()).toMatchObject({ channels: 0, topics: 0 });
    expect(vi.getTimerCount()).toBe(0);
  });

  test("a closed connection's channels end even if fake timers have replaced queueMicrotask", async () => {
    const { connection } = await join("room:1");
    expect(here.app.stats()).toMatchObject({ channels: 1, topics: 1 });
    using _fake = vi.spyOn(globalThis, "queueMicrotask").mockImplementation(() => {});
    connection.closed();
    await shells.run(10);
    expect(here.app.stats()).toMatchObject({ channels: 0, topics: 0 });
  });

  test.each([
    [true, ["phx_reply", "hello", "presence_state", "phx_reply"]],
    [false, ["phx_reply"]],
    ["yes", ["phx_reply"]],
  ])(
    "a channel waits for its join callback, and admits the client only if it returns true (returned: %j)",
    async (verdict, events) => {
      let decide = (): void => {};
      const handler = vi.fn();
      here.app.channel("gate", {
        presence: true,
        accepts: { early: Any },
        emits: { hello: Any },
        on: { early: handler },
        async join({ push, track }) {
          await push("hello", {});
          track({ n: 1 });
          return new Promise((resolve) => {
            decide = () => resolve(verdict as boolean);
          });
        },
      });
      const { first, push, transport } = await join("gate");
      expect([first, await push("early"), here.services.presence.list("gate")]).toEqual([[], undefined, {}]);
      decide();
      await shells.run(200);
      expect(transport.takeEvents()).toEqual(events);
      expect(handler).toHaveBeenCalledTimes(verdict === true ? 1 : 0);
      expect(here.services.presence.getByKey("gate", "ann")).toMatchObject(
        verdict === true ? [{ n: 1 }] : [],
      );
      expect(here.app.stats().refused.join).toBe(verdict === true ? 0 : 1);
    },
  );

  test("a join that hangs fails after connectMs, and its signal is aborted", async () => {
    const aborted = vi.fn();
    here.app.channel("hang", {
      ...SILENT,
      join: ({ signal }) => new Promise(() => signal.addEventListener("abort", aborted)),
    });
    const { transport } = await join("hang");
    await vi.advanceTimersByTimeAsync(10_000);
    expect(transport.take()[0]?.[4]).toEqual({ status: "error", response: { reason: "join crashed" } });
    expect(aborted).toHaveBeenCalledOnce();
  });

  test("no channel is left on the server if the connection closes during a rejoin", async () => {
    const { connection, send, transport } = await join("room:1");
    transport.send = () => connection.close("slow");
    send("2", "2", "room:1", "phx_join", {});
    await shells.run(100);
    expect(here.app.stats()).toMatchObject({ channels: 0, topics: 0 });
  });
});

describe("events", () => {
  test("a channel's handlers run one at a time, and finish before a leave is answered", async () => {
    const running: (() => void)[] = [];
    addSlow(here.app, running);
    const { send, transport } = await join("slow");
    for (const [ref, event] of ["do", "do", "phx_leave"].entries()) send("1", `${ref}`, "slow", event, {});
    for (const _ of [1, 2]) {
      expect(running).toHaveLength(1);
      running.shift()?.();
      await shells.run(10);
    }
    expect(transport.take().map((frame) => frame[1])).toEqual(["0", "1", "2", "1"]);
  });

  test("rejoining a channel waits at most closeMs for a handler that is still running", async () => {
    addSlow(here.app, []);
    const { push, send, transport } = await join("slow");
    await push("do");
    send("3", "3", "slow", "phx_join", {});
    here.services.topics.broadcast("slow", "said", "{}");
    expect(transport.takeEvents()).toEqual(["phx_close"]);
    vi.advanceTimersByTime(5_000);
    await shells.run(100);
    expect(transport.take()).toEqual([["3", "3", "slow", "phx_reply", OK]]);
  });

  test("channel handlers receive the output of an asynchronous schema, and never invalid input", async () => {
    const text = z.string().refine(async (text) => text !== "bad", "not allowed");
    here.app.channel("checked", {
      accepts: { say: z.object({ text }) },
      emits: {},
      join: () => true,
      on: { say: (input) => input },
    });
    const { push } = await join("checked");
    expect(await push("say", { text: "hi", admin: true })).toEqual({
      ...OK,
      response: { value: { text: "hi" } },
    });
    const invalid = { outcome: "none", code: "INVALID_ARGUMENT" };
    expect(await push("say", { text: "bad" })).toMatchObject({
      response: { ...invalid, message: "input.text is invalid: not allowed" },
    });
    for (const event of ["__proto__", "toString", "phx_reply"])
      expect(await push(event)).toMatchObject({ response: invalid });
    expect(here.app.stats().refused.event).toBe(4);
  });

  type Sender = Context<User, { said: Record<string, unknown> }>;
  test.each<[string, (context: Sender) => unknown]>([
    ["a result that is not plain JSON", () => new Date(0)],
    ["a result over outboundBytes", () => "x".repeat(8_192)],
    ["a broadcast that is not plain JSON", ({ broadcast }) => broadcast("said", { at: new Date(0) })],
    ["a broadcast that its schema rejects", ({ broadcast }) => broadcast("said", 7 as never)],
    ["a broadcast of an unknown event", ({ broadcast }) => broadcast("other" as never, {} as never)],
    ["a push over outboundBytes", ({ push }) => push("said", { text: "x".repeat(8_192) })],
    ["a track() call on a channel without presence", ({ track }) => track({})],
  ])("a channel handler's mistake is logged once, and hidden from the client: %s", async (_what, run) => {
    here.app.channel("own", {
      accepts: { run: Any },
      emits: { said: Any },
      join: () => true,
      on: { run: (_input, context) => run(context) },
    });
    const { push } = await join("own");
    expect(await push("run")).toEqual(FAILED);
    expect(here.problems).toHaveLength(1);
    expect(here.app.stats()).toMatchObject({ channels: 1, errors: 1 });
  });

  test("a channel broadcast that fails without being awaited is logged instead of thrown", async () => {
    void here.app.to("room:1").broadcast("said", { n: 1n });
    await shells.run(10);
    expect(here.problems).toEqual([expect.stringMatching(/^Cannot send an event.*payload\.n/)]);
  });

  test("channel broadcasts stay in order when their schema validation is asynchronous", async () => {
    const app = here.app.channel("ordered", {
      ...SILENT,
      emits: { slow: z.object({ n: z.number() }).refine(async ({ n }) => n > 0), fast: z.object({}) },
      join: () => true,
    });
    const { transport } = await join("ordered");
    const { broadcast } = app.to("ordered");
    await Promise.allSettled([
      broadcast("slow", { n: 1 }),
      broadcast("slow", { n: 0 }),
      broadcast("fast", { secret: 1 } as never),
    ]);
    expect(transport.take().map((frame) => frame.slice(3))).toEqual([
      ["slow", { n: 1 }],
      ["fast", {}],
    ]);
  });

  test("a broadcast from another node that exceeds outboundBytes is dropped and logged", async () => {
    const { transport } = await join("room:1");
    await serveWithoutSockets(b)
      .app.to("room:1")
      .broadcast("said", { text: "x".repeat(8_192) });
    await shells.run(100);
    expect([transport.sent, here.problems]).toEqual([[], [expect.stringContaining("too large")]]);
  });

  test("channel servers on different URL paths do not share topics", async () => {
    const { transport } = await join("room:1");
    await serveWithoutSockets(b, { path: "/other" }).app.to("room:1").broadcast("said", {});
    await shells.run(100);
    expect(transport.sent).toEqual([]);
  });

  test("a client that sends too fast is throttled to eventsPerSecond, and loses no events", async () => {
    const { send, transport } = await join("room:1");
    vi.advanceTimersByTime(1_000);
    for (let ref = 0; ref < 250; ref += 1) send("1", `${ref}`, "room:1", "echo", {});
    expect([transport.sent.length, transport.isPaused]).toEqual([100, false]);
    vi.advanceTimersByTime(1_000);
    expect(transport.sent).toHaveLength(200);
    vi.advanceTimersByTime(500);
    expect(transport.take().map((frame) => Number(frame[1]))).toEqual([...Array(250).keys()]);
    expect([transport.isPaused, here.app.stats().pauses]).toEqual([false, 1]);
  });
});

describe("revoked access", () => {
  test("a client connection expires on time even if its lifetime exceeds setTimeout's maximum delay", async () => {
    const lifetimeMs = 2 ** 31 + 1_000;
    const { transport } = here.connect({ id: "ann", expiresMs: Date.now() + lifetimeMs });
    vi.advanceTimersByTime(lifetimeMs - 1);
    expect(transport.closes).toEqual([]);
    vi.advanceTimersByTime(1);
    expect(transport.closes).toEqual(["expired"]);
  });

  test("a client whose login has expired cannot send or receive events, even before the expiry timer fires", async () => {
    const user = { id: "ann", expiresMs: Date.now() + 1_000 };
    const [reader, writer, witness] = [
      await join("room:1", { user }),
      await join("room:2", { user }),
      await join("room:2"),
    ];
    vi.setSystemTime(user.expiresMs);
    await here.app.to("room:1").broadcast("said", {});
    await writer.push("shout");
    expect([reader.transport.sent, witness.transport.sent]).toEqual([[], []]);
    expect(here.app.stats().closed.expired).toBe(2);
  });

  test("a channel does not handle a client's queued events after the client disconnects", async () => {
    const running: (() => void)[] = [];
    addSlow(here.app, running);
    const { connection, push } = await join("slow");
    await push("do");
    await push("do");
    connection.close("disconnected");
    running.shift()?.();
    await shells.run(10);
    expect([running, here.app.stats().channels]).toEqual([[], 0]);
  });
});

describe("message history and object subscriptions", () => {
  test("a channel with history replays the messages that a client missed since its cursor", async () => {
    const app = here.app.channel("log", { ...SILENT, emits: { said: Any }, history: true, join: () => true });
    const { first, transport } = await join("log");
    await shells.eventually(() => first.length + transport.sent.length === 2);
    const [, reset] = [...first, ...transport.take()];
    expect(reset).toEqual(["1", null, "log", "reset", { _cursor: expect.any(String) }]);
    await shells.until(app.to("log").broadcast("said", { n: 1 }));
    await expect(app.to("log").broadcast("said", { _cursor: "mine" })).rejects.toThrow("without _cursor");
    const second = await join("log", { params: { since: Object(reset?.[4])._cursor } });
    expect(second.first.slice(1)).toEqual([
      ["1", null, "log", "said", { n: 1, _cursor: expect.any(String) }],
    ]);
  });

  test("an object's methods can receive the logged-in user when a browser reads or calls the object", async () => {
    const Door = defineObject("door", {
      state: () => ({ banned: "" }),
      calls: {
        leave: checked(z.null(), (self, _input, user: User) => {
          self.state.banned = user.id;
        }),
      },
      reads: {
        view(state, id: string) {
          if (state.banned === id) throw Object.assign(new Error("banned"), { code: "REFUSED" });
          return `hello ${id}`;
        },
      },
    });
    a.host(Door);
    here.app.live("door:*", Door, {
      join: () => true,
      read: "view",
      args: ({ user }) => [user.id],
      calls: ["leave"],
    });
    const { first, push, send, transport } = await join("door:1");
    await shells.eventually(() => first.length + transport.sent.length === 2);
    expect([...first, ...transport.take()][1]).toMatchObject([
      "1",
      null,
      "door:1",
      "value",
      { value: "hello ann" },
    ]);
    expect(await push("other")).toMatchObject({ response: { code: "INVALID_ARGUMENT" } });
    send("1", "3", "door:1", "call", { name: "leave", input: null, id: "1" });
    await shells.run(200);
    expect(transport.takeEvents()).toEqual(["stale", "phx_reply", "refused", "phx_close"]);
    expect(here.app.stats()).toMatchObject({ channels: 0, liveValues: 0 });
  });
});

describe("limits on client input", () => {
  test("a join payload larger than joinBytes is refused", async () => {
    const { first } = await join("room:1", { params: { text: "x".repeat(9_000) } });
    expect(first).toMatchObject([{ 4: { status: "error", response: { reason: "refused" } } }]);
  });

  test("a channel's join callback can refuse a client by throwing an error with the code REFUSED", async () => {
    here.app.channel("club", {
      ...SILENT,
      join: () => Promise.reject(Object.assign(new Error("no"), { code: "REFUSED" })),
    });
    expect((await join("club")).first).toMatchObject([{ 4: { response: { reason: "refused" } } }]);
    expect(here.problems).toEqual([]);
  });

  test("errors about a synced object's stored state are hidden from the browser", async () => {
    const Club = defineObject("club", {
      state: () => ({ members: 1 }),
      schema: z.object({ members: z.number().min(0) }),
      calls: { leave: checked(z.number(), (self, count) => (self.state.members -= count)) },
      reads: { members: ({ members }) => members },
    });
    b.host(Club);
    here.app.live("club:*", Club, { join: () => true, read: "members", calls: ["leave"] });
    expect((await join("club:")).first).toMatchObject([{ 4: { response: { reason: "refused" } } }]);
    const { push } = await join("club:1");
    expect(await push("call", { name: "leave", input: 2 })).toEqual({
      status: "error",
      response: { outcome: "unsaved" },
    });
  });
});
