// Imports the package inside one request, and prints the async contexts in which a handler runs for others.
// Argument: the URL of NATS.
import { AsyncLocalStorage } from "node:async_hooks";

const request = new AsyncLocalStorage();
const nodes = await request.run("first", async () => {
  const { natsBus, startNode } = await import("rollcall");
  const start = () => startNode({ cluster: "context", bus: natsBus({ servers: process.argv[2] }) });
  return [await start(), await start()];
});
const worker = nodes[0].spawn(() => {
  const seen = request.getStore() ?? "none";
  request.enterWith("set by the handler");
  return seen;
});
const calls = nodes.map((node) => request.run("second", () => node.call(worker, 1, { timeoutMs: 120_000 })));
console.log(JSON.stringify(await Promise.all(calls)));
for (const node of nodes) await node.stop();
