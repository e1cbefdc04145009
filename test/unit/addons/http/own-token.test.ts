import { once } from "node:events";
import { inspect } from "node:util";
import { expect, onTestFinished, test, vi } from "vitest";
import { WebSocket } from "ws";
import { parseTokens, type Service, startService } from "../../../../src/http.ts";
import { embeddedBus, startNode } from "../../../../src/index.ts";
import { HttpClient } from "../../../support/http/http-client.ts";
import { freePort } from "../../../support/network/free-port.ts";

async function start() {
  const bus = embeddedBus({ port: await freePort() });
  return startNode({ cluster: "own-token", bus, failureDetection: { discoveryMs: 0 } });
}

function clientOf({ token, url }: Pick<Service, "token" | "url">): HttpClient {
  return new HttpClient(url, { authorization: `Bearer ${token}` });
}

test("startService takes its tokens from its options, and not from ROLLCALL_TOKEN", async () => {
  const token = "token-of-the-environment";
  vi.stubEnv("ROLLCALL_TOKEN", token);
  onTestFinished(() => void vi.unstubAllEnvs());
  await using node = await start();
  await using plain = await startService(node, { port: 0 });
  expect((await clientOf({ token, url: plain.url }).get("/v1/nodes")).status).toBe(401);
  await plain.close();
  await using given = await startService(node, { port: 0, tokens: parseTokens(token) });
  expect((await clientOf({ token, url: given.url }).get("/v1/nodes")).status).toBe(200);
  expect(given.pageUrl).not.toContain(token);
});

test.each([[undefined], [[]]])(
  "with tokens %j, the HTTP API needs the admin token that it makes",
  async (tokens) => {
    await using node = await start();
    await node.names.register(
      "card",
      node.spawn(() => "4111"),
    );
    await using service = await startService(node, { port: 0, tokens });
    const call = { to: { name: "card" }, message: "show" };
    const other = new HttpClient(service.url);
    expect(await other.ask("POST", "/v1/call", call)).toMatchObject({
      status: 401,
      body: { detail: expect.stringContaining("`rollcall serve` prints a link") },
    });
    for (const path of ["/v1/names", "/v1/watch/all", "/v1/inspect", "/metrics"])
      expect((await other.get(path)).status, path).toBe(401);
    const [refusal] = await once(new WebSocket(`${service.url}/v1/socket`), "error");
    expect(refusal.message).toContain("401");
    const owner = clientOf(service);
    expect((await owner.ask("POST", "/v1/call", call)).body).toEqual({ result: "4111" });
    await owner.ask("DELETE", "/v1/names/card");
    expect(node.names.whereis("card")).toBeUndefined();
  },
);

test("probes need no token, and nothing that is open shows the server's own token", async () => {
  await using node = await start();
  await using service = await startService(node, { port: 0, probes: { port: 0 } });
  const urls = ["/livez", "/readyz", "/", "/openapi.json"].map((path) => service.url + path);
  for (const url of [...urls, `${service.probes?.url}/metrics`]) {
    const response = await fetch(url);
    expect(response.status, url).toBe(200);
    expect(await response.text()).not.toContain(service.token);
  }
  // A program may log the service.
  expect(inspect(service) + JSON.stringify(service)).not.toContain(service.token);
});

test("the HTTP API makes no token if it is given some, or `tokens: false`", async () => {
  await using node = await start();
  const tokens = [{ scope: "read", token: "a-given-token-of-the-test" }] as const;
  await using given = await startService(node, { port: 0, tokens });
  await using open = await startService(node, { port: 0, tokens: false });
  for (const { pageUrl, token, url } of [given, open])
    expect([token, pageUrl]).toEqual([undefined, `${url}/`]);
  await new HttpClient(open.url).openSession();
});

test("servers with their own tokens forward sessions, and each accepts only its token", async () => {
  await using node = await start();
  await using home = await startService(node, { port: 0 });
  await using other = await startService(node, { port: 0 });
  const { id } = await clientOf(home).openSession();
  const path = `/v1/sessions/${id}`;
  expect((await clientOf(other).get(path)).status).toBe(200);
  expect((await clientOf({ token: home.token, url: other.url }).get(path)).status).toBe(401);
  const socket = new WebSocket(`${other.url}${path}/socket`, [
    "rollcall.v1",
    `rollcall.token.${other.token}`,
  ]);
  expect(String(await once(socket, "message"))).toContain("welcome");
  socket.close(1000);
});
