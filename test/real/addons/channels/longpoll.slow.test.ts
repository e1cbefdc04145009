import { once } from "node:events";
import { request } from "node:http";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { ConnectRequest } from "../../../../src/channels.ts";
import { ChannelsFixture, nextResponse } from "../../../support/channels/channels-fixture.ts";
import { RawPoller } from "../../../support/channels/raw-poller.ts";
import { addSlow } from "../../../support/channels/rooms.ts";
import { eventually } from "../../../support/eventually.ts";

const OK = (response: unknown = {}) => ({ status: "ok", response });
const ERROR = (reason: string) => ({ status: "error", response: { reason } });

let fixture: ChannelsFixture;

beforeEach(async () => {
  fixture = await ChannelsFixture.open();
});

afterEach(async () => {
  await fixture[Symbol.asyncDispose]();
});

describe("long polling", () => {
  test("a long-polling client can join, push, receive broadcasts and leave", async () => {
    const { http, app } = await fixture.start();
    const client = new RawPoller(http);
    expect(await client.begin()).toEqual({
      status: 410,
      token: expect.stringMatching(/^phx-poll\.[\w-]{43}$/),
      messages: [],
    });
    expect(
      await client.post(["1", "1", "room:1", "phx_join", {}], ["1", "2", "room:1", "echo", { a: 1 }]),
    ).toEqual({ status: 200 });
    expect(await client.take()).toEqual([
      ["1", "1", "room:1", "phx_reply", OK()],
      ["1", "2", "room:1", "phx_reply", OK({ value: { a: 1 } })],
    ]);
    const waiting = client.take();
    void app.to("room:1").broadcast("said", { n: 1 });
    expect(await waiting).toEqual([[null, null, "room:1", "said", { n: 1 }]]);
    await client.post(["1", "3", "room:1", "phx_leave", {}]);
    expect(await client.take()).toEqual([
      ["1", "3", "room:1", "phx_reply", OK()],
      ["1", "1", "room:1", "phx_close", {}],
    ]);
  });

  test("a repeated poll token ends a long-polling session that has joined a channel with history", async () => {
    const { app, http } = await fixture.start();
    app.channel("log", { accepts: {}, emits: {}, on: {}, history: true, join: () => true });
    const client = await RawPoller.open(http);
    const poll = async (token: unknown) => (await fetch(`${http}/longpoll?vsn=2.0.0&token=${token}`)).json();
    await client.post(["1", "1", "log", "phx_join", {}]);
    const { token } = (await poll(client.token)) as { token: string };
    await client.post([null, "2", "phoenix", "heartbeat", {}]);
    expect(await poll(token)).toMatchObject({ status: 200 });
    expect(await poll(token)).toMatchObject({ status: 410 });
  });

  test("a long poll returns 204 when it times out without events", async () => {
    const { http } = await fixture.start({ limits: { pollMs: 300 } });
    const client = await RawPoller.open(http);
    expect(await client.poll()).toEqual({ status: 204, token: client.token, messages: [] });
  });

  test("long polling answers 200 to a batch in which a join is refused", async () => {
    const { http } = await fixture.start();
    const client = await RawPoller.open(http);
    expect(await client.post(["1", "1", "room:1", "phx_join", { refused: "no" }])).toEqual({ status: 200 });
    expect(await client.take()).toEqual([["1", "1", "room:1", "phx_reply", ERROR("refused")]]);
  });

  test("long polling processes only the first 100 frames of a batch", async () => {
    const { http } = await fixture.start({ limits: { eventsPerSecond: 1_000 } });
    const client = await RawPoller.open(http);
    await client.post(["1", "1", "room:1", "phx_join", {}]);
    await client.take();
    const events = Array.from({ length: 101 }, (_, at) => ["1", `e${at + 1}`, "room:1", "echo", {}]);
    expect(await client.post(...events)).toEqual({ status: 200 });
    const answered = (await client.take()).map((frame) => (frame as readonly unknown[])[1]);
    expect(answered).toEqual(events.slice(0, 100).map(([, ref]) => ref));
  });

  test("long polling answers a binary frame with an error", async () => {
    const { http } = await fixture.start();
    const client = await RawPoller.open(http);
    await client.post(
      Buffer.concat([Uint8Array.of(0, 1, 1, 6, 4), Buffer.from("12room:1echo"), Uint8Array.of(7)]),
    );
    expect(await client.take()).toMatchObject([
      ["1", "2", "room:1", "phx_reply", { response: { code: "INVALID_ARGUMENT" } }],
    ]);
  });

  test("long polling accepts a single JSON frame, as older clients send it", async () => {
    const { http } = await fixture.start();
    const client = await RawPoller.open(http);
    const body = JSON.stringify(["1", "1", "room:1", "phx_join", {}]);
    expect(await client.postText(body, "application/json")).toEqual({ status: 200 });
    expect(await client.take()).toHaveLength(1);
  });

  test("a long-polling session ends when its client stops polling", async () => {
    const { app, ended, http } = await fixture.start({
      limits: { pollMs: 300 },
    });
    const client = await RawPoller.open(http);
    await client.post(["1", "1", "room:1", "phx_join", {}]);
    await eventually(() => app.stats().longPolls === 0);
    expect(ended).toEqual(["room:1"]);
    expect(await client.poll()).toEqual({ status: 410, token: null, messages: [] });
    expect(await client.post(["1", "2", "room:1", "echo", {}])).toEqual({ status: 410 });
    expect(app.stats()).toMatchObject({ channels: 0, longPolls: 0 });
  });

  test("long polling rejects unknown sessions and sessions of other nodes", async () => {
    const first = await fixture.start();
    const second = await fixture.start();
    const client = await RawPoller.open(first.http);
    const elsewhere = new RawPoller(second.http);
    elsewhere.token = client.token;
    expect(await elsewhere.poll()).toEqual({ status: 410, token: null, messages: [] });
    expect(await elsewhere.post(["1", "1", "room:1", "phx_join", {}])).toEqual({ status: 410 });
    expect(second.app.stats().longPolls).toBe(0);
  });

  test("long polling passes the client's token to the authentication callback", async () => {
    const seen: unknown[] = [];
    const { http } = await fixture.start({
      connect({ params }) {
        seen.push(params);
        return { id: "ann" };
      },
    });
    const client = new RawPoller(http, "token=mine&user[name]=ann&user[__proto__]=x&vsn=2.0.0&");
    await client.begin();
    expect(seen).toEqual([
      {
        token: "mine",
        "user[name]": "ann",
        "user[__proto__]": "x",
      },
    ]);
    await client.post(["1", "1", "room:1", "phx_join", {}]);
    expect(await client.take()).toHaveLength(1);
    await client.post(["1", "2", "room:1", "echo", {}]);
    const byHeader = new RawPoller(http);
    const headers = { "x-phoenix-longpoll-token": client.token ?? "" };
    expect(await byHeader.poll({ headers })).toMatchObject({ status: 200 });
  });

  test("long polling returns 403 for a refused login, wrong version or wrong origin", async () => {
    const requests: ConnectRequest[] = [];
    const { http, app } = await fixture.start({
      connect(given) {
        requests.push(given);
        return given.token === "s3cret" ? { id: "ann" } : undefined;
      },
    });
    expect(await new RawPoller(http).begin()).toEqual({ status: 403 });
    expect(await new RawPoller(http, "").begin()).toEqual({ status: 403 });
    const origin = "https://evil.example";
    expect(await new RawPoller(http).begin({ headers: { origin } })).toEqual({ status: 403 });
    const headers = { "x-phoenix-authtoken": "s3cret" };
    expect(await new RawPoller(http).begin({ headers })).toMatchObject({ status: 410 });
    expect(requests.at(-1)).toMatchObject({ params: {}, token: "s3cret" });
    expect(app.stats().refused).toMatchObject({ origin: 1, version: 1, connect: 1, full: 0 });
  });

  test("long polling allows cross-origin requests from allowed origins", async () => {
    const { http } = await fixture.start({ origins: ["https://shop.example"] });
    const options = (origin: string) =>
      fetch(`${http}/longpoll?vsn=2.0.0`, { method: "OPTIONS", headers: { origin } });
    const allowed = await options("https://shop.example");
    expect(allowed.status).toBe(204);
    expect(Object.fromEntries(allowed.headers)).toMatchObject({
      "access-control-allow-origin": "https://shop.example",
      "access-control-allow-methods": "GET, POST, OPTIONS",
      "access-control-allow-headers": "content-type, x-phoenix-authtoken, x-phoenix-longpoll-token",
      vary: "origin",
    });
    expect((await options("https://evil.example")).headers.get("access-control-allow-origin")).toBeNull();
    const other = await fetch(`${http}/longpoll?vsn=2.0.0`, { method: "PUT" });
    expect(other.status).toBe(405);
  });

  test("long polling queues a client's events instead of refusing them when handlers are busy", async () => {
    const doing: (() => void)[] = [];
    const { app, http } = await fixture.start({ limits: { inboundMessages: 2 } });
    addSlow(app, doing);
    const client = await RawPoller.open(http);
    await client.post(["1", "1", "slow", "phx_join", {}]);
    await client.poll();
    const events = ["2", "3", "4", "5"].map((ref) => ["1", ref, "slow", "do", {}]);
    expect(await client.post(...events)).toEqual({ status: 200 });
    for (const _ of events) {
      await eventually(() => doing.length > 0);
      doing.shift()?.();
    }
  });

  test.each([
    ["not JSON", "[", 400],
    ["a binary frame of the wrong type", Buffer.of(9, 9).toString("base64"), 400],
    ["a line that is too long", `["1","1","room:1","phx_join",{"a":"${"x".repeat(20_000)}"}]`, 413],
    ["a batch that is too long", "x\n".repeat(20_000), 413],
  ])("a long-polling session ends on an invalid frame: %s", async (_what, body, status) => {
    const { http, app } = await fixture.start({
      limits: { frameBytes: 10_000, batchBytes: 30_000 },
    });
    const client = await RawPoller.open(http);
    await client.post(["1", "1", "room:1", "phx_join", {}]);
    expect(await client.postText(body)).toEqual({ status });
    expect(app.stats()).toMatchObject({
      longPolls: 0,
      channels: 0,
      closed: { [status === 400 ? "malformed" : "tooLarge"]: 1 },
    });
    expect(await client.poll()).toMatchObject({ status: 410 });
  });

  test("a long-polling session ends when its outgoing queue overflows", async () => {
    const { http, app } = await fixture.start({ limits: { outboundBytes: 10_000 } });
    const client = await RawPoller.open(http);
    await client.post(["1", "1", "room:1", "phx_join", {}]);
    await client.take();
    for (let at = 0; at < 11; at += 1) void app.to("room:1").broadcast("flood", { text: "x".repeat(1_000) });
    expect(await client.poll()).toMatchObject({ status: 410 });
    expect(app.stats()).toMatchObject({ longPolls: 0, channels: 0, closed: { slow: 1 } });
  });

  test("long polling keeps the messages that an aborted poll did not deliver", async () => {
    const { http, server, app } = await fixture.start();
    const client = await RawPoller.open(http);
    await client.post(["1", "1", "room:1", "phx_join", {}]);
    await client.take();
    const pending = request(`${http}/longpoll?vsn=2.0.0&token=${client.token}`).end();
    pending.on("error", () => {});
    const response = await nextResponse(server);
    pending.destroy();
    await once(response, "close");
    void app.to("room:1").broadcast("said", { n: 1 });
    // After this turn, any waiting poll would have been answered.
    await new Promise((resolve) => setImmediate(resolve));
    expect(await client.take()).toEqual([[null, null, "room:1", "said", { n: 1 }]]);
  });

  test("a long-polling session returns 410 after its user is forcibly disconnected or its node stops", async () => {
    const first = await fixture.start();
    const second = await fixture.start();
    await second.node.settled();
    const here = await RawPoller.open(first.http);
    const waiting = here.poll();
    await eventually(() => first.app.stats().longPolls === 1);
    second.app.disconnect("ann");
    expect((await waiting).status).toBe(410);
    const again = await RawPoller.open(first.http);
    const polling = again.poll();
    await first.node.stop();
    expect((await polling).status).toBe(410);
  });
});
