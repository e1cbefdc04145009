// A Socket.IO server asks a client of another server. Argument: the URL of NATS.
import { once } from "node:events";
import { createServer } from "node:http";
import { natsBus, startNode } from "rollcall";
import { createAdapter } from "rollcall/socket.io";
import { Server } from "socket.io";
import { io } from "socket.io-client";

const node = await startNode({ cluster: "rooms", bus: natsBus({ servers: process.argv[2] }) });
const server = createServer().listen(0, "127.0.0.1");
await once(server, "listening");
const [near, far] = [server, createServer()].map(
  (each) => new Server(each, { adapter: createAdapter(node) }),
);
const client = io(`http://127.0.0.1:${server.address().port}`, { transports: ["websocket"] });
client.on("double", (number, answer) => answer(2 * number));
const [socket] = await once(near, "connection");
await socket.join("lobby");
console.log(JSON.stringify(await far.to("lobby").timeout(30_000).emitWithAck("double", 21)));
client.close();
await Promise.all([near.close(), far.close()]);
await node.stop();
