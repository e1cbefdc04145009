// Changes a live object through the channels client, over both transports. Argument: the URL of NATS.
import { once } from "node:events";
import { createServer } from "node:http";
import { pino } from "pino";
import { checked, defineObject, memoryObjects, natsBus, startNode } from "rollcall";
import { createChannels } from "rollcall/channels";
import { connect } from "rollcall/channels/client";
import { WebSocket } from "ws";
import { z } from "zod";

const List = defineObject("list", {
  state: () => ({ items: [] }),
  calls: { add: checked(z.string(), (self, item) => self.state.items.push(item)) },
  reads: { items: (state) => state.items },
});
const bus = natsBus({ servers: process.argv[2] });
const node = await startNode({ cluster: "live", bus, logger: pino(process.stderr) });
node.host(List, { store: memoryObjects() });
const server = createServer().listen(0, "127.0.0.1");
await once(server, "listening");
createChannels(node, { connect: () => ({ id: "ann" }) })
  .live("list:*", List, { join: () => true, read: "items", calls: ["add"] })
  .attach(server);

// Without a WebSocket class, the client uses long polling.
delete globalThis.WebSocket;
const result = { codes: [] };
for (const transport of [WebSocket, undefined]) {
  const client = connect(`http://127.0.0.1:${server.address().port}/socket`, { transport });
  const list = client.live("list:home");
  await new Promise((resolve) => list.subscribe(({ status }) => status === "live" && resolve()));
  await list.calls.add(client.connection.get().transport);
  result.items = list.get().value;
  result.codes.push(await list.calls.add(1).catch((error) => error.code));
  client.close();
}
console.log(JSON.stringify(result));
await node.drain();
server.close();
