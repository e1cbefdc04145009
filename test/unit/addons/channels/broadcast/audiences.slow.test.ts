import { beforeEach, describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { checked, defineObject } from "../../../../../src/index.ts";
import { failed, ok, refusal, twoServers } from "../../../../support/channels/channels-joins.ts";
import { addSlow } from "../../../../support/channels/rooms.ts";

const world = twoServers();
const { join } = world;
const Line = z.object({ line: z.string() });
const Counter = defineObject("counter", {
  state: () => ({ count: 0 }),
  calls: {},
  reads: { count: (state) => state.count },
});
const bob = { id: "bob" };
const said = (line: string) => ["said", expect.objectContaining({ line })];
const removed = [
  ["refused", { message: "Goodbye." }],
  ["phx_close", {}],
];

/** Adds the channel `chat:*` on both nodes, and returns the first node's app. */
function addChat(options: { history: false } | { history: true; recent?: number }) {
  const add = ({ app }: typeof world.here) =>
    app.channel("chat:*", {
      ...options,
      accepts: { say: Line },
      emits: { said: Line },
      join: () => true,
      on: { say: (input, { broadcastFrom }) => broadcastFrom("said", input) },
    });
  add(world.there);
  return add(world.here);
}

describe.each([
  ["a channel without history", { history: false }],
  ["a channel with history", { history: true }],
] as const)("message recipients in %s", (_label, options) => {
  test("broadcastFrom skips the sender, but not the same user's other clients", async () => {
    addChat(options);
    const sender = await join("chat:1");
    const others = [
      await join("chat:1", { clientId: "other tab" }),
      await join("chat:1", { clientId: null }),
      await join("chat:1", { served: world.there, user: bob }),
    ];
    sender.push("say", { line: "hi" });
    expect((await sender.take()).filter(([event]) => event !== "phx_cursor")).toEqual([ok()]);
    for (const { take } of others) expect(await take()).toEqual([said("hi")]);
  });

  test("a channel's send() reaches one user's clients in one topic, on all nodes", async () => {
    const app = addChat(options);
    const anns = [await join("chat:1"), await join("chat:1", { served: world.there })];
    const others = [await join("chat:2"), await join("chat:1", { served: world.there, user: bob })];
    await app.to("chat:1").send("ann", "said", { line: "psst" });
    for (const { take } of anns) expect(await take()).toEqual([["said", { line: "psst" }]]);
    for (const { take } of others) expect(await take()).toEqual([]);
    await expect(app.to("chat:1").send("ann", "said", { line: 1 } as never)).rejects.toThrow("payload.line");
  });

  test("direct messages, broadcasts and a removal notice reach a user in the order sent", async () => {
    const room = addChat(options).to("chat:1");
    const anns = [await join("chat:1"), await join("chat:1", { served: world.there })];
    const talk = async (): Promise<void> => {
      for (const line of "abc") {
        await room.broadcast("said", { line });
        for (const count of [1, 2]) await room.send("ann", "said", { line: line + count });
      }
      room.remove("ann", "Goodbye.");
    };
    await world.shells.until(talk());
    const lines = [..."abc"].flatMap((line) => [line, `${line}1`, `${line}2`]);
    for (const { take } of anns) expect(await take()).toEqual([...lines.map(said), ...removed]);
  });

  test("removing a user from a topic takes effect on all nodes before the next broadcast", async () => {
    const app = addChat(options);
    const anns = [await join("chat:1"), await join("chat:1", { served: world.there })];
    const stays = await join("chat:1", { served: world.there, user: bob });
    const elsewhere = await join("chat:2");
    void app.to("chat:1").broadcast("said", { line: "before" });
    app.to("chat:1").remove("ann", "Goodbye.");
    void app.to("chat:1").broadcast("said", { line: "after" });
    for (const { take } of anns)
      expect(await take()).toEqual([...(options.history ? [] : [said("before")]), ...removed]);
    expect([await stays.take(), await elsewhere.take()]).toEqual([[said("before"), said("after")], []]);
    expect([world.here.problems, world.there.problems]).toEqual([[], []]);
  });

  test.each([1, 500])(
    "a user removed from a topic gets all earlier broadcasts, but no later ones (earlier broadcasts: %i)",
    async (count) => {
      const room = addChat(options).to("chat:1");
      const anns = [await join("chat:1"), await join("chat:1", { served: world.there })];
      const lines = Array.from({ length: count }, (_, index) => String(index));
      const kick = async (): Promise<void> => {
        await Promise.all(lines.map((line) => room.broadcast("said", { line })));
        room.remove("ann", "Goodbye.");
        await Promise.all([
          room.send("ann", "said", { line: "after" }),
          room.broadcast("said", { line: "after" }),
        ]);
      };
      await world.shells.until(kick());
      for (const { take } of anns) expect(await take()).toEqual([...lines.map(said), ...removed]);
      expect(world.there.app.stats()).toMatchObject({ channels: 0, histories: 0 });
    },
  );
});

test("removing a user from a topic does not resend messages that the user already has", async () => {
  const room = addChat({ history: true }).to("chat:1");
  const { push, take } = await join("chat:1", { served: world.there });
  await world.shells.until(room.broadcast("said", { line: "old" }));
  push("say", { line: "newer" });
  await take();
  room.remove("ann", "Goodbye.");
  expect(await take()).toEqual(removed);
});

test("a user removed from a topic gets earlier broadcasts before the removal notice, even if they are delayed", async () => {
  const room = addChat({ history: false }).to("chat:1");
  const { take } = await join("chat:1", { served: world.there });
  const { topics } = world.here.services;
  const publish = vi.spyOn(topics, "publish").mockImplementation(() => {});
  await room.broadcast("said", { line: "before" });
  room.remove("ann", "Goodbye.");
  await world.shells.run(200);
  const queued = [...publish.mock.calls];
  publish.mockRestore();
  for (const message of queued) topics.publish(...message);
  expect(await take()).toEqual([said("before"), ...removed]);
});

test("a user is removed from a topic even if one removal message is lost", async () => {
  addChat({ history: false });
  const { take } = await join("chat:1", { served: world.there });
  vi.spyOn(world.here.services.topics, "publish").mockImplementation(() => {});
  world.here.app.to("chat:1" as "lobby").remove("ann", "Goodbye.");
  await world.shells.run(200);
  vi.advanceTimersByTime(world.there.settings.limits.settleMs);
  expect(await take()).toEqual(removed);
});

describe("REFUSED errors thrown by an object", () => {
  const Door = defineObject("door", {
    state: () => ({}),
    calls: { open: (_self, code: string) => Promise.reject(Object.assign(new Error("Locked."), { code })) },
  });
  const Porter = defineObject("porter", {
    state: () => ({}),
    calls: { open: (_self, code: string): Promise<never> => world.b.object(Door, "1").open(code) },
  });
  const open = (code: string) => world.a.object(Door, "1").open(code);
  beforeEach(() => {
    world.b.host(Door);
    world.b.host(Porter);
  });

  test("channel clients see the message of an object's error only if its code is REFUSED", async () => {
    const Code = z.object({ code: z.string() });
    world.here.app.channel("hall", {
      join: () => true,
      accepts: { open: Code, ask: Code },
      on: { open: ({ code }) => open(code), ask: ({ code }) => world.a.object(Porter, "1").open(code) },
    });
    const { push, take } = await join("hall");
    for (const code of ["REFUSED", "INVALID_ARGUMENT"])
      for (const event of ["open", "ask"]) push(event, { code });
    const [shown, hidden] = [{ code: "REFUSED", message: "Locked." }, {}].map((fields) =>
      failed({ outcome: "unknown", ...fields }),
    );
    expect(await take()).toEqual([shown, shown, hidden, hidden]);
  });

  test("a client sees the error message of a nested object call only if its code is REFUSED", async () => {
    const Hall = defineObject("hall", {
      state: () => ({}),
      calls: { open: checked(z.string(), (_self, code) => open(code)) },
      reads: { size: () => 0 },
    });
    world.b.host(Hall);
    world.here.app.live("hall", Hall, { join: () => true, read: "size", calls: ["open"] });
    const { push, take } = await join("hall");
    for (const input of ["REFUSED", "REFUSED", "INVALID_ARGUMENT"])
      push("call", { name: "open", input, id: input });
    const responses = (await take()).map(([, payload]) => Object(payload).response.message);
    expect(responses).toEqual(["Locked.", "Locked.", undefined]);
  });

  test("a client is told why an object refused its channel join", async () => {
    world.here.app.channel("hall", { join: () => open("REFUSED") });
    expect((await join("hall")).first).toEqual([failed({ reason: "refused", message: "Locked." })]);
  });
});

test("a removed user gets no later broadcast, even with 2,000 other removals queued", async () => {
  const room = addChat({ history: false }).to("chat:1");
  const { take } = await join("chat:1", { served: world.there });
  for (let index = 0; index < 2_000; index += 1) room.remove(`guest ${index}`);
  room.remove("ann", "Goodbye.");
  await room.broadcast("said", { line: "after" });
  expect(await take()).toEqual(removed);
});

test("removing a user from a topic cancels that user's pending join on another node", async () => {
  const aborted = vi.fn();
  world.there.app.channel("gate", {
    join: ({ signal }) => new Promise(() => signal.addEventListener("abort", aborted)),
  });
  const { take } = await join("gate", { served: world.there });
  const app = world.here.app.channel("gate", { join: () => true });
  app.to("gate").remove("ann", "Goodbye.");
  expect(await take()).toEqual([failed({ reason: "refused", message: "Goodbye." })]);
  expect(aborted).toHaveBeenCalledOnce();
});

test("a channel does not handle the queued events of a user who was removed from its topic", async () => {
  const running: (() => void)[] = [];
  addSlow(world.here.app, running);
  const { push, take } = await join("slow");
  push("do");
  push("do");
  world.here.app.to("slow" as "lobby").remove("ann", "Goodbye.");
  running.shift()?.();
  expect(await take()).toEqual([
    failed({ outcome: "none", code: "REFUSED", message: "Goodbye." }),
    ok(),
    ...removed,
  ]);
  expect(running).toEqual([]);
});

test("a client sees the message of a REFUSED error thrown by the join callback", async () => {
  world.here.app.channel("club", { join: () => Promise.reject(refusal("Members only.")) });
  expect((await join("club")).first).toEqual([failed({ reason: "refused", message: "Members only." })]);
});

test("a client that rejoins on another node is not replayed its own broadcast", async () => {
  addChat({ history: true });
  const { connection, first, push, take } = await join("chat:1");
  push("say", { line: "mine" });
  await take();
  connection.closed();
  const params = { since: Object(first[1]?.[1])._cursor };
  expect((await join("chat:1", { served: world.there, params })).first).not.toContainEqual(said("mine"));
  expect((await join("chat:1", { user: bob, params })).first).toContainEqual(said("mine"));
});

test.each([
  ["only as many recent messages as it asks for", { recent: 2 }, 1, ["3"]],
  ["no more recent messages than the channel allows", { recent: 2 }, 9, ["2", "3"]],
  ["no recent messages if the count it asks for is not a number", { recent: 2 }, "2", []],
  ["no recent messages from a channel that does not offer them", {}, 2, []],
])("a joining client gets %s", async (_label, route, asked, lines) => {
  const app = addChat({ history: true, ...route });
  for (const line of ["1", "2", "3"]) await world.shells.until(app.to("chat:1").broadcast("said", { line }));
  const { first } = await join("chat:1", { params: { _recent: asked } });
  expect(first.slice(2)).toEqual(lines.map(said));
});

test("a channel's join callback does not see the protocol's internal parameters", async () => {
  const seen: unknown[] = [];
  world.here.app.channel("plain", { join: ({ params }) => seen.push(params) > 0 });
  await join("plain", { params: { _recent: 1, _version: "1.1", as: "guest" } });
  expect(seen).toEqual([{ as: "guest" }]);
});

test("a channel accepts an array as a broadcast payload only if message history is off", async () => {
  const route = { emits: { scores: z.array(z.number()) }, join: () => true };
  const app = world.here.app.channel("game", route).channel("log", { ...route, history: true });
  const { take } = await join("game");
  await app.to("game").broadcast("scores", [1, 2]);
  expect(await take()).toEqual([["scores", [1, 2]]]);
  await expect(app.to("log").broadcast("scores", [1, 2])).rejects.toThrow("not an array");
});

describe("presence", () => {
  const Status = z.object({ status: z.enum(["here", "away"]) });
  const metasOf = (topic: string) => world.here.services.presence.getByKey(topic, "ann");

  test("a client that subscribes to an object is in its presence list until the server removes the user", async () => {
    world.a.host(Counter);
    const app = world.here.app.live("counter:*", Counter, {
      read: "count",
      presence: Status,
      join: ({ track }) => track({ status: "here" }) === undefined,
    });
    const { first, take } = await join("counter:1");
    expect(Object.fromEntries(first)).toMatchObject({
      value: { value: 0 },
      presence_state: { ann: { metas: [{ status: "here" }] } },
    });
    app.to("counter:1").remove("ann", "Goodbye.");
    expect([await take(), metasOf("counter:1")]).toEqual([removed, []]);
  });

  test("a client denied access to a synced object is excluded from its presence", async () => {
    const Diary = defineObject("diary", {
      state: () => ({}),
      calls: {},
      reads: {
        text(_state, userId: string) {
          if (userId !== "ann") throw refusal("Private.");
          return "Dear diary";
        },
      },
    });
    world.b.host(Diary);
    world.here.app.live("diary", Diary, {
      read: "text",
      args: ({ user }) => [user.id],
      presence: true,
      join: () => true,
    });
    const owner = await join("diary");
    const { first } = await join("diary", { user: bob });
    expect([first, await owner.take()]).toEqual([
      [ok(), ["refused", { message: "Private." }], ["phx_close", {}]],
      [],
    ]);
  });

  test("a channel stores only presence metadata that matches its presence schema", async () => {
    world.here.app.channel("desk", {
      presence: Status,
      accepts: { become: z.looseObject({}) },
      join: () => true,
      on: { become: (meta, { track }) => track(meta as never) },
    });
    const { push, take } = await join("desk");
    push("become", { status: "asleep" });
    expect([await take(), metasOf("desk")]).toEqual([[failed({ outcome: "unknown" })], []]);
    expect(world.here.problems).toEqual([expect.stringContaining("meta.status is invalid")]);
    push("become", { status: "away", secret: 1 });
    await take();
    expect(metasOf("desk")).toEqual([{ status: "away", phx_ref: expect.any(String) }]);
  });
});
