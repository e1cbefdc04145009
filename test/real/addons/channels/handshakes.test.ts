import { once } from "node:events";
import { get, type IncomingMessage, type OutgoingHttpHeaders } from "node:http";
import { json } from "node:stream/consumers";
import { afterAll, beforeAll, expect, test } from "vitest";
import { ChannelsFixture } from "../../../support/channels-fixture.ts";
import { RawSocket } from "../../../support/raw-socket.ts";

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
])("long polling %s", async (_label, origins, expected) => {
  const { http } = await fixture.start({ origins });
  for (const method of ["OPTIONS", "GET", "POST"]) {
    const { headers } = await fetch(`${http}/longpoll?vsn=2.0.0`, {
      method,
      headers: { origin: "https://a.example" },
    });
    expect(headers.get("access-control-allow-credentials"), method).toBe(expected);
  }
});

test("an image or a link that points to the long-polling URL begins no session", async () => {
  const { app, http } = await fixture.start();
  const begin = async (mode: string) =>
    json(await send(`${http}/longpoll?vsn=2.0.0`, { "sec-fetch-mode": mode }));
  expect([await begin("no-cors"), await begin("navigate")]).toEqual([{ status: 403 }, { status: 403 }]);
  expect(app.stats()).toMatchObject({ longPolls: 0, refused: { origin: 2 } });
  // A page's own polls have no Origin either.
  expect(await begin("cors")).toMatchObject({ status: 410 });
});

test("a handshake with an unknown WebSocket version is told the supported one", async () => {
  const { http } = await fixture.start();
  const { headers, statusCode } = await send(`${http}/websocket?vsn=2.0.0`, {
    connection: "upgrade",
    upgrade: "websocket",
    "sec-websocket-key": "AAAAAAAAAAAAAAAAAAAAAA==",
    "sec-websocket-version": "25",
  });
  expect([statusCode, headers["sec-websocket-version"]]).toEqual([400, "13"]);
});

test("a client that numbers its frames gets the numbers back", async () => {
  const { url } = await fixture.start();
  await using client = await RawSocket.open(url);
  client.send(0, 0, "room:1", "phx_join", {});
  client.send(0, 1, "room:1", "echo", {});
  expect(await client.take(2)).toEqual([
    [0, 0, "room:1", "phx_reply", { status: "ok", response: {} }],
    [0, 1, "room:1", "phx_reply", { status: "ok", response: { value: {} } }],
  ]);
});
