// One Socket.IO server asks another. Argument: the URL of NATS.
import { createServer } from "node:http";
import { natsBus, startNode } from "rollcall";
import { adapterOf, createAdapter } from "rollcall/socket.io";
import { Server } from "socket.io";

const node = await startNode({ cluster: "socket-io", bus: natsBus({ servers: process.argv[2] }) });
const [asking, asked] = [0, 1].map(() => new Server(createServer(), { adapter: createAdapter(node) }));
asked.on("double", (number, answer) => answer(2 * number));
const answers = await asking.serverSideEmitWithAck("double", 21);
console.log(JSON.stringify({ answers, servers: adapterOf(asking).stats().servers }));
await Promise.all([asking.close(), asked.close()]);
await node.stop();
