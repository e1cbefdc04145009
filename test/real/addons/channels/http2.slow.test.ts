import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import {
  type ClientHttp2Stream,
  connect,
  constants,
  createSecureServer,
  type Http2SecureServer,
  type OutgoingHttpHeaders,
} from "node:http2";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { type ChannelsOptions, createChannels, type User } from "../../../../src/channels.ts";
import type { ClusterNode } from "../../../../src/index.ts";
import { ChannelsFixture, loggerTo } from "../../../support/channels/channels-fixture.ts";
import type { PollBody } from "../../../support/channels/raw-poller.ts";
import { addRooms, connectByName } from "../../../support/channels/rooms.ts";
import { eventually } from "../../../support/eventually.ts";
import { makeCertificates } from "../../../support/servers/certificates.ts";

const JOIN = '["1","1","room:1","phx_join",{}]';

let fixture: ChannelsFixture;
let node: ClusterNode;
let tls: { cert: Buffer; key: Buffer; ca: Buffer };

beforeAll(async () => {
  fixture = await ChannelsFixture.open();
  ({ node } = await fixture.start());
  const folder = mkdtempSync(join(tmpdir(), "rollcall-http2-"));
  const { ca, cert, key } = makeCertificates(folder);
  tls = { cert: readFileSync(cert), key: readFileSync(key), ca: readFileSync(ca) };
  rmSync(folder, { recursive: true });
});

afterAll(() => fixture[Symbol.asyncDispose]());

const answerOf = async (stream: ClientHttp2Stream): Promise<PollBody> => JSON.parse(await text(stream));

/** Serves channels, and begins a long-polling session as a page of the server's own origin. */
async function open(server: Http2SecureServer, options: Partial<ChannelsOptions<User>> = {}) {
  const problems: string[] = [];
  const logger = loggerTo(problems);
  const app = addRooms(createChannels(node, { name: "http2", connect: connectByName, logger, ...options }));
  app.attach(server);
  await once(server.listen(0, "127.0.0.1"), "listening");
  const host = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const session = connect(`https://${host}`, { ca: tls.ca });
  onTestFinished(async () => {
    session.destroy();
    server.close();
    await app.close();
  });
  let query = "vsn=2.0.0";
  const request = (method: string, headers: OutgoingHttpHeaders = {}) =>
    session.request({
      ":method": method,
      ":path": `/socket/longpoll?${query}`,
      origin: `https://${host}`,
      ...headers,
    });
  query += `&token=${(await answerOf(request("GET"))).token}`;
  return { app, host, problems, request, session };
}

test.each<[string, () => Http2SecureServer]>([
  ["no listener", () => createSecureServer(tls)],
  ["a request listener", () => createSecureServer(tls, (_request, response) => response.end("page"))],
  [
    "allowHTTP1",
    () => createSecureServer({ ...tls, allowHTTP1: true }, (_request, response) => response.end("page")),
  ],
  ["a stream listener", () => createSecureServer(tls).on("stream", (stream) => stream.end("page"))],
])("long polling works over HTTP/2: a server with %s", async (label, create) => {
  const hosts: unknown[] = [];
  const { app, host, request, session } = await open(create(), {
    connect: ({ headers }) => ({ id: `user ${hosts.push(headers.host)}` }),
  });
  expect(hosts).toEqual([host]);
  expect(await answerOf(request("POST").end(JOIN))).toEqual({ status: 200 });
  expect(await answerOf(request("GET"))).toMatchObject({ messages: [expect.stringContaining('"ok"')] });
  const poll = answerOf(request("GET"));
  await app.to("room:1").broadcast("said", {});
  expect(await poll).toMatchObject({ messages: ['[null,null,"room:1","said",{}]'] });
  expect(await answerOf(request("GET", { origin: "https://evil.example" }))).toEqual({ status: 403 });
  if (label !== "no listener") expect(await text(session.request({ ":path": "/" }))).toBe("page");
});

test("over HTTP/2, an unfinished long-polling POST times out without affecting a waiting poll", async () => {
  const { app, request } = await open(createSecureServer(tls), { limits: { transferMs: 300 } });
  const poll = answerOf(request("GET"));
  const unfinished = request("POST").resume();
  unfinished.write("[");
  await once(unfinished, "close");
  expect(await answerOf(request("POST").end(JOIN))).toEqual({ status: 200 });
  expect(await poll).toMatchObject({ status: 200 });
  expect(app.stats().refused.request).toBe(1);
});

test("over HTTP/2, a long-polling response that the client does not read times out", async () => {
  const { app, request } = await open(createSecureServer(tls), { limits: { transferMs: 300 } });
  await answerOf(request("POST").end(JOIN));
  await answerOf(request("GET"));
  await app.to("room:1").broadcast("flood", { text: "x".repeat(500_000) });
  request("GET").on("error", () => {});
  await eventually(() => app.stats().refused.request === 1);
});

test("a cancelled HTTP/2 long poll leaves its messages for the next poll", async () => {
  const { app, request, session } = await open(createSecureServer(tls));
  await answerOf(request("POST").end(JOIN));
  await answerOf(request("GET"));
  const roundTrip = () => new Promise((resolve) => session.ping(resolve));
  const cancelled = request("GET");
  await roundTrip();
  cancelled.close(constants.NGHTTP2_CANCEL);
  await once(cancelled, "close");
  await roundTrip();
  await app.to("room:1").broadcast("said", {});
  await roundTrip();
  expect((await answerOf(request("GET"))).messages).toHaveLength(1);
});

test("a draining channel server answers an HTTP/2 long poll, and then closes the connection", async () => {
  const { app, request, session } = await open(createSecureServer(tls));
  const closed = once(session, "close");
  await app.drain();
  expect(await answerOf(request("GET"))).toMatchObject({ status: 410 });
  await closed;
});

test("an HTTPS channel server refuses a plain-HTTP Origin of the same host, with one warning", async () => {
  const { host, problems, request } = await open(createSecureServer(tls));
  expect(problems).toEqual([]);
  for (const _ of [1, 2])
    expect(await answerOf(request("POST", { origin: `http://${host}` }).end(JOIN))).toEqual({ status: 403 });
  expect(problems).toEqual([expect.stringContaining("another origin")]);
});
