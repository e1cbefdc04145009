import { once } from "node:events";
import { connect as connectTcp, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { beforeAll, describe, expect, test } from "vitest";
import { WebSocket } from "ws";
import { Programs } from "../../../support/docs/sample-runner.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { describeWith } from "../../../support/optional.ts";
import { OsProcess } from "../../../support/processes/os-process.ts";
import { makeCertificates } from "../../../support/servers/certificates.ts";

/** Starts each kind of server twice, with and without channels, and prints the ports. */
const PROGRAM = `import { once } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import http2 from "node:http2";
import https from "node:https";
import { embeddedBus, startNode } from "rollcall";
import { createChannels } from "rollcall/channels";

const [busPort, cert, key] = process.argv.slice(2);
const tls = { cert: readFileSync(cert), key: readFileSync(key) };
const node = await startNode({ cluster: "upgrades", bus: embeddedBus({ port: Number(busPort) }) });
const app = createChannels(node, { connect: () => ({ id: "ann" }) });

function echo(request, response) {
  let body = "";
  response.sendDate = false;
  request.on("data", (chunk) => (body += chunk)).on("end", () => response.end(request.url + " " + body + "."));
}
function count(request, socket) {
  socket.resume().end("HTTP/1.1 418 Teapot\\r\\n\\r\\n" + request.url + " " + this.listenerCount("upgrade") + ".");
}
const servers = {
  "an HTTP server": () => http.createServer(echo),
  "an HTTPS server": () => https.createServer(tls, echo),
  "an HTTP/2 server that allows HTTP/1": () => http2.createSecureServer({ ...tls, allowHTTP1: true }, echo),
  "a server with an upgrade listener": () => http.createServer(echo).on("upgrade", count),
  "a server with a shouldUpgradeCallback": () =>
    http.createServer({ shouldUpgradeCallback: ({ url }) => url === "/other" }, echo).on("upgrade", count),
};
const ports = {};
for (const [name, create] of Object.entries(servers)) {
  const pair = [create(), create()];
  app.attach(pair[1]);
  for (const server of pair) await once(server.listen(0, "127.0.0.1"), "listening");
  ports[name] = pair.map((server) => server.address().port);
}
console.log(JSON.stringify(ports));
`;

const SERVERS = [
  ["an HTTP server", false],
  ["an HTTPS server", true],
  ["an HTTP/2 server that allows HTTP/1", true],
  ["a server with an upgrade listener", false],
  ["a server with a shouldUpgradeCallback", false],
] as const;

const H2C = "connection: Upgrade, HTTP2-Settings\r\nupgrade: h2c\r\nhttp2-settings: AAMAAABk\r\n";
const WEBSOCKET =
  "connection: keep-alive, Upgrade\r\nupgrade: websocket\r\n" +
  "sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n";
const get = (path: string, headers = "") => `GET ${path} HTTP/1.1\r\nhost: a\r\n${headers}\r\n`;
const post = (headers: string, body: string) =>
  `POST /post HTTP/1.1\r\nhost: a\r\n${H2C}${headers}\r\n\r\n${body}`;

/** Each entry is sent on one connection. A later part is sent when the earlier one has its response. */
const EXCHANGES: Record<string, readonly string[]> = {
  h2c: [get("/page", H2C)],
  "h2c at the path of the WebSocket": [get("/socket/websocket", H2C)],
  "an unknown WebSocket path": [get("/other", WEBSOCKET)],
  "no Connection header": [get("/socket/websocket", "upgrade: websocket\r\n")],
  "a body": [post("content-length: 4", "milk")],
  "a chunked body": [post("transfer-encoding: chunked", "3\r\ntea\r\n0\r\n\r\n")],
  "a kept-alive connection": [get("/first", H2C), post("content-length: 4", "milk"), get("/third")],
  pipelining: [get("/first") + get("/second", H2C)],
};

function dial(port: number, hasTls: boolean): Socket {
  const target = { port, host: "127.0.0.1" };
  return hasTls ? connectTls({ ...target, rejectUnauthorized: false }) : connectTcp(target);
}

/** Returns all that the server sends. */
async function exchange(socket: Socket, parts: readonly string[]): Promise<string> {
  let text = "";
  socket.on("data", (chunk) => (text += chunk)).on("error", () => {});
  for (const part of parts) {
    const { length } = text;
    socket.write(part);
    await eventually(() => socket.closed || (text.length > length && text.endsWith(".")));
    if (text.includes("Teapot")) break;
  }
  socket.end();
  await eventually(() => socket.closed);
  return text;
}

function testUpgrades(node: string, version: string): void {
  let ports: Record<string, [plain: number, attached: number]>;

  beforeAll(async () => {
    const programs = new Programs("upgrades");
    const { cert, key } = makeCertificates(programs.folder);
    const file = programs.write("servers.mjs", PROGRAM);
    const program = new OsProcess([file, `${await freePort()}`, cert, key], {}, [node]);
    await program.says(/\}\n/);
    ports = JSON.parse(program.stdout);
    return () => program.kill().then(() => programs.end());
  });

  test.each(SERVERS)(
    `on ${version}, attaching channels does not affect unrelated HTTP upgrade requests: %s`,
    async (name, hasTls) => {
      const [plain = 0, attached = 0] = ports[name] ?? [];
      for (const [label, parts] of Object.entries(EXCHANGES)) {
        const expected = await exchange(dial(plain, hasTls), parts);
        expect(expected, label).toMatch(/^HTTP\/1\.1 (200|418) /);
        expect(await exchange(dial(attached, hasTls), parts), label).toBe(expected);
      }
    },
  );

  test.each(SERVERS)(
    `on ${version}, a keep-alive connection can be upgraded to a channel WebSocket: %s`,
    async (name, hasTls) => {
      const socket = dial(ports[name]?.[1] ?? 0, hasTls);
      socket.write(get("/page"));
      await once(socket, "data");
      const client = new WebSocket("ws://a/socket/websocket?vsn=2.0.0", { createConnection: () => socket });
      await once(client, "open");
      client.send('[null,"1","phoenix","heartbeat",{}]');
      expect(String(await once(client, "message"))).toContain("phx_reply");
      client.terminate();
    },
  );
}

describe("on this version of Node.js", () => testUpgrades(process.execPath, "this Node.js"));
describeWith("node", "on the newest LTS release of Node.js", (node) =>
  testUpgrades(node, "the newest Node.js"),
);
