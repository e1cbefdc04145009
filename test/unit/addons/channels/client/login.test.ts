import { expect, test, vi } from "vitest";
import { advance, failure, scripted } from "./scripted-server.ts";

const ignore = () => {};

test("the browser client tries a new token within 2 s after a refused login", async () => {
  let token = "revoked";
  const { client, attempt, fetch, sockets } = scripted({ token: () => token });
  const states: object[] = [];
  client.connection.subscribe((state) => states.push(state));
  client.channel("a").subscribe(ignore);
  let waitedMs = 0;
  for (let count = 0; count < 8; count++) {
    const startMs = Date.now();
    (await attempt()).refuse("Your login has ended.");
    waitedMs = Date.now() - startMs;
  }
  expect(waitedMs).toSatisfy((ms: number) => ms >= 7_500 && ms <= 16_500);
  token = "fresh";
  await advance(2_000);
  sockets[8]?.open();
  expect(states).toEqual([
    { status: "connecting" },
    { status: "refused", reason: "Your login has ended." },
    { status: "connected", transport: "websocket" },
  ]);
  expect(fetch).not.toHaveBeenCalled();
});

test("the browser client backs off after refused logins even if its token keeps changing", async () => {
  let signed = 0;
  const { client, attempt } = scripted({ token: () => `token-${++signed}` });
  const room = client.channel("a");
  room.subscribe(ignore);
  const pushed = failure(room.push("say", {}));
  let waitedMs = 0;
  for (let count = 0; count < 10; count++) {
    const startMs = Date.now();
    (await attempt()).refuse("You are banned.");
    waitedMs = Date.now() - startMs;
  }
  expect(await pushed).toMatchObject({ code: "REFUSED", message: "You are banned." });
  expect(waitedMs).toBeGreaterThanOrEqual(7_500);
});

test("the browser client keeps reporting a refused login until every server has become unreachable", async () => {
  const { client, attempt } = scripted({}, ["ws://127.0.0.1:1", "ws://127.0.0.1:2"]);
  client.channel("a").subscribe(ignore);
  (await attempt()).refuse();
  (await attempt()).close();
  expect(client.connection.get()).toEqual({ status: "refused", reason: "The server refused the login." });
  (await attempt()).close();
  await attempt();
  expect(client.connection.get()).toEqual({ status: "connecting" });
});

test("an idle browser client keeps reporting a refused login until reconnect() is called", async () => {
  const { client, attempt, sockets } = scripted();
  const unsubscribe = client.channel("a").subscribe(ignore);
  (await attempt()).refuse();
  unsubscribe();
  for (let step = 0; step < 70; step++) {
    await advance(100);
    sockets.find(({ readyState }) => readyState === 0)?.refuse();
  }
  expect([client.connection.get().status, vi.getTimerCount()]).toEqual(["refused", 0]);
  client.reconnect();
  expect(client.connection.get()).toEqual({ status: "connecting" });
});

test("reconnect() connects immediately with a fresh token, even after close()", async () => {
  let token = "ann";
  const { client, accept, sockets } = scripted({ token: () => token });
  expect(client.connection.get()).toBe(client.connection.initial());
  client.channel("a").subscribe(ignore);
  const first = await accept();
  client.close();
  expect(client.connection.get()).toEqual({ status: "closed" });
  token = "bob";
  client.reconnect();
  await advance(0);
  sockets[1]?.open();
  expect(sockets[1]?.protocols?.[1]).toBe(`base64url.bearer.phx.${btoa("bob")}`);
  expect(first.control[0]?.payload).toEqual({ hello: expect.any(String) });
  expect(sockets[1]?.control[0]?.payload).toEqual(first.control[0]?.payload);
});

test("the browser client joins no channel if a status listener closes it as it connects", async () => {
  const { client, attempt } = scripted();
  client.connection.subscribe(({ status }) => status === "connected" && client.close());
  client.channel("a").subscribe(ignore);
  const socket = await attempt();
  socket.open();
  expect([socket.frames, socket.readyState, vi.getTimerCount()]).toEqual([[], 3, 0]);
});

test("the browser client renews its token before it expires, retrying if token() fails or hangs", async () => {
  const token = vi
    .fn<() => string | Promise<string>>(() => "third")
    .mockReturnValueOnce("first")
    .mockRejectedValueOnce(new Error("offline"))
    .mockReturnValueOnce(new Promise(ignore))
    .mockReturnValueOnce("second");
  const { client, accept } = scripted({ token });
  client.channel("a").subscribe(ignore);
  const socket = await accept({ expiresInMs: 8_000 });
  const renewals = () => socket.control.filter(({ event }) => event === "renew");
  await advance(7_000);
  socket.reply(renewals()[0], { expiresInMs: 4_000 });
  await advance(1_999);
  expect(renewals()).toHaveLength(1);
  await advance(1);
  socket.reply(renewals()[1], {});
  await advance(5_000);
  expect(renewals().map(({ payload }) => payload)).toEqual([{ token: "second" }, { token: "third" }]);
});

test("the browser client does not immediately renew an auth token that lasts for months", async () => {
  const token = vi.fn(() => "ann");
  const { client, accept } = scripted({ token });
  client.channel("a").subscribe(ignore);
  await accept({ expiresInMs: 90 * 86_400_000 });
  await advance(10_000);
  expect(token).toHaveBeenCalledTimes(1);
});

test("calling reconnect() after every refused login causes only about one attempt per second", async () => {
  const { client, sockets } = scripted();
  client.connection.subscribe(({ status }) => status === "refused" && client.reconnect());
  client.channel("a").subscribe(ignore);
  for (let step = 0; step < 400; step++) {
    await advance(25);
    sockets.find(({ readyState }) => readyState === 0)?.refuse();
  }
  expect(sockets.length).toSatisfy((count: number) => count >= 10 && count <= 20);
});

test("calling reconnect() from a status listener does not repeat the 'connecting' notification", async () => {
  const { client, accept } = scripted();
  const statuses: string[] = [];
  client.connection.subscribe(({ status }) => {
    if (statuses.push(status) < 9 && status === "connecting") client.reconnect();
  });
  client.channel("a").subscribe(ignore);
  await accept();
  expect(statuses).toEqual(["connecting", "connected"]);
});

test("subscribing to the browser client's connection state opens the connection, and keeps it open", async () => {
  const { client, sockets } = scripted();
  const unsubscribe = client.connection.subscribe(ignore);
  await advance(0);
  sockets[0]?.open();
  client.channel("a").subscribe(ignore)();
  await advance(10_000);
  expect(client.connection.get().status).toBe("connected");
  unsubscribe();
  await advance(5_000);
  expect([client.connection.get().status, vi.getTimerCount()]).toEqual(["idle", 0]);
});

test("the browser client drops the previous user's data when it connects as another user", async () => {
  const { client, accept, attempt } = scripted();
  const [room, list, unused] = [client.channel("a"), client.live("b"), client.live("c")];
  const stops = [room, list, unused].map((handle) => handle.subscribe(ignore));
  const first = await accept({ login: "ann.1" });
  const joins = first.sent("phx_join");
  for (const join of joins) first.reply(join);
  first.push("reset", { _cursor: "c0" }, joins[0]);
  first.push("presence_state", { ann: { metas: [] } }, joins[0]);
  for (const join of joins.slice(1)) first.push("value", { value: "secret", version: "1.1" }, join);
  stops[2]?.();
  await advance(1_000);
  const called = failure(list.calls["add"]?.(1));
  first.close();
  const pushed = failure(room.push("say", {}));
  const second = await attempt();
  second.open({ login: "bob.2" });
  expect([room, list, unused].map((handle) => handle.get())).toEqual(Array(3).fill({ status: "stale" }));
  for (const join of second.sent("phx_join")) second.reply(join);
  expect(second.frames.map(({ event, payload }) => [event, payload])).toEqual(
    Array(2).fill(["phx_join", {}]),
  );
  expect([await called, await pushed]).toMatchObject([
    { code: "DISCONNECTED", outcome: "unknown" },
    { code: "DISCONNECTED", outcome: "none" },
  ]);
});

test.each([
  ["with a renewed token", { login: "ann.2" }],
  ["as a guest with a new id", { login: "guest.1" }],
  ["to a server that does not identify the user", { login: undefined }],
])(
  "the browser client sends events queued while offline after it reconnects %s",
  async (_label, { login }) => {
    const { client, accept } = scripted();
    const room = client.channel("a");
    room.subscribe(ignore);
    (await accept({ login: "ann.1" })).close();
    void failure(room.push("say", {}));
    expect((await accept({ login })).sent("say")).toHaveLength(1);
  },
);

test.each([
  [
    "sends an event queued after reconnect(), even if it then logs in as another user",
    { callsReconnect: true, failures: 1, sent: 1 },
  ],
  [
    "sends the event that ended its idle state, even if it then logs in as another user",
    { callsReconnect: false, failures: 0, sent: 1 },
  ],
  [
    "drops a queued event if an automatic reconnect logs it in as another user",
    { callsReconnect: false, failures: 1, sent: 0 },
  ],
])("the browser client %s", async (_label, { callsReconnect, failures, sent }) => {
  const { client, accept, attempt } = scripted();
  const room = client.channel("a");
  const unsubscribe = room.subscribe(ignore);
  await accept({ login: "ann.1" });
  unsubscribe();
  await advance(6_000);
  if (callsReconnect) client.reconnect();
  void failure(room.push("say", {}));
  if (failures > 0) (await attempt()).close();
  expect((await accept({ login: "bob.2" })).sent("say")).toHaveLength(sent);
});

test.each([
  [
    "drops queued events when a previously stable user id changes on reconnect",
    { ids: ["ann", "ann", "bob"], sent: 0 },
  ],
  [
    "keeps queued events across a change of user id if the id has changed before",
    { ids: ["ann", "ann", "guest1", "guest2"], sent: 1 },
  ],
])("the browser client %s", async (_label, { ids, sent }) => {
  const { client, accept } = scripted();
  const room = client.channel("a");
  room.subscribe(ignore);
  for (const id of ids.slice(0, -1)) (await accept({ login: `${id}.1` })).close(1012);
  void failure(room.push("say", {}));
  expect((await accept({ login: `${ids.at(-1)}.1` })).sent("say")).toHaveLength(sent);
});

test.each(["same", undefined])(
  "the browser client sends no token renewal if token() returns the same token or none (it returns: %s)",
  async (token) => {
    const { client, accept } = scripted({ token: () => token });
    client.channel("a").subscribe(ignore);
    const socket = await accept({ expiresInMs: 8_000 });
    await advance(8_000);
    expect(socket.control.map(({ event }) => event)).toEqual(["heartbeat"]);
  },
);

test.each(["reconnect()", "a lost connection"])(
  "a handle resends its params for the next user after %s",
  async (how) => {
    const { client, accept } = scripted();
    client.channel("a", { invite: "for ann" }).subscribe(ignore);
    client.live("b", { invite: "for ann" }).subscribe(ignore);
    client.channel("c", { invite: "for ann" }).subscribe(ignore);
    const first = await accept({ login: "ann.1" });
    if (how === "reconnect()") client.reconnect();
    else first.close();
    client.channel("c", { invite: "for bob" });
    expect((await accept({ login: "bob.2" })).sent("phx_join")).toMatchObject([
      { topic: "a", payload: { invite: "for ann" } },
      { topic: "b", payload: { invite: "for ann" } },
      { topic: "c", payload: { invite: "for bob" } },
    ]);
  },
);
