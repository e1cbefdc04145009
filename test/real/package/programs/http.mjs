// Reads a name and the live page from the HTTP service. Argument: the URL of NATS.
import { natsBus, startNode } from "rollcall";
import { startService } from "rollcall/http";

const node = await startNode({ cluster: "http", bus: natsBus({ servers: process.argv[2] }) });
await node.names.register(
  "printer",
  node.spawn(() => undefined),
  { meta: { floor: 2 } },
);
const service = await startService(node, { port: 0 });
const headers = { authorization: `Bearer ${service.token}` };
const { meta } = await (await fetch(new URL("/v1/names/printer", service.url), { headers })).json();
const page = await fetch(service.url);
await page.text();
console.log(JSON.stringify({ meta, page: page.status }));
await service.close();
await node.stop();
