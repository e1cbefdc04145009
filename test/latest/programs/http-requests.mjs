// Sends valid and invalid requests to the HTTP API. Argument: the URL of NATS.
import { once } from "node:events";
import { natsBus, startNode } from "rollcall";
import { startService } from "rollcall/http";
import { WebSocket } from "ws";

const node = await startNode({ cluster: "requests", bus: natsBus({ servers: process.argv[2] }) });
const service = await startService(node, { port: 0, tokens: false });
const request = (method, path, body) =>
  fetch(new URL(path, service.url), { method, body, headers: { "content-type": "application/json" } });
const json = async (...args) => (await request(...args)).json();

const { session } = await json("POST", "/v1/sessions");
await request("PUT", `/v1/sessions/${session}/groups/office`);
await request("POST", "/v1/groups/office/publish", '{"message":"hello"}');
const hasMessage = (await (await request("GET", `/v1/sessions/${session}/events`)).text()).includes("hello");
const problems = [
  await json("POST", "/v1/sessions", "{"),
  await json("POST", "/v1/sessions", '{"ttlMs":"long"}'),
  await json("DELETE", "/livez"),
  await json("GET", "/nothing"),
].map(({ code }) => code);
const statuses = [];
for (const path of ["/openapi.json", "/metrics"]) statuses.push((await request("GET", path)).status);

const socket = new WebSocket(new URL("/v1/socket", service.url));
await once(socket, "message");
socket.close(1000);

console.log(JSON.stringify({ hasMessage, problems, statuses }));
await service.close();
await node.stop();
