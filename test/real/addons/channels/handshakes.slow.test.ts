import { once } from "node:events";
import { get, type IncomingMessage, type OutgoingHttpHeaders } from "node:http";
import { json } from "node:stream/consumers";
import { afterAll, beforeAll, expect, test } from "vitest";
import { ChannelsFixture, connectionsOf } from "../../../support/channels/channels-fixture.ts";
import { RawPoller } from "../../../support/channels/raw-poller.ts";
import { RawSocket } from "../../../support/channels/raw-socket.ts";
import { eventually } from "../../../support/eventually.ts";

const HANDSHAKE = {
  connection: "upgrade",
  upgrade: "websocket",
  "sec-websocket-key": "AAAAAAAAAAAAAAAAAAAAAA==",
};

let fixture: ChannelsFixture;

beforeAll(async () => {
  fixture = await ChannelsFixture.open();
});

afterAll(() => fixture[Symbol.asyncDispose]());

/** Unlike `fetch`, it sends any header. */
async function send(url: string, headers: OutgoingHttpHeaders): Promise<IncomingMessage> {
  const [response] = await once(get(url, { headers, agent: false }), "response");
  return response;
}

test.each([
  ["allows cookies from a listed origin", ["https://a.example"], "true"],
  ["allows cookies from a subdomain of a wildcard pattern", ["//*.example"], "true"],
  ['allows cookies from an origin that is listed beside "*"', ["*", "//a.example"], "true"],
  ['allows no cookies from an origin that only "*" admits', ["*", "//b.example"], null],
  ["allows no cookies from a refused origin", ["//b.example"], null],
])(
  "the channel server's origin allowlist controls cookies in long polling: it %s",
  async (_label, origins, expected) => {
    const { http } = await fixture.start({ origins });
    for (const method of ["OPTIONS", "GET", "POST"]) {
      const { headers } = await fetch(`${http}/longpoll?vsn=2.0.0`, {
        method,
        headers: { origin: "https://a.example" },
      });
      expect(headers.get("access-control-allow-credentials"), method).toBe(expected);
    }
  },
);

test("loading the long-polling URL as an image or link starts no session", async () => {
  const { app, http } = await fixture.start();
  const begin = async (mode: string) =>
    json(await send(`${http}/longpoll?vsn=2.0.0`, { "sec-fetch-mode": mode }));
  expect([await begin("no-cors"), await begin("navigate")]).toEqual([{ status: 403 }, { status: 403 }]);
  expect(app.stats()).toMatchObject({ longPolls: 0, refused: { origin: 2 } });
  // A page's own polls have no Origin either.
  expect(await begin("cors")).toMatchObject({ status: 410 });
});

test("the response to a handshake with an unknown WebSocket version names the supported version", async () => {
  const { http } = await fixture.start();
  const { headers, statusCode } = await send(`${http}/websocket?vsn=2.0.0`, {
    ...HANDSHAKE,
    "sec-websocket-version": "25",
  });
  expect([statusCode, headers["sec-websocket-version"]]).toEqual([400, "13"]);
});

test("the channel server echoes numeric request ids as numbers in its replies", async () => {
  const { url } = await fixture.start();
  await using client = await RawSocket.open(url);
  client.send(0, 0, "room:1", "phx_join", {});
  client.send(0, 1, "room:1", "echo", {});
  expect(await client.take(2)).toEqual([
    [0, 0, "room:1", "phx_reply", { status: "ok", response: {} }],
    [0, 1, "room:1", "phx_reply", { status: "ok", response: { value: {} } }],
  ]);
});

function refuseLogin(): never {
  throw Object.assign(new Error("Your session has ended."), { code: "REFUSED" });
}

test.each([
  ["returns no user", () => undefined, {}],
  ["throws REFUSED", refuseLogin, { message: "Your session has ended." }],
])(
  "the channel server tells a protocol 2.1 client that its login was refused if the auth callback %s",
  async (_label, connect, details) => {
    const { app, http, url } = await fixture.start({ connect });
    await using client = await RawSocket.openUrl(`${url}/websocket?vsn=2.1.0`);
    client.send(null, "1", "phoenix", "heartbeat", { hello: "a" });
    expect(await client.whenClosed()).toEqual({ code: 1008, reason: "refused" });
    expect(client.frames).toEqual([[null, null, "phoenix", "refused", details]]);
    expect(await new RawPoller(http, "vsn=2.1.0").begin()).toEqual({
      status: 403,
      reason: "refused",
      ...details,
    });
    await expect(RawSocket.open(url)).rejects.toThrow("HTTP 403");
    expect(await new RawPoller(http).begin()).toEqual({ status: 403 });
    expect(app.stats()).toMatchObject({ webSockets: 0, longPolls: 0, refused: { connect: 4 } });
  },
);

test("an unexpected error during channel authentication is not reported as a refused login", async () => {
  const { http, url } = await fixture.start({ connect: () => Promise.reject(new Error("no database")) });
  await expect(RawSocket.openUrl(`${url}/websocket?vsn=2.1.0`)).rejects.toThrow("HTTP 503");
  expect(await new RawPoller(http, "vsn=2.1.0").begin()).toEqual({ status: 500 });
});

test("a refused WebSocket is closed even if its client never answers the close frame", async () => {
  const { http, server } = await fixture.start({ connect: refuseLogin, limits: { closeMs: 50 } });
  const headers = { ...HANDSHAKE, "sec-websocket-version": "13" };
  const [, socket] = await once(get(`${http}/websocket?vsn=2.1.0`, { headers, agent: false }), "upgrade");
  await eventually(async () => (await connectionsOf(server)) === 0);
  socket.destroy();
});
