import { getEventListeners } from "node:events";
import { expect, test, vi } from "vitest";
import { ScriptedPolling } from "./scripted-polling.ts";
import { advance, failure, type ScriptedSocket, scripted } from "./scripted-server.ts";

const ignore = () => {};
const POLLING = { status: "connected", transport: "longpoll" };
const WEBSOCKET = { status: "connected", transport: "websocket" };

function start() {
  const fixture = scripted();
  const polling = new ScriptedPolling(fixture.fetch);
  const room = fixture.client.channel("a");
  room.subscribe(ignore);
  return { ...fixture, polling, room, state: fixture.client.connection.get };
}

async function startPolling() {
  const fixture = start();
  (await fixture.attempt()).close();
  await advance(1);
  return fixture;
}

test.each<[string, (socket: ScriptedSocket) => unknown]>([
  ["is cut", (socket) => socket.close()],
  ["stays silent", () => advance(4_000)],
  ["receives text that is not a frame", (socket) => socket.onmessage({ data: "<html>" })],
])(
  "the browser client falls back to long polling if a newly opened WebSocket fails: it %s",
  async (_label, fail) => {
    const { attempt, room, state } = start();
    const socket = await attempt();
    socket.upgrade();
    expect(state()).toEqual({ status: "connecting" });
    await fail(socket);
    await advance(1);
    expect([state(), room.get().status]).toEqual([POLLING, "live"]);
  },
);

test("the browser client falls back to polling after three short-lived WebSockets", async () => {
  const { accept, attempt, polling, state } = start();
  for (let count = 0; count < 3; count++) (await accept()).close();
  const shortLived = await attempt();
  shortLived.open();
  await advance(4_000);
  shortLived.close();
  expect([state(), polling.sent("phx_join").length]).toEqual([POLLING, 1]);
  const lasting = await attempt();
  lasting.open();
  await advance(5_000);
  lasting.reply(lasting.control[1]);
  expect(state()).toEqual(WEBSOCKET);
});

test("the browser client does not fall back to long polling when the server closes its WebSockets", async () => {
  const { accept, fetch } = start();
  for (let count = 0; count < 5; count++) (await accept()).close(1012);
  expect(fetch).not.toHaveBeenCalled();
});

test("after an outage, the browser client retries a WebSocket before settling for long polling", async () => {
  const { attempt, fetch, polling, state } = start();
  fetch.mockRejectedValueOnce(new Error("down"));
  (await attempt()).close();
  (await attempt()).close();
  const afterOutage = await attempt();
  expect([polling.sessions, polling.sent("phx_join")]).toEqual([1, []]);
  afterOutage.close();
  await advance(1);
  expect(state()).toEqual(POLLING);
});

test("a long-polling client switches to a WebSocket only after its pending events are answered", async () => {
  const { attempt, polling, room, state } = await startPolling();
  (await attempt()).close();
  const socket = await attempt();
  const before = room.push("say", { text: "before" });
  socket.open();
  await advance(1);
  socket.reply(socket.control[1]);
  const during = room.push("say", { text: "during" });
  await advance(100);
  expect([state(), polling.sent("say").length]).toEqual([POLLING, 1]);
  for (const frame of polling.sent("say")) polling.reply(frame, { value: 1 });
  await advance(0);
  socket.admit();
  await advance(0);
  expect(polling.sent("phx_leave")).toEqual([]);
  socket.reply(socket.control[2]);
  socket.reply(socket.sent("say")[0], { value: 2 });
  expect([state(), await before, await during]).toEqual([WEBSOCKET, 1, 2]);
  expect(polling.sent("phx_leave")).toHaveLength(1);
});

test.each([
  ["delivers each broadcast exactly once if the WebSocket responds in time", true, ["a", "b", "b", "c", "d"]],
  ["duplicates no broadcast, even if the WebSocket responds too late", false, ["b", "c", "d"]],
])("a switch from polling to a WebSocket %s", async (_label, answers, expected) => {
  const { attempt, polling, room } = await startPolling();
  const heard: unknown[] = [];
  room.on("said", ({ line }) => heard.push(line));
  const socket = await attempt();
  const say = (line: string) =>
    socket.onmessage({ data: JSON.stringify([null, null, "a", "said", { line }]) });
  socket.open();
  await advance(1);
  socket.reply(socket.control[1]);
  for (const line of "abb") polling.broadcast("a", "said", { line });
  socket.admit();
  await advance(1_000);
  polling.broadcast("a", "said", { line: "c" });
  await advance(0);
  for (const line of "bc") say(line);
  if (answers) socket.reply(socket.control[2]);
  await advance(2_000);
  say("d");
  expect(heard).toEqual(expected);
});

test("the browser client keeps long polling instead of upgrading while a slow request is pending", async () => {
  const { attempt, polling, room, state } = await startPolling();
  const socket = await attempt();
  void failure(room.push("slow", {}));
  socket.open();
  await advance(1);
  socket.reply(socket.control[1]);
  void failure(room.push("say", {}));
  await advance(3_000);
  expect([state(), socket.readyState, polling.sent("say").length]).toEqual([POLLING, 3, 1]);
});

test("a polling client splits its requests by number of frames and by size", async () => {
  const { polling, room } = await startPolling();
  polling.batches.length = 0;
  const texts = [...Array.from({ length: 101 }, () => "a"), "b".repeat(70_000), "c"];
  for (const text of texts) void failure(room.push("say", { text }));
  await advance(0);
  expect(polling.batches.map((batch) => batch.length)).toEqual([100, 1, 1, 1]);
});

test("a polling client does not leak abort listeners across requests", async () => {
  const { client, fetch, polling } = await startPolling();
  fetch.mockImplementation((_url, init) => {
    // Like the `fetch` of Node.js, which removes its listener only after a garbage collection.
    init.signal?.addEventListener("abort", ignore.bind(undefined));
    return polling.serve(init);
  });
  for (let count = 0; count < 5; count++) {
    polling.broadcast("a", "said", {});
    await advance(0);
  }
  const signal = fetch.mock.lastCall?.[1].signal as AbortSignal;
  expect(getEventListeners(signal, "abort")).toHaveLength(1);
  client.close();
  expect(signal.aborted).toBe(true);
});

test("a polling client does not repeat a call that was answered with 413", async () => {
  const { client, polling } = await startPolling();
  const list = client.live("b");
  list.subscribe(ignore);
  await advance(0);
  polling.postStatus = 413;
  expect(await failure(list.calls["add"]?.("large"))).toMatchObject({
    message: expect.stringMatching(/too large/),
  });
});

test("a polling client keeps its session token out of URLs, and leaves its topics when it closes", async () => {
  const { client, fetch, polling } = await startPolling();
  client.close();
  await advance(0);
  expect([...new Set(fetch.mock.calls.map(([url]) => url))]).toEqual([
    "http://127.0.0.1/socket/longpoll?vsn=2.2.0",
  ]);
  expect(polling.sent("phx_leave")).toEqual([[null, null, "a", "phx_leave", {}]]);
});

test("a closing polling client sends its queued events in order before leaving", async () => {
  const { client, polling, room } = await startPolling();
  void failure(room.push("say", { n: 1 }));
  await Promise.resolve();
  void failure(room.push("say", { n: 2 }));
  client.close();
  await advance(0);
  const frames = polling.batches.slice(-2).map((batch) => batch.map(([, , , event]) => event));
  expect(frames).toEqual([["say"], ["say", "phx_leave"]]);
});

test("a long-polling client does not switch to a WebSocket authenticated as another user", async () => {
  const { attempt, polling, room } = await startPolling();
  const socket = await attempt();
  const heard = vi.fn();
  room.on("said", heard);
  socket.open({ login: "bob.2" });
  polling.broadcast("a", "said", {});
  await advance(1);
  expect([socket.readyState, heard.mock.calls]).toEqual([3, []]);
});

test.each([
  ["with cookies if the server allows them", 0, "include"],
  ["with cookies even after a temporary network error", 1, "include"],
  ["without cookies if the server does not allow them", Number.POSITIVE_INFINITY, "same-origin"],
])("cross-origin long-polling requests are sent %s", async (_label, failures, credentials) => {
  const { attempt, fetch, polling, state } = start();
  vi.stubGlobal("origin", "http://localhost");
  let remaining = failures;
  fetch.mockImplementation((_url, init) =>
    init.credentials === "include" && remaining-- > 0 ? Promise.reject(new TypeError()) : polling.serve(init),
  );
  (await attempt()).close();
  await advance(1);
  const used = fetch.mock.calls.flatMap(([, init]) => (init.method === "OPTIONS" ? [] : [init.credentials]));
  expect([state(), [...new Set(used)]]).toEqual([POLLING, [credentials]]);
});

test.each([
  [
    "a refused login if the response body says so",
    { reason: "refused", message: "No." },
    { status: "refused", reason: "No." },
  ],
  ["an outage if the response body gives no reason", {}, { status: "connecting" }],
])("a long-polling client treats HTTP 403 as %s", async (_label, body, expected) => {
  const { attempt, polling, state } = start();
  polling.refusal = { status: 403, ...body };
  (await attempt()).close();
  await advance(1);
  expect(state()).toEqual(expected);
});

test("two identical broadcasts both arrive during a switch from polling to a WebSocket", async () => {
  const { attempt, polling, room } = await startPolling();
  const heard = vi.fn();
  room.on("liked", heard);
  const socket = await attempt();
  socket.open();
  await advance(1);
  socket.reply(socket.control[1]);
  polling.broadcast("a", "liked", {});
  socket.admit();
  await advance(1_000);
  // The first is the copy of the polled broadcast.
  for (const _ of [1, 2]) socket.onmessage({ data: JSON.stringify([null, null, "a", "liked", {}]) });
  socket.reply(socket.control[2]);
  await advance(0);
  expect(heard).toHaveBeenCalledTimes(2);
});

/** Brings a polling client to the point at which it has sent its joins on the WebSocket. */
async function startMove(prepare: (fixture: ReturnType<typeof start>) => unknown = ignore) {
  const fixture = await startPolling();
  prepare(fixture);
  const socket = await fixture.attempt();
  socket.open();
  await advance(1);
  socket.reply(socket.control[1]);
  const finish = async () => {
    await advance(0);
    socket.reply(socket.control[2]);
  };
  return { ...fixture, finish, socket };
}

test("direct messages to a user arrive exactly once during a switch from polling to a WebSocket", async () => {
  const { finish, polling, room, socket } = await startMove();
  const heard: unknown[] = [];
  room.on("said", ({ line }) => heard.push(line));
  const joinRef = polling.sent("phx_join")[0]?.[0];
  for (const payload of [{ line: "a" }, { line: "replayed", _cursor: "c1" }, { line: "b" }])
    polling.broadcast("a", "said", payload, joinRef);
  socket.admit();
  for (const line of "bc") socket.push("said", { line });
  await finish();
  expect(heard).toEqual(["a", "b", "c"]);
});

test("the browser client ignores polled state patches while it switches to a WebSocket", async () => {
  const { client, finish, polling, socket } = await startMove(({ client }) =>
    client.live("b").subscribe(ignore),
  );
  polling.broadcast("b", "patch", { ops: [], version: "1.2" }, polling.sent("phx_join")[1]?.[0]);
  for (const join of socket.sent("phx_join")) socket.reply(join);
  socket.push("value", { value: 2, version: "1.2" });
  await finish();
  expect(client.live("b").get()).toEqual({ status: "live", value: 2 });
});

test.each([
  [
    "recovers from a join that is briefly refused while it switches from polling to a WebSocket",
    { isFreed: true, last: "live" },
  ],
  [
    "reports a join that is still refused after it switches from polling to a WebSocket",
    { isFreed: false, last: "refused" },
  ],
])("the browser client %s", async (_label, { isFreed, last }) => {
  const { finish, polling, room, socket } = await startMove();
  const statuses: string[] = [];
  room.subscribe(({ status }) => statuses.push(status));
  socket.admit({ reason: "refused" }, "error");
  await finish();
  for (let step = 0; step < 12; step++) {
    await advance(500);
    if (isFreed && polling.sent("phx_leave").length > 0) socket.admit();
    else socket.admit({ reason: "refused" }, "error");
  }
  expect(statuses).toEqual([last]);
});

test("with long polling, the code that awaits a reply runs before the next frame", async () => {
  const { client, fetch, attempt } = scripted();
  const polling = new ScriptedPolling(fetch);
  const room = client.channel("a");
  const heard = vi.fn();
  void room.push("start", {}).then(async () => {
    // Like an application's layers of async functions.
    for (let depth = 0; depth < 20; depth++) await undefined;
    room.on("progress", heard);
  });
  for (let count = 0; count < 2; count++) (await attempt()).close();
  await advance(500);
  polling.broadcast("a", "progress", { n: 0 });
  for (const frame of polling.sent("start")) polling.reply(frame);
  for (const n of [1, 2]) polling.broadcast("a", "progress", { n });
  await advance(10);
  expect(heard.mock.calls).toEqual([[{ n: 1 }], [{ n: 2 }]]);
});
