// A channels server for tests to kill. Arguments: the URLs of NATS and Redis, and the routing. It prints its port, and
// drains at SIGTERM.
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { natsBus, type Routing, startNode } from "../../../src/index.ts";
import { redisObjects } from "../../../src/redis.ts";
import { serveFaultsApp } from "./channels-faults-app.ts";

const [servers = "", redisUrl = "", routing] = process.argv.slice(2);
const node = await startNode({ cluster: "faults", bus: natsBus({ servers }) });
const { app, report } = serveFaultsApp(node, redisObjects(redisUrl), routing as Routing);
const server = createServer((_request, response) => {
  report().then(
    (body) => response.end(JSON.stringify(body)),
    () => response.writeHead(503).end(),
  );
});
app.attach(server);
process.once("SIGTERM", () => void node.drain().then(() => process.exit(0)));
server.listen(0, "127.0.0.1", () => console.log(`port ${(server.address() as AddressInfo).port}`));
