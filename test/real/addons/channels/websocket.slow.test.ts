import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { createPubSub } from "../../../../src/index.ts";
import { ChannelsFixture, type ChannelsNode } from "../../../support/channels/channels-fixture.ts";
import { RawSocket } from "../../../support/channels/raw-socket.ts";
import { eventually } from "../../../support/eventually.ts";

const OK = (response: unknown = {}) => ({ status: "ok", response });
const ERROR = (reason: string) => ({ status: "error", response: { reason } });
const INVALID = (message: string) => ({
  status: "error",
  response: { outcome: "none", code: "INVALID_ARGUMENT", message },
});

let fixture: ChannelsFixture;

beforeAll(async () => {
  fixture = await ChannelsFixture.open();
});

afterAll(async () => {
  await fixture[Symbol.asyncDispose]();
});

describe("channels over a WebSocket", () => {
  let ended: string[];
  let server: ChannelsNode;
  let client: RawSocket;

  beforeAll(async () => {
    server = await fixture.start({ limits: { eventsPerSecond: 1_000 } });
    ({ ended } = server);
  });

  beforeEach(async () => {
    await eventually(() => server.app.stats().channels === 0);
    ended.length = 0;
    client = await RawSocket.open(server.url);
  });

  afterEach(async () => {
    await client[Symbol.asyncDispose]();
  });

  async function join(topic: string, joinRef: string): Promise<void> {
    client.send(joinRef, joinRef, topic, "phx_join", {});
    expect(await client.take()).toEqual([[joinRef, joinRef, topic, "phx_reply", OK()]]);
  }

  test("a client can join a channel, get replies to pushes, and leave", async () => {
    await join("room:1", "5");
    client.send("5", "6", "room:1", "echo", { text: "hi" });
    client.send("5", "8", "room:1", "refuse", {});
    client.send("5", "9", "room:1", "constructor", {});
    client.send("5", "10", "room:1", "phx_leave", {});
    expect(await client.take(5)).toEqual([
      ["5", "6", "room:1", "phx_reply", OK({ value: { text: "hi" } })],
      [
        "5",
        "8",
        "room:1",
        "phx_reply",
        { status: "error", response: { outcome: "unknown", code: "REFUSED", message: "no" } },
      ],
      ["5", "9", "room:1", "phx_reply", INVALID('This channel does not accept the event "constructor".')],
      ["5", "10", "room:1", "phx_reply", OK()],
      ["5", "5", "room:1", "phx_close", {}],
    ]);
    expect(ended).toEqual(["room:1"]);
  });

  test('an event sent to a channel that the client has left gets an "unmatched topic" error', async () => {
    await join("room:1", "1");
    client.send("1", "2", "room:1", "phx_leave", {});
    client.send("1", "3", "room:1", "echo", {});
    client.send("1", "4", "room:1", "phx_leave", {});
    const frames = await client.take(4);
    expect(frames.slice(2)).toEqual([
      ["1", "3", "room:1", "phx_reply", ERROR("unmatched topic")],
      ["1", "4", "room:1", "phx_reply", OK()],
    ]);
  });

  test("the server ends a client's channel subscriptions when its WebSocket closes", async () => {
    await join("room:1", "1");
    client.socket.terminate();
    await eventually(() => ended.length === 1);
    expect(server.app.stats()).toMatchObject({ channels: 0, topics: 0 });
  });

  test("when a client joins a channel again, its previous membership is closed first", async () => {
    await join("room:1", "1");
    client.send("2", "2", "room:1", "phx_join", {});
    expect(await client.take(2)).toEqual([
      ["1", "1", "room:1", "phx_close", {}],
      ["2", "2", "room:1", "phx_reply", OK()],
    ]);
    expect(ended).toEqual(["room:1"]);
    expect(server.app.stats().channels).toBe(1);
  });

  test("after a client rejoins a channel, events tagged with its previous join id are dropped", async () => {
    await join("room:1", "2");
    client.send("1", "3", "room:1", "echo", {});
    client.send("1", "4", "room:1", "phx_leave", {});
    client.send(null, "5", "room:1", "echo", { null: true });
    expect(await client.quiet()).toEqual([["2", "5", "room:1", "phx_reply", OK({ value: { null: true } })]]);
  });

  test("a channel join fails if no channel matches the topic, or the join handler refuses or throws", async () => {
    client.send("1", "1", "hall:1", "phx_join", {});
    client.send(null, "2", "hall:1", "phx_join", {});
    client.send("3", "3", "phoenix", "phx_join", {});
    client.send("4", "4", "room:1", "phx_join", { refused: "not today" });
    client.send("5", "5", "room:1", "phx_join", { crash: true });
    client.send("6", "6", "room:1", "echo", {});
    expect(await client.take(6)).toEqual([
      ["1", "1", "hall:1", "phx_reply", ERROR("unmatched topic")],
      [null, "2", "hall:1", "phx_reply", ERROR("unmatched topic")],
      ["3", "3", "phoenix", "phx_reply", ERROR("unmatched topic")],
      ["4", "4", "room:1", "phx_reply", ERROR("refused")],
      ["5", "5", "room:1", "phx_reply", ERROR("join crashed")],
      ["6", "6", "room:1", "phx_reply", ERROR("unmatched topic")],
    ]);
    expect(server.app.stats().channels).toBe(0);
    expect(ended).toEqual([]);
  });

  test.each([
    ["__proto__", "__proto__"],
    ["an overlong topic", `room:${"x".repeat(251)}`],
    ["a lone surrogate", "room:\ud800"],
    ["an empty topic", ""],
  ])("a join with a malicious topic is refused: %s", async (_what, topic) => {
    client.send("1", "1", topic, "phx_join", {});
    expect(await client.take()).toEqual([["1", "1", topic, "phx_reply", ERROR("unmatched topic")]]);
  });

  test("a channel accepts any topic that matches its pattern", async () => {
    for (const topic of ["room:__proto__", "room:", "room:a.b>*", `room:${"x".repeat(250)}`])
      await join(topic, topic.slice(0, 20));
  });

  test("a socket can join at most 100 channels", async () => {
    for (let at = 1; at <= 101; at += 1) client.send(`${at}`, `${at}`, `room:${at}`, "phx_join", {});
    const frames = await client.take(101);
    const refused = frames.filter((frame) => JSON.stringify(frame).includes("error"));
    expect(refused).toEqual([["101", "101", "room:101", "phx_reply", ERROR("too many channels joined")]]);
    client.send("1", "102", "room:1", "phx_leave", {});
    await client.take(2);
    client.send("103", "103", "room:101", "phx_join", {});
    expect(await client.take()).toEqual([["103", "103", "room:101", "phx_reply", OK()]]);
  });

  test("a binary frame gets an error reply, and the channel stays joined", async () => {
    await join("room:1", "1");
    client.socket.send(
      Buffer.concat([Uint8Array.of(0, 1, 1, 6, 4), Buffer.from("12room:1echo"), Uint8Array.of(255)]),
    );
    client.send("1", "3", "room:1", "echo", {});
    expect(await client.take(2)).toEqual([
      ["1", "2", "room:1", "phx_reply", INVALID("Binary frames are not supported. Send JSON.")],
      ["1", "3", "room:1", "phx_reply", OK({ value: {} })],
    ]);
  });

  test("a channel broadcast reaches all clients of the topic, including the sender", async () => {
    await using other = await RawSocket.open(server.url);
    await join("room:1", "1");
    other.send("9", "9", "room:1", "phx_join", {});
    await other.take();
    client.send("1", "2", "room:1", "shout", { n: 1 });
    const shouted = (n: number) => [null, null, "room:1", "shouted", { n }];
    expect(await client.take(2)).toEqual([shouted(1), ["1", "2", "room:1", "phx_reply", OK()]]);
    await server.app.to("room:1").broadcast("shouted", { n: 3 });
    expect(await client.take()).toEqual([shouted(3)]);
    expect(await other.take(2)).toEqual([1, 3].map(shouted));
    expect([await client.quiet(), await other.quiet()]).toEqual([[], []]);
  });

  test("a channel drops messages that bypass broadcast() and go straight to the underlying pub-sub topic", async () => {
    await join("room:1", "1");
    createPubSub(server.node, { name: "channels" }).broadcast("room:1", "no event");
    expect(await client.quiet()).toEqual([]);
    expect(server.problems.at(-1)).toBe("A message was dropped, because it was not sent by broadcast().");
  });
});
