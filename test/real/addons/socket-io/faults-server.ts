// A Socket.IO server for tests to kill. Arguments: the cluster and the port of NATS. It prints its own port.
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { Server } from "socket.io";
import { natsBus, startNode } from "../../../../src/index.ts";
import { createAdapter } from "../../../../src/socket-io.ts";

const [cluster = "", natsPort] = process.argv.slice(2);
const node = await startNode({ cluster, bus: natsBus({ servers: `nats://127.0.0.1:${natsPort}` }) });
const http = createServer();
new Server(http, { adapter: createAdapter(node), serveClient: false });
http.listen(0, "127.0.0.1", () => process.stdout.write(`${(http.address() as AddressInfo).port}\n`));
