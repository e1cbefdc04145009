// Runs the guide's MCP server three times, and sends each request of one client to the next server.
// Arguments: the URL of NATS, and the servers' ports.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";
import { ElicitRequestSchema } from "@modelcontextprotocol/sdk/types.js";

const [NATS_URL, ...ports] = process.argv.slice(2);
const options = { env: { NATS_URL }, stdio: ["ignore", "pipe", "inherit"] };
const servers = ports.map((port) => spawn(process.execPath, ["mcp.mjs", port], options));
process.on("SIGTERM", () => process.exit(1));
process.on("exit", () => {
  for (const server of servers) server.kill("SIGKILL");
});
await Promise.all(servers.map((server) => once(server.stdout, "data")));

let turn = 0;
const nextUrl = () => new URL(`http://127.0.0.1:${ports[turn++ % ports.length]}`);
const transport = new StreamableHTTPClientTransport(nextUrl(), {
  fetch: (_url, init) => fetch(nextUrl(), init),
});
const client = new Client({ name: "test", version: "1.0.0" }, { capabilities: { elicitation: {} } });
const heard = [];
client.onerror = (error) => heard.push(String(error));
client.setRequestHandler(ElicitRequestSchema, ({ params }) => {
  heard.push(params.message);
  return { action: "accept", content: { name: "Ann" } };
});
await client.connect(transport);
// A call takes two requests, so each server gets one call and one reply.
for (const _ of ports) {
  const onprogress = ({ progress }) => heard.push(progress);
  const { content } = await client.callTool({ name: "greet" }, undefined, { onprogress });
  heard.push(content[0].text);
}
const headers = { "mcp-session-id": transport.sessionId };
await transport.terminateSession();
// The client reports its own abort of the event stream, if the end of that stream has not arrived yet.
client.onerror = undefined;
await client.close();
const { status } = await fetch(nextUrl(), { method: "DELETE", headers });
console.log(JSON.stringify({ heard, afterEnd: status }));
process.exit();
