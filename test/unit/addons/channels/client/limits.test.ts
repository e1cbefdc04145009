import { expect, test } from "vitest";
import { advance, failure, LIMITS, scripted } from "./scripted-server.ts";

const ignore = () => {};

test.each([
  ["that is too large", { event: "say", input: { text: "x".repeat(1_000) }, message: /frameBytes is 1000/ }],
  [
    "that is too large once encoded as UTF-8",
    { event: "say", input: { text: "€".repeat(400) }, message: /frameBytes/ },
  ],
  ["that is nested too deeply", { event: "say", input: { a: [[[[]]]] }, message: /payloadDepth is 4/ }],
  ["whose name is too long", { event: "é".repeat(128), input: {}, message: /255 bytes/ }],
])("the browser client refuses to send an event %s", async (_label, { event, input, message }) => {
  const { client, accept } = scripted();
  const room = client.channel("a");
  const bad = failure(room.push(event, input));
  const good = { text: "x".repeat(900), a: [[[]]] };
  void failure(room.push("say", good));
  const socket = await accept({ limits: LIMITS });
  expect(await bad).toMatchObject({
    outcome: "none",
    code: "INVALID_ARGUMENT",
    message: expect.stringMatching(message),
  });
  expect(socket.frames.map(({ payload }) => payload)).toEqual([{}, good]);
});

test.each([
  ["too large", { params: { text: "x".repeat(200) }, reason: /joinBytes is 200/ }],
  ["nested too deeply", { params: { a: [[[[]]]] }, reason: /payloadDepth/ }],
])(
  "the browser client leaves a channel if its new join parameters are %s",
  async (_label, { params, reason }) => {
    const { client, accept } = scripted();
    const room = client.channel("a");
    room.subscribe(ignore);
    const socket = await accept({ limits: LIMITS });
    client.channel("a", params);
    await advance(5_000);
    expect(room.get()).toEqual({ status: "refused", reason: expect.stringMatching(reason) });
    expect(socket.frames.map(({ event }) => event)).toEqual(["phx_join", "phx_leave"]);
  },
);

test("the browser client resends a call after an unrelated oversized event closes the connection", async () => {
  const { client, accept } = scripted();
  void failure(client.live("list").calls["add"]?.("small"));
  const socket = await accept();
  const large = failure(client.channel("room").push("say", { text: "x".repeat(1_000) }));
  socket.admit();
  socket.close(1009);
  expect(await large).toMatchObject({ message: "The input is too large for the server." });
  const next = await accept();
  next.reply(next.sent("phx_join")[0]);
  expect(next.sent("call")).toMatchObject([{ payload: { input: "small" } }]);
});

/** Follows many topics on a server that has a number of places, and answers joins every 10 ms. */
async function table(count: number, places: number, limits?: Partial<typeof LIMITS>) {
  const fixture = scripted();
  const rows = Array.from({ length: count }, (_, index) => fixture.client.channel(`row:${index}`));
  const stops = rows.map((row) => row.subscribe(ignore));
  const socket = await fixture.attempt();
  socket.open(limits && { limits: { ...LIMITS, ...limits } });
  const server = { places, joined: new Set<string>(), read: 0 };
  const serve = async (ms: number) => {
    for (let left = ms; left > 0; left -= 10) {
      for (const frame of socket.frames.slice(server.read)) {
        server.read++;
        if (frame.event === "phx_leave") server.joined.delete(frame.topic);
        else if (frame.event === "phx_join" && server.joined.size >= server.places)
          socket.reply(frame, { reason: "too many channels joined" }, "error");
        else {
          server.joined.add(frame.topic);
          socket.reply(frame);
        }
      }
      await advance(10);
    }
  };
  const statuses = () => rows.map((row) => row.get().status).join();
  return { ...fixture, rows, stops, socket, server, serve, statuses };
}

test.each([
  ["limit known to the client", { limits: { channels: 2 }, joins: 2 }],
  ["limit unknown to the client", { limits: undefined, joins: 6 }],
])(
  "a join refused for too many channels succeeds after the client leaves one (%s)",
  async (_label, { limits, joins }) => {
    const { rows, stops, socket, serve, statuses } = await table(4, 2, limits);
    await serve(5_000);
    expect([statuses(), socket.frames.length]).toEqual(["live,live,refused,refused", joins]);
    expect(rows[3]?.get().reason).toMatch(/limits\.channels/);
    stops[0]?.();
    await serve(1_100);
    expect(statuses()).toMatch(/^stale,live,(live,refused|refused,live)$/);
  },
);

test("the browser client joins topics refused at the server's channel limit once slots are free again", async () => {
  const { server, serve, statuses } = await table(4, 1, {});
  await serve(100);
  server.places = 4;
  await serve(4_100);
  expect(statuses()).toBe("live,live,live,live");
});

test("at the channel limit, the browser client leaves an unused topic to join a new one", async () => {
  const { client, stops, serve } = await table(2, 2, { channels: 2 });
  await serve(10);
  stops[1]?.();
  const shown: string[] = [];
  client.channel("next").subscribe(({ status }) => shown.push(status));
  await serve(10);
  expect(shown).toEqual(["live"]);
});

test("at the channel limit, an event for a new topic is sent once another channel is left", async () => {
  const { client, stops, serve } = await table(1, 1, { channels: 1 });
  const unlucky = failure(client.channel("a").push("say", {}));
  await serve(11_000);
  const lucky = client.channel("b").push("say", {});
  stops[0]?.();
  await serve(1_100);
  expect(await unlucky).toMatchObject({
    outcome: "none",
    code: "REFUSED",
    message: expect.stringMatching(/Too many/),
  });
  expect(await lucky).toBeUndefined();
});

test("the browser client paces many joins to the server's rate limit without blocking events", async () => {
  const { rows, socket, serve } = await table(40, 100, { eventsPerSecond: 10 });
  expect(socket.frames).toHaveLength(8);
  await serve(2_050);
  void failure(rows[0]?.push("say", {}));
  expect([socket.sent("phx_join").length, socket.sent("say").length]).toEqual([24, 1]);
  await serve(2_050);
  expect(rows.every((row) => row.get().status === "live")).toBe(true);
});

test.each([
  [
    "far above the server's event rate limit",
    { limits: { eventsPerSecond: 10 }, text: "", joinMs: 0, sent: 101 },
  ],
  [
    "that was queued during a slow channel join",
    { limits: { eventsPerSecond: 10 }, text: "", joinMs: 3_000, sent: 72 },
  ],
  [
    "far above the server's byte rate limit",
    { limits: { bytesPerSecond: 1_000 }, text: "x".repeat(900), joinMs: 0, sent: 11 },
  ],
])(
  "the browser client rejects the excess events of a burst %s",
  async (_label, { limits, text, joinMs, sent }) => {
    const { client, attempt } = scripted();
    const room = client.channel("a");
    const results = Array.from({ length: 300 }, () => failure(room.push("say", { text })));
    const socket = await attempt();
    socket.open({ limits: { ...LIMITS, ...limits } });
    await advance(joinMs);
    socket.admit();
    expect(socket.sent("say")).toHaveLength(sent);
    expect(await Promise.all(results.slice(sent))).toMatchObject(
      Array(300 - sent).fill({ code: "RATE_LIMITED", outcome: "none" }),
    );
    await advance(1_000);
    void failure(room.push("say", {}));
    expect(socket.sent("say")).toHaveLength(sent + 1);
  },
);
