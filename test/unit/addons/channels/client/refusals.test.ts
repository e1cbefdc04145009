import { expect, test, vi } from "vitest";
import { advance, failure, type ScriptedSocket, scripted } from "./scripted-server.ts";

const ignore = () => {};
const BANNED = { status: "refused", reason: "Banned." };

const refuse = (socket: ScriptedSocket) => socket.admit({ reason: "refused", message: "Banned." }, "error");

async function refusedRoom(hello = {}) {
  let tokens = 0;
  const fixture = scripted({ token: () => `token-${++tokens}` });
  const room = fixture.client.channel("a", { code: 1 });
  const statuses: string[] = [];
  room.subscribe(({ status }) => statuses.push(status));
  room.on("said", ignore);
  const socket = await fixture.attempt();
  socket.open(hello);
  refuse(socket);
  return { ...fixture, room, socket, statuses };
}

test.each([
  ["the server's message", { response: { reason: "refused", message: "Banned." }, reason: "Banned." }],
  [
    "a default message if the server gave none",
    { response: { reason: "refused" }, reason: 'The server refused the topic "a".' },
  ],
  [
    "that the server has no route for the topic",
    {
      response: { reason: "unmatched topic" },
      reason: 'The server has no route for the topic "a".',
    },
  ],
])("the browser client gives up on a refused join and reports %s", async (_label, { response, reason }) => {
  const { client, attempt } = scripted();
  const room = client.channel("a", { code: 1 });
  room.subscribe(ignore);
  const pushed = failure(room.push("say", {}));
  const socket = await attempt();
  socket.open();
  for (const passing of ["join crashed", "rate limited"]) {
    socket.admit({ reason: passing }, "error");
    await advance(1_000);
  }
  socket.admit(response, "error");
  client.channel("a", { code: 1 });
  const error = { outcome: "none", code: "REFUSED", message: reason };
  expect([await pushed, await failure(room.push("say", {}))]).toMatchObject([error, error]);
  await advance(10_000);
  expect([room.get(), socket.frames.length]).toEqual([{ status: "refused", reason }, 3]);
});

type Refused = Awaited<ReturnType<typeof refusedRoom>>;

test.each<[string, (fixture: Refused) => unknown]>([
  ["a new listener", ({ room }) => room.on("said", ignore)],
  ["new parameters", ({ client }) => client.channel("a", { code: 2 })],
  [
    "a new connection",
    async ({ socket, attempt }) => {
      socket.close();
      (await attempt()).open();
    },
  ],
  [
    "a renewed token",
    async ({ socket }) => {
      await advance(2_000);
      socket.reply(socket.control.find(({ event }) => event === "renew"));
    },
  ],
])("the browser client retries a refused channel join when something changes: %s", async (_, change) => {
  const fixture = await refusedRoom({ expiresInMs: 4_000 });
  await change(fixture);
  const pushed = fixture.room.push("say", {});
  await advance(0);
  const socket = fixture.sockets.at(-1);
  expect(fixture.room.get()).toEqual(BANNED);
  socket?.admit();
  socket?.reply(socket.sent("say")[0], { value: 1 });
  expect([await pushed, fixture.statuses]).toEqual([1, ["refused", "live"]]);
});

test("a listener added during a channel join causes one retry if that join is refused", async () => {
  const { client, socket } = await refusedRoom();
  const room = client.channel("b");
  const joins = () => socket.sent("phx_join").filter(({ topic }) => topic === "b").length;
  room.on("said", ignore);
  await advance(100);
  room.on("said", ignore);
  refuse(socket);
  await advance(100);
  refuse(socket);
  await advance(10_000);
  expect(joins()).toBe(2);
});

test.each<[string, (fixture: Refused, step: number) => unknown]>([
  ["remounts", ({ room }) => room.subscribe(ignore)()],
  ["changes its parameters", ({ client }, step) => client.channel("a", { step })],
])(
  "the browser client throttles retries of a refused join on rapid re-renders (the page %s)",
  async (_, render) => {
    const fixture = await refusedRoom();
    for (let step = 0; step < 1_000; step++) {
      render(fixture, step);
      await advance(10);
      refuse(fixture.socket);
    }
    expect([fixture.socket.sent("phx_join").length, fixture.statuses]).toEqual([9, ["refused"]]);
  },
);

test("repeated refusals of an object subscription notify the browser's listeners only once", async () => {
  const { client, accept } = scripted();
  const list = client.live("a");
  const shown = vi.fn();
  for (const store of [list, list.presence]) store.subscribe(shown);
  const socket = await accept();
  for (let round = 0; round < 2; round++) {
    socket.push("refused", { message: "Banned." });
    socket.push("phx_close");
    list.subscribe(ignore);
    await advance(1_000);
    socket.admit();
  }
  expect([shown.mock.calls, socket.sent("phx_join").length]).toEqual([[[BANNED], [BANNED]], 3]);
});

test("an application event named 'refused' is not mistaken for the server's refusal", async () => {
  const { client, accept } = scripted();
  const room = client.channel("a");
  const heard = vi.fn();
  room.on("refused", heard);
  const socket = await accept();
  socket.push("reset", { _cursor: "c0" });
  socket.push("refused", { order: 1 });
  expect([room.get().status, heard.mock.calls]).toEqual(["live", [[{ order: 1 }]]]);
  socket.push("refused", { message: "Banned." });
  socket.push("phx_close");
  await advance(5_000);
  expect([room.get(), socket.frames.length]).toEqual([BANNED, 1]);
  room.subscribe(ignore);
  await advance(0);
  // With its old cursor, the user would get what was said during the ban.
  expect(socket.frames[1]?.payload).toEqual({});
});

test("the browser client waits for pending replies before rejoining a channel with new parameters", async () => {
  const { client, accept } = scripted();
  const room = client.channel("a", { code: 1 });
  const shown = vi.fn();
  room.subscribe(shown);
  const socket = await accept();
  const before = room.push("say", {});
  client.channel("a", { code: 2 });
  void failure(room.push("say", {}));
  await advance(1_000);
  expect(shown).toHaveBeenCalledTimes(1);
  socket.reply(socket.sent("say")[0], { value: 1 });
  await advance(0);
  client.channel("a", { code: 3 });
  socket.admit();
  const [first, second] = socket.sent("phx_join");
  expect([await before, second?.payload]).toEqual([1, { code: 2 }]);
  expect(socket.sent("say").map(({ joinRef }) => joinRef)).toEqual([first?.ref, second?.ref]);
});

test("re-rendering two components with conflicting parameters for one channel causes no rejoin", async () => {
  const { client, accept } = scripted();
  const render = () => [1, 2].map((code) => client.channel("a", { code }));
  render()[0]?.subscribe(ignore);
  const socket = await accept();
  render();
  await advance(5_000);
  expect(socket.frames).toHaveLength(1);
});

test("changing channel parameters on every render causes no rejoin with rejoin: false", async () => {
  const { client, accept, attempt } = scripted();
  let renders = 0;
  const render = () => client.channel("a", { renders: ++renders }, { rejoin: false });
  const room = render();
  room.subscribe(() => void Promise.resolve().then(render));
  const socket = await accept();
  for (let step = 0; step < 100; step++) {
    await advance(100);
    socket.admit();
  }
  void failure(room.push("say", {}));
  expect([room.get().status, socket.sent("phx_join").length, socket.sent("say").length]).toEqual([
    "live",
    1,
    1,
  ]);
  socket.close();
  const next = await attempt();
  next.open();
  expect(next.frames[0]?.payload).toEqual({ renders });
});

test("the browser client ends up joined with the latest parameters after rapid changes", async () => {
  const { client, accept } = scripted();
  let step = 0;
  const render = () => client.channel("a", { step });
  render().subscribe(() => void Promise.resolve().then(render));
  const socket = await accept();
  while (step < 500) {
    step++;
    render();
    socket.admit();
    await advance(10);
  }
  await advance(2_000);
  expect(socket.sent("phx_join").at(-1)?.payload).toEqual({ step: 500 });
});

test("the browser client still sends a queued event after the channel's parameters are changed and changed back", async () => {
  const { client, accept } = scripted();
  const room = client.channel("a", { code: 1 });
  void failure(room.push("slow", {}));
  const socket = await accept();
  void failure(client.channel("a", { code: 2 }).push("say", {}));
  await advance(100);
  client.channel("a", { code: 1 });
  await advance(1_000);
  expect(socket.frames.map(({ event }) => event)).toEqual(["phx_join", "slow", "say"]);
});

test("listeners that run during reconnect() see none of the previous user's data", async () => {
  const { client, accept } = scripted();
  const [room, list] = [client.channel("room"), client.live("list")];
  list.subscribe(ignore);
  const socket = await accept();
  socket.push("value", { value: "secret", version: "1.1" });
  const seen: unknown[] = [];
  room.subscribe(({ status }) => {
    if (status !== "stale" || seen.length > 0) return;
    seen.push(list.get());
    void failure(list.calls["add"]?.(1));
  });
  socket.admit();
  client.reconnect();
  const next = await accept();
  next.reply(next.sent("phx_join").find(({ topic }) => topic === "list"));
  expect([seen, next.sent("call").length]).toEqual([[{ status: "stale" }], 1]);
});

test("reconnect() discards all of the previous user's data and pending requests", async () => {
  const { client, accept, attempt } = scripted();
  const unused = client.live("unused");
  const stop = unused.subscribe(ignore);
  const socket = await accept();
  socket.push("value", { value: "secret", version: "1.1" });
  stop();
  await advance(1_000);
  const [room, list] = [client.channel("room"), client.live("list")];
  room.subscribe(ignore);
  socket.admit();
  socket.push("reset", { _cursor: "c0" });
  socket.push("presence_state", { ann: { metas: [] } });
  list.subscribe(ignore);
  socket.admit();
  socket.push("value", { value: "secret", version: "1.1" });
  const sent = failure(list.calls["add"]?.(1));
  const unsent = failure(client.channel("other").push("say", {}));
  client.reconnect();
  expect([unused, room, list, list.presence].map(({ get }) => get())).toEqual(
    Array(4).fill({ status: "stale" }),
  );
  expect([await sent, await unsent]).toMatchObject([{ outcome: "unknown" }, { outcome: "none" }]);
  const next = await attempt();
  next.open();
  next.admit();
  expect(next.frames.map(({ topic, payload }) => [topic, payload])).toEqual([
    ["room", {}],
    ["list", {}],
  ]);
});

test("channels that have listeners are joined again when a closed browser client reconnects", async () => {
  const { client, accept } = scripted();
  const room = client.channel("a");
  room.subscribe(ignore);
  await accept();
  client.close();
  expect([room.get().status, vi.getTimerCount()]).toEqual(["stale", 0]);
  client.reconnect();
  await accept();
  expect(room.get().status).toBe("live");
});

test("the browser client rejects pending requests with the server's reason after two refused logins", async () => {
  const { client, attempt } = scripted();
  const pushed = failure(client.channel("a").push("say", {}));
  for (let count = 0; count < 2; count++) (await attempt()).refuse("Log in.");
  expect(await pushed).toMatchObject({ outcome: "none", code: "REFUSED", message: "Log in." });
});

test.each([
  [
    "rejoins a channel closed by a token renewal if it has new join parameters",
    { renewal: true, ticket: 2, shown: "stale" },
  ],
  [
    "does not rejoin a channel closed by a token renewal if its join parameters are unchanged",
    { renewal: true, ticket: 1, shown: "refused" },
  ],
  [
    "does not rejoin a channel from which the server removed the user",
    { renewal: undefined, ticket: 2, shown: "refused" },
  ],
])("the browser client %s", async (_label, { renewal, shown, ticket }) => {
  const { client, accept } = scripted();
  const statuses: string[] = [];
  client.channel("a", { ticket: 1 }).subscribe(({ status }) => statuses.push(status));
  const socket = await accept();
  socket.push("reset", { _cursor: "c0" });
  client.channel("a", { ticket });
  socket.push("refused", { renewal });
  socket.push("phx_close");
  expect(statuses).toEqual(["live", shown]);
  expect(socket.frames.slice(1).map(({ payload }) => payload)).toEqual(
    shown === "stale" ? [{ ticket, since: "c0" }] : [],
  );
});

test.each([
  ["was rate-limited", { isAnswered: true }],
  ["is still unanswered", { isAnswered: false }],
])(
  "the browser client leaves a channel on unsubscribe, even if its attempt to rejoin %s",
  async (_label, { isAnswered }) => {
    const { client, accept } = scripted();
    const stop = client.channel("a", { code: 1 }).subscribe(ignore);
    const socket = await accept();
    client.channel("a", { code: 2 });
    await advance(0);
    stop();
    if (isAnswered) socket.admit({ reason: "rate limited" }, "error");
    await advance(1_000);
    expect(socket.frames[2]).toMatchObject({ event: "phx_leave", joinRef: null });
  },
);
