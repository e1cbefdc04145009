import { connect } from "node:net";
import { brotliCompressSync, deflateSync, gzipSync } from "node:zlib";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { eventually } from "../../../support/eventually.ts";
import { type Served, ServiceFixture } from "../../../support/http/service-fixture.ts";
import { SocketClient } from "../../../support/http/socket-client.ts";
import { testOnLinux } from "../../../support/optional.ts";

const ID = "1234567890123456789";
const CALL = '{"to":{"name":"echo"},"message":"café"}';
const ADMIN = "admin/token+0123456789==";

let fixture: ServiceFixture;
let served: Served;

beforeAll(async () => {
  fixture = await ServiceFixture.start();
  served = await fixture.serve({
    tokens: [{ scope: "admin", token: ADMIN }],
    hosts: ["rollcall.example"],
  });
  await served.node.names.register(
    "echo",
    served.node.spawn((message) => message),
  );
});

afterAll(async () => {
  await fixture?.[Symbol.asyncDispose]();
});

interface Reply {
  readonly status: number;
  readonly text: string;
  readonly headers: Headers;
}

async function ask(
  method: string,
  path: string,
  body?: string | Buffer,
  headers: Readonly<Record<string, string>> = {},
): Promise<Reply> {
  const answer = await fetch(`${served.service.url}${path}`, {
    method,
    headers: { authorization: `Bearer ${ADMIN}`, "content-type": "application/json", ...headers },
    ...(body === undefined ? {} : { body }),
  });
  return { status: answer.status, text: await answer.text(), headers: answer.headers };
}

/** Sends the text, and returns everything that the server sends until it closes the connection. */
async function sendRaw(text: string): Promise<string> {
  const socket = connect(served.service.port, "127.0.0.1");
  let response = "";
  socket.on("data", (data) => {
    response += data.toString();
  });
  socket.on("error", () => {});
  socket.write(`${text}\r\n\r\n`);
  await new Promise((resolve) => socket.on("close", resolve));
  return response;
}

describe("JSON values in an HTTP body", () => {
  test.each([
    [`{"id":${ID}}`, "message.id is a number that loses digits"],
    ['{"a":[1e400]}', "message.a[0] is a number that does not fit"],
    ['{"a":1,"a":2}', "message.a appears twice"],
  ])(
    "the HTTP service rejects JSON that would lose data when parsed, and says where: %s",
    async (message, why) => {
      const body = `{"to":{"name":"echo"},"message":${message}}`;
      const { status, text } = await ask("POST", "/v1/call", body);
      expect([status, JSON.parse(text).detail]).toEqual([400, expect.stringContaining(why)]);
    },
  );

  test("the HTTP service keeps lone surrogates in a message and its answer", async () => {
    const message = '{"\\udc00":"cut \\ud83d"}';
    const { status, text } = await ask("POST", "/v1/call", `{"to":{"name":"echo"},"message":${message}}`);
    expect([status, text]).toEqual([200, expect.stringContaining(message)]);
  });

  test("the HTTP service rejects metadata with a number that would lose digits", async () => {
    const { body } = await served.client.get("/livez");
    expect(body).toEqual({ ok: true });
    const session = JSON.parse((await ask("POST", "/v1/sessions")).text).session;
    const put = (meta: string) =>
      ask("PUT", `/v1/sessions/${session}/names/valued`, `{"meta":${meta}}`).then(({ status }) => status);
    expect([await put(ID), await put(`["${ID}",1e21,{"__proto__":0.1}]`)]).toEqual([400, 201]);
    const { text } = await ask("GET", "/v1/names/valued");
    expect(text).toContain(`"meta":["${ID}",1e+21,{"__proto__":0.1}]`);
    await ask("DELETE", `/v1/sessions/${session}`);
  });
});

describe("decoding an HTTP body", () => {
  test.each<[string, Buffer, Record<string, string>]>([
    ["with a byte order mark", Buffer.from(`\ufeff${CALL}`), {}],
    ["compressed with gzip", gzipSync(CALL), { "content-encoding": "GZip" }],
    ["compressed with deflate", deflateSync(CALL), { "content-encoding": "deflate" }],
    ["compressed with brotli", brotliCompressSync(CALL), { "content-encoding": "br" }],
  ])("the HTTP service decodes UTF-8, also compressed: a body %s", async (_what, body, headers) => {
    expect(await ask("POST", "/v1/call", body, headers)).toMatchObject({
      status: 200,
      text: '{"result":"café"}\n',
    });
  });

  test.each<[string, Buffer, Record<string, string>, number, RegExp]>([
    ["in Latin-1", Buffer.from(CALL, "latin1"), {}, 400, /is not valid UTF-8/],
    ["in UTF-16", Buffer.from('{"to":"x"}', "utf16le"), {}, 400, /is not valid UTF-8/],
    [
      "that does not match its Content-Encoding",
      Buffer.from(CALL),
      { "content-encoding": "gzip" },
      400,
      /is not valid gzip/,
    ],
    [
      "with an unknown Content-Encoding",
      gzipSync(CALL),
      { "content-encoding": "compress" },
      415,
      /gzip, deflate, br/,
    ],
    [
      "that is too large after decompression",
      gzipSync(Buffer.alloc(50_000_000, " ")),
      { "content-encoding": "gzip" },
      413,
      /up to 1048576 bytes/,
    ],
    ["that is not JSON", Buffer.from("{'a':1}"), {}, 400, /is not valid JSON: .+/],
    [
      "with an unknown field",
      Buffer.from('{"to":{"name":"x"},"message":1,"timeout":5}'),
      {},
      400,
      /^Unrecognized key: "timeout"$/,
    ],
  ])(
    "the HTTP service rejects an invalid request body with an explanation: one %s",
    async (_what, body, headers, status, why) => {
      const answer = await ask("POST", "/v1/call", body, headers);
      expect([answer.status, JSON.parse(answer.text).detail]).toEqual([status, expect.stringMatching(why)]);
      const takes = headers["content-encoding"] === "compress" ? "gzip, deflate, br" : null;
      expect(answer.headers.get("accept-encoding")).toBe(takes);
      expect(answer.text).toMatch(/\}\n$/);
    },
  );

  test("the HTTP API accepts any Content-Type on a request without a body", async () => {
    const type = { "content-type": "application/x-www-form-urlencoded" };
    const { status, text } = await ask("POST", "/v1/sessions", undefined, type);
    expect(status).toBe(201);
    // The response ends with a newline, for use in a shell.
    expect(text).toMatch(/\}\n$/);
    await ask("DELETE", `/v1/sessions/${JSON.parse(text).session}`);
  });
});

test("the HTTP API accepts a bare percent sign in a URL, but rejects invalid UTF-8", async () => {
  const session = JSON.parse((await ask("POST", "/v1/sessions")).text).session;
  const put = async (name: string) => {
    const { status, text } = await ask("PUT", `/v1/sessions/${session}/names/${name}`);
    return [status, JSON.parse(text).name];
  };
  expect([await put("caf%E9"), await put("caf%C3%A9"), await put("100%")]).toEqual([
    [400, undefined],
    [201, "café"],
    [201, "100%"],
  ]);
  expect((await ask("GET", "/v1/names?prefix=caf%E9")).status).toBe(400);
  await ask("DELETE", `/v1/sessions/${session}`);
});

describe("WebSocket requests", () => {
  const bearer = `base64url.bearer.rollcall.${Buffer.from(ADMIN).toString("base64url")}`;

  test("a WebSocket reply repeats a very large numeric request id without losing digits", async () => {
    using client = await SocketClient.connect(served.service.url, "/v1/socket", [bearer]);
    const texts: string[] = [];
    client.onText((text) => texts.push(text));
    client.send(`{"id":${ID},"op":"session"}`);
    client.send(`{"op":"call","to":{"name":"echo"},"message":{"id":${ID}1},"id":${ID}}`);
    client.send(`\ufeff{"id":"marked","op":"call","to":{"name":"echo"},"message":"é"}`);
    await eventually(() => texts.length === 3);
    expect(texts.toSorted()).toEqual([
      expect.stringMatching(`^{"id":"marked","ok":{"result":"é"}}$`),
      expect.stringMatching(`^{"id":${ID},"error":.*message.id is a number that loses digits`),
      expect.stringMatching(`^{"id":${ID},"ok":{"session":`),
    ]);
    client.close();
  });
});

describe("behind a proxy", () => {
  test.each([
    ["/livez", "10.1.2.3:4780", "200"],
    ["/readyz", "rollcall.default.svc:4780", "200"],
    ["/metrics", "[fd00::7]:4780", "200"],
    ["/v1/nodes", "rollcall.example", "200"],
    ["/v1/nodes", "evil.example", "403"],
  ])(
    "the HTTP server's Host allowlist exempts health and metrics routes: %s with host %s gets %s",
    async (path, host, status) => {
      const words = `host: ${host}\r\nauthorization: Bearer ${ADMIN}\r\nconnection: close`;
      expect((await sendRaw(`GET ${path} HTTP/1.1\r\n${words}`)).slice(9, 12)).toBe(status);
    },
  );

  test("the HTTP keep-alive timeout is configurable, and by default exceeds that of load balancers", async () => {
    expect((await ask("GET", "/livez")).headers.get("keep-alive")).toBe("timeout=75");
    const { service } = await fixture.serve({ limits: { keepAliveMs: 5_000 } });
    expect((await fetch(`${service.url}/livez`)).headers.get("keep-alive")).toBe("timeout=5");
  });

  testOnLinux("an HTTP service that listens on 127.0.0.2 accepts requests for its own URL", async () => {
    const { service } = await fixture.serve({ host: "127.0.0.2" });
    expect((await fetch(`${service.url}/v1/nodes`)).status).toBe(200);
  });
});

describe("required response headers", () => {
  const CLOSE = "host: localhost\r\nconnection: close";
  const UPGRADE = "host: localhost\r\nconnection: upgrade\r\nupgrade: websocket";
  const KNOWN = `authorization: Bearer ${ADMIN}`;

  test.each([
    ["a wrong method", `DELETE /v1/sessions HTTP/1.1\r\n${CLOSE}\r\n${KNOWN}`, 405, "allow: POST"],
    ["a method that no route supports", `PATCH /livez HTTP/1.1\r\n${CLOSE}`, 405, "allow: GET, HEAD"],
    [
      "a WebSocket handshake with POST",
      `POST /v1/socket HTTP/1.1\r\n${UPGRADE}\r\n${KNOWN}`,
      405,
      "allow: GET",
    ],
    [
      "a plain request for a WebSocket route",
      `GET /v1/socket HTTP/1.1\r\n${CLOSE}\r\n${KNOWN}`,
      426,
      "upgrade: websocket",
    ],
    [
      "a request without a token",
      `GET /v1/nodes HTTP/1.1\r\n${CLOSE}`,
      401,
      'www-authenticate: Bearer realm="rollcall"',
    ],
    ["a WebSocket without a token", `GET /v1/socket HTTP/1.1\r\n${UPGRADE}`, 401, "www-authenticate: Bearer"],
  ])(
    "an HTTP error response includes the header that its status code requires: %s",
    async (_what, request, status, header) => {
      const response = await sendRaw(request);
      expect(response.slice(0, 12)).toBe(`HTTP/1.1 ${status}`);
      expect(response).toContain(`\r\n${header}`);
    },
  );

  test("an unknown HTTP path returns 404 for every method", async () => {
    for (const method of ["GET", "DELETE", "PATCH"])
      expect((await ask(method, "/v1/nowhere")).status).toBe(404);
  });
});
