import { expect, test, vi } from "vitest";
import { advance, failure, scripted } from "./scripted-server.ts";

const ignore = () => {};

test("the browser client leaves a channel one second after its last listener is removed", async () => {
  const { client, accept } = scripted();
  const room = client.channel("a", { colour: "red" });
  expect(client.channel("a")).toBe(room);
  expect(() => client.live("a")).toThrow(/both/);
  const { subscribe, get } = room;
  const first = subscribe(ignore);
  const socket = await accept();
  first();
  first();
  await advance(900);
  const second = room.on("said", ignore);
  await advance(2_000);
  expect(get()).toEqual({ status: "live", value: {} });
  second();
  await advance(1_000);
  expect(socket.frames).toMatchObject([
    { event: "phx_join", payload: { colour: "red" } },
    { event: "phx_leave" },
  ]);
  expect(get().status).toBe("stale");
});

test("after rejoining a channel, the browser client ignores messages addressed to its earlier join", async () => {
  const { client, accept, logged } = scripted();
  const heard: unknown[] = [];
  const room = client.channel("a");
  room.on("said", () => {
    throw new Error("a bug in the page");
  });
  for (const event of ["said", "reset"]) room.on(event, (payload) => heard.push([event, payload]));
  const first = await accept();
  first.push("reset", { _cursor: "c0" });
  first.push("said", { line: 1, _cursor: "c1" });
  first.close();
  const socket = await accept();
  socket.push("phx_error");
  await advance(500);
  await advance(11_000);
  socket.admit({ _cursor: "reply" });
  socket.push("said", { line: 2, _cursor: "c2" }, socket.sent("phx_join")[1]);
  socket.push("said", { line: 2, _cursor: "c2" });
  socket.push("unheard", { _cursor: "c3" });
  socket.close();
  const joins = [first, socket, await accept()].flatMap((each) => each.sent("phx_join"));
  expect(joins.map(({ payload }) => payload["since"])).toEqual([undefined, "c1", "c1", "c1", "c3"]);
  expect(heard).toEqual([
    ["reset", {}],
    ["said", { line: 1 }],
    ["said", { line: 2 }],
  ]);
  expect(logged).toHaveBeenCalledTimes(2);
});

test("the browser client fetches the messages it missed while a channel had no listener", async () => {
  const { client, accept } = scripted();
  const room = client.channel("a");
  const stop = room.on("said", ignore);
  const socket = await accept();
  socket.push("reset", { _cursor: "c0" });
  stop();
  socket.push("said", { _cursor: "c1" });
  room.on("said", ignore)();
  await advance(1_000);
  room.on("said", ignore);
  expect(socket.sent("phx_join").map(({ payload }) => payload)).toEqual([{}, { since: "c0" }, {}]);
});

test("the browser client creates a new presence value on each change, without mutating the old one", async () => {
  const { client, accept } = scripted();
  const room = client.channel("a");
  room.subscribe(ignore);
  const socket = await accept();
  const entry = (ref: string) => ({ metas: [{ phx_ref: ref }] });
  socket.push("presence_diff", { joins: { bob: entry("2") }, leaves: {} });
  socket.push("presence_state", { ann: entry("1") });
  const before = room.get();
  socket.push("presence_diff", { joins: {}, leaves: { ann: entry("1") } });
  expect(before).toEqual({ status: "live", value: { ann: entry("1"), bob: entry("2") } });
  socket.close();
  const next = await accept();
  expect(room.get()).toEqual({ status: "stale", value: { bob: entry("2") } });
  next.push("presence_state", {});
  expect(room.get()).toEqual({ status: "live", value: {} });
});

test("push sends any JSON value, and refuses what JSON omits", async () => {
  const { client, accept } = scripted();
  const room = client.channel("a");
  for (const input of [0, "text", false, null]) void failure(room.push("bid", input));
  expect((await accept()).sent("bid").map(({ payload }) => payload)).toEqual([0, "text", false, null]);
  expect(await failure(room.push("bid", ignore))).toMatchObject({
    outcome: "none",
    code: "INVALID_ARGUMENT",
  });
});

test("the browser client never resends an event that it has pushed to a channel", async () => {
  const { client, accept } = scripted();
  const room = client.channel("a");
  room.subscribe(ignore);
  const results = [0, 1, 2, 3].map((index) => failure(room.push("say", { index })));
  const socket = await accept();
  const [good, bad, crashed] = socket.sent("say");
  socket.reply(good, { value: 7 });
  socket.reply(bad, { outcome: "none", code: "INVALID_ARGUMENT", message: "Too long." }, "error");
  socket.reply(crashed, { outcome: "unknown" }, "error");
  socket.close();
  expect(await Promise.all([...results, failure(room.push("say", { big: 1n }))])).toMatchObject([
    7,
    { outcome: "none", code: "INVALID_ARGUMENT", message: "Too long." },
    { outcome: "unknown", code: undefined },
    { outcome: "unknown", code: "DISCONNECTED" },
    { outcome: "none", code: "INVALID_ARGUMENT" },
  ]);
  expect((await accept()).sent("say")).toEqual([]);
});

test("the browser client sends and receives array payloads as arrays", async () => {
  const { client, accept } = scripted();
  const room = client.channel("a");
  const heard = vi.fn();
  room.on("scores", heard);
  const socket = await accept();
  socket.push("scores", [1, 2] as never);
  void failure(room.push("scores", [3]));
  expect([heard.mock.calls, socket.sent("scores")[0]?.payload]).toEqual([[[[1, 2]]], [3]]);
});

/** Listens like a message list, and returns what it hears. */
function mountList(room: { on(event: string, listener: (payload: object) => void): () => void }) {
  const heard: unknown[] = [];
  const stops = [
    room.on("reset", () => heard.push("reset")),
    room.on("said", (payload) => heard.push((payload as { n: number }).n)),
  ];
  const unmount = () => {
    for (const stop of stops) stop();
  };
  return { heard, unmount };
}

test("a listener added to an already joined channel is told to load its data before it gets messages", async () => {
  const { client, accept } = scripted();
  const room = client.channel("a");
  const first = mountList(room);
  const socket = await accept();
  const early = mountList(room);
  await advance(0);
  socket.push("reset", { _cursor: "c0" });
  socket.push("said", { n: 1, _cursor: "c1" });
  const [removed, late] = [mountList(room), mountList(room)];
  removed.unmount();
  await advance(0);
  expect(late.heard).toEqual(["reset"]);
  const later = mountList(room);
  socket.push("said", { n: 2, _cursor: "c2" });
  await advance(5_000);
  expect([first, early, removed, late, later].map(({ heard }) => heard.join())).toEqual([
    "reset,1,2",
    "reset,1,2",
    "",
    "reset,2",
    "reset,2",
  ]);
  expect(socket.sent("phx_join")).toHaveLength(1);
});

/** A room whose listeners have been given a `reset` and one recent message. */
async function openedRoom(mount: (room: Parameters<typeof mountList>[0]) => void) {
  const { client, accept } = scripted();
  const room = client.channel("a", {}, { recent: 5 });
  mount(room);
  const socket = await accept();
  socket.push("reset", { _cursor: "c0" });
  socket.push("said", { n: 1, _cursor: "c1" });
  return { room, socket };
}

test.each([
  ["a new listener", { events: ["said"], isStable: false }],
  ["the same listeners", { events: ["reset", "said"], isStable: true }],
])(
  "a UI component gets no duplicate events if it resubscribes on every render with %s",
  async (_label, { events, isStable }) => {
    const heard: unknown[] = [];
    const hear = (payload: object) => heard.push((payload as { n?: number }).n ?? "reset");
    let render = ignore;
    const { socket } = await openedRoom((room) => {
      for (const event of ["reset", "said"]) if (!events.includes(event)) room.on(event, hear);
      let stops: (() => void)[] = [];
      render = () => {
        for (const stop of stops) stop();
        stops = events.map((event) => room.on(event, isStable ? hear : (payload) => hear(payload)));
      };
      render();
    });
    for (const pauseMs of [0, 20, 6_000, 3_000]) {
      render();
      await advance(pauseMs);
    }
    socket.push("said", { n: 2, _cursor: "c2" });
    expect(heard).toEqual(["reset", 1, 2]);
  },
);

test("a remounted UI component receives the channel's recent messages again", async () => {
  let list = { heard: [] as unknown[], unmount: ignore };
  const { room } = await openedRoom((handle) => (list = mountList(handle)));
  for (const pauseMs of [1_000, 6_000, 1_000]) {
    list.unmount();
    mountList(room).unmount();
    list = mountList(room);
    await advance(pauseMs);
    expect(list.heard).toEqual(["reset", 1]);
  }
});

test.each([
  ["right after each reload", { loadMs: 10 }],
  ["after each slow reload", { loadMs: 1_500 }],
])(
  "the browser client slows down an endless reload loop in a UI component that resubscribes %s",
  async (_label, { loadMs }) => {
    const load = vi.fn(() => void setTimeout(render, loadMs));
    let render = ignore;
    const { socket } = await openedRoom((room) => {
      let stops: (() => void)[] = [];
      render = () => {
        for (const stop of stops) stop();
        stops = [room.on("reset", () => load()), room.on("said", () => {})];
      };
      render();
    });
    await advance(30_000);
    load.mockClear();
    for (let count = 0; count < 200; count++) {
      await advance(100);
      socket.push("said", {});
    }
    expect(load).toHaveBeenCalledTimes(10);
  },
);

test.each([
  ["each immediately after unmounting", { gapMs: undefined }],
  ["each 50 ms after unmounting", { gapMs: 50 }],
])("a UI component gets a channel's recent messages after many remounts, %s", async (_label, { gapMs }) => {
  let list = { heard: [] as unknown[], unmount: ignore };
  const { room } = await openedRoom((handle) => (list = mountList(handle)));
  for (const remounts of [2, 3, 10, 1]) {
    for (let count = 0; count < remounts; count++) {
      await advance(100);
      list.unmount();
      if (gapMs !== undefined) await advance(gapMs);
      list = mountList(room);
    }
    await advance(2_000);
    expect(list.heard).toEqual(["reset", 1]);
  }
});

test("a UI component remounted every 3 s gets the channel's recent messages without delay", async () => {
  let list = { heard: [] as unknown[], unmount: ignore };
  const { room } = await openedRoom((handle) => (list = mountList(handle)));
  for (let count = 0; count < 10; count++) {
    await advance(3_000);
    list.unmount();
    list = mountList(room);
    await advance(0);
    expect(list.heard).toEqual(["reset", 1]);
  }
});

test("a remounted reset listener replays nothing to another component's listener", async () => {
  const [count, load] = [vi.fn(), vi.fn()];
  const { room } = await openedRoom((handle) => handle.on("said", count));
  for (let mounts = 0; mounts < 3; mounts++) {
    const unmount = room.on("reset", () => load());
    await advance(0);
    unmount();
  }
  expect([count.mock.calls.length, load.mock.calls.length]).toEqual([1, 3]);
});

test("a listener added without a reset listener gets only new messages", async () => {
  const { room, socket } = await openedRoom(mountList);
  const list = mountList(room);
  await Promise.resolve();
  const heard = vi.fn();
  room.on("said", heard);
  await advance(2_000);
  socket.push("said", { n: 2, _cursor: "c2" });
  expect([list.heard, heard.mock.calls]).toEqual([["reset", 1, 2], [[{ n: 2 }]]]);
});

test("a message that arrives while a replay is paused is delivered once, in order", async () => {
  const { room, socket } = await openedRoom(mountList);
  let heard: unknown[] = [];
  for (let mounts = 0; mounts < 4; mounts++) {
    heard = mountList(room).heard;
    await advance(10);
  }
  expect(heard).toEqual([]);
  socket.push("said", { n: 2, _cursor: "c2" });
  await advance(2_000);
  expect(heard).toEqual(["reset", 1, 2]);
});

test("a listener that a render replaces before its replay still gets the recent messages", async () => {
  const { room } = await openedRoom(mountList);
  const heard = vi.fn();
  room.on("reset", ignore);
  const stop = room.on("said", ignore);
  await Promise.resolve();
  stop();
  room.on("said", heard);
  await advance(0);
  expect(heard.mock.calls).toEqual([[{ n: 1 }]]);
});

test("the browser client refetches recent messages if the server reset the channel while nobody was listening", async () => {
  let list = { heard: [] as unknown[], unmount: ignore };
  const { room, socket } = await openedRoom((handle) => (list = mountList(handle)));
  list.unmount();
  socket.push("reset", { _cursor: "d0" });
  await advance(50);
  mountList(room);
  expect(socket.sent("phx_join").map(({ payload }) => payload)).toEqual([{ _recent: 5 }, { _recent: 5 }]);
});

test("the browser client rejoins a channel when a new listener asks for its recent messages", async () => {
  const { client, accept } = scripted();
  client.channel("a").subscribe(ignore);
  const socket = await accept();
  socket.push("reset", { _cursor: "c2" });
  const room = client.channel("a", undefined, { recent: 2 });
  const first = mountList(room);
  await advance(0);
  socket.admit();
  socket.push("reset", { _cursor: "c0" });
  for (const n of [1, 2, 3]) socket.push("said", { n, _cursor: `c${n}` });
  socket.push("phx_cursor", { _cursor: "c4" });
  const late = mountList(client.channel("a", undefined, { recent: 1 }));
  await advance(5_000);
  expect([first.heard.join(), late.heard.join()]).toEqual(["reset,1,2,3", "reset,2,3"]);
  socket.close();
  const joins = [socket, await accept()].flatMap((each) => each.sent("phx_join"));
  expect(joins.map(({ payload }) => payload)).toEqual([{}, { _recent: 2 }, { since: "c4", _recent: 2 }]);
  expect(() => client.channel("a", {}, { recent: -1 })).toThrow(/whole number/);
});

test("the browser client clears its presence list if the server sends none after a reconnect", async () => {
  const { client, accept } = scripted();
  const room = client.channel("a");
  room.subscribe(ignore);
  const socket = await accept();
  socket.push("presence_state", { ann: { metas: [] } });
  socket.close();
  await accept();
  await advance(3_000);
  expect(room.get()).toEqual({ status: "live", value: {} });
});

test("recent messages replayed to a new listener include the client's own broadcasts", async () => {
  const { client, accept } = scripted();
  const room = client.channel("a", undefined, { recent: 2 });
  const first = mountList(room);
  const socket = await accept();
  socket.push("reset", { _cursor: "c0" });
  socket.push("said", { n: 1, _cursor: "c1" });
  socket.push("phx_cursor", { _cursor: "c2", skipped: ["said", { n: 2 }] });
  const late = mountList(room);
  await advance(0);
  expect([first.heard.join(), late.heard.join()]).toEqual(["reset,1", "reset,1,2"]);
});

test("a list that raises recent repeats no message to a counter, and is refilled when it raises it again", async () => {
  const { client, accept } = scripted();
  const count = vi.fn();
  client.channel("a").on("said", count);
  const socket = await accept();
  const sendHistory = async () => {
    await advance(2_000);
    socket.admit();
    socket.push("reset", { _cursor: "c0" });
    for (const n of [1, 2]) socket.push("said", { n, _cursor: `c${n}` });
  };
  await sendHistory();
  const { heard } = mountList(client.channel("a", {}, { recent: 5 }));
  await sendHistory();
  client.channel("a", {}, { recent: 10 });
  await sendHistory();
  expect(heard.slice(-6)).toEqual(["reset", 1, 2, "reset", 1, 2]);
  expect(count).toHaveBeenCalledTimes(2);
});

test("a counter that is added again while a list mounts gets no message twice", async () => {
  const { client, accept } = scripted();
  const room = client.channel("a", {}, { recent: 5 });
  const count = vi.fn();
  const off = room.on("said", count);
  const socket = await accept();
  await advance(2_000);
  socket.admit();
  socket.push("reset", { _cursor: "c0" });
  for (const n of [1, 2]) socket.push("said", { n, _cursor: `c${n}` });
  await advance(2_000);
  off();
  room.on("said", count);
  const { heard } = mountList(room);
  await advance(2_000);
  expect(heard).toEqual(["reset", 1, 2]);
  expect(count).toHaveBeenCalledTimes(2);
});

test("a room does not call a listener that an earlier listener of the same message removed", async () => {
  const { client, accept } = scripted();
  const room = client.channel("a");
  const heard: string[] = [];
  room.on("said", () => remove());
  const remove = room.on("said", () => heard.push("removed"));
  room.on("said", () => heard.push("kept"));
  (await accept()).push("said", {});
  expect(heard).toEqual(["kept"]);
});
