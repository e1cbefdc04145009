import { serve } from "@hono/node-server";
import { McpServer } from "@modelcontextprotocol/sdk/server/mcp.js";
import { WebStandardStreamableHTTPServerTransport } from "@modelcontextprotocol/sdk/server/webStandardStreamableHttp.js";
import { optionsFromEnvironment, startNode } from "rollcall";
import { forward, hold } from "./sessions.mjs";

const node = await startNode(optionsFromEnvironment());

async function handle(request) {
  const id = request.headers.get("mcp-session-id");
  if (id) return forward(node, id, request);

  const mcp = new McpServer({ name: "greeter", version: "1.0.0" });
  mcp.registerTool("greet", {}, async ({ _meta, requestId, sendNotification }) => {
    const progressToken = _meta?.progressToken;
    if (progressToken !== undefined)
      await sendNotification({ method: "notifications/progress", params: { progressToken, progress: 1 } });
    const requestedSchema = { type: "object", properties: { name: { type: "string" } } };
    const reply = await mcp.server.elicitInput(
      { message: "Your name?", requestedSchema },
      { relatedRequestId: requestId },
    );
    return { content: [{ type: "text", text: `Hello, ${reply.content?.name ?? "stranger"}` }] };
  });
  const transport = new WebStandardStreamableHTTPServerTransport({
    sessionIdGenerator: () => crypto.randomUUID(),
    async onsessioninitialized(id) {
      const session = await hold(node, id, (request) => {
        // The client's former GET stream may still wait for a node that has died, and would cause a 409.
        if (request.method === "GET") transport.closeStandaloneSSEStream();
        return transport.handleRequest(request);
      });
      mcp.server.onclose = () => setImmediate(() => session.exit()); // after it has answered the client's DELETE
    },
  });
  await mcp.connect(transport);
  return transport.handleRequest(request);
}

serve({ fetch: handle, port: Number(process.argv[2]), hostname: "127.0.0.1" }, () => console.log("ready"));
